//! The section `http.tls`. Files are opened when the listener starts, not here.

use std::path::PathBuf;

use rustls::crypto::aws_lc_rs::ALL_CIPHER_SUITES;
use rustls::pki_types::DnsName;
use schemars::JsonSchema;
use serde::Deserialize;
use url::Url;

use crate::reading::{As, Place, choice, text_form};
use crate::values::{PemFile, http_url};

/// Suites that a Distribution release accepts and rustls does not implement.
const OBSOLETE_SUITES: [&str; 16] = [
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
];

#[derive(Deserialize, JsonSchema)]
pub(crate) struct TlsKeys {
    /// PEM certificate chain, leaf first. Reloaded on change.
    #[serde(with = "As::<Option<PemFile>>")]
    certificate: Option<PathBuf>,
    /// PEM private key (PKCS#1, PKCS#8 or SEC1). Reloaded on change.
    #[serde(with = "As::<Option<PemFile>>")]
    key: Option<PathBuf>,
    /// PEM files of the CAs for client certificates. Reloaded on change.
    clientcas: Vec<PathBuf>,
    /// Client certificate mode; see [TLS](../guides/tls.md#client-certificates).
    #[serde(with = "As::<Option<ClientMode>>")]
    #[schemars(extend("otherwise" = "`require-and-verify-client-cert` with `clientcas`"))]
    clientauth: Option<(bool, bool)>,
    /// Lowest protocol version: `tls1.2` or `tls1.3`.
    #[serde(with = "As::<Version>")]
    #[schemars(extend("default" = "tls1.2"))]
    minimumtls: String,
    /// Allowed TLS 1.2 cipher suites.
    #[schemars(extend("otherwise" = "all supported"))]
    ciphersuites: Vec<String>,
    letsencrypt: AcmeKeys,
}

#[derive(Deserialize, JsonSchema)]
struct AcmeKeys {
    /// Directory for the ACME account and certificates.
    #[serde(with = "As::<Option<PemFile>>")]
    cachefile: Option<PathBuf>,
    /// Contact address of the ACME account.
    email: Option<String>,
    /// DNS names to obtain certificates for.
    #[serde(with = "As::<Vec<Host>>")]
    hosts: Vec<String>,
    /// Directory URL of the ACME server.
    #[serde(with = "As::<Option<Directory>>")]
    #[schemars(extend("otherwise" = "Let's Encrypt"))]
    directoryurl: Option<Url>,
}

choice!(
    /// Whether a certificate is required, and whether it is verified.
    ClientMode => (bool, bool) {
        "request-client-cert" => (false, false),
        "require-any-client-cert" => (true, false),
        "verify-client-cert-if-given" => (false, true),
        "require-and-verify-client-cert" => (true, true),
    }
);

text_form!(Version => String, "tls1.2 or tls1.3", |text| {
    matches!(text, "tls1.0" | "tls1.1" | "tls1.2" | "tls1.3").then(|| text.to_owned())
});

text_form!(Host => String, "a DNS name without a wildcard", |text| {
    let host = text.trim_end_matches('.').to_ascii_lowercase();
    DnsName::try_from(host.as_str()).is_ok().then_some(host)
});

text_form!(Directory => Url, "an https URL", |text| {
    http_url(text).filter(|url| url.scheme() == "https")
});

/// TLS for the registry API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpTls {
    pub certificate: CertificateSource,
    /// Client certificates are requested only if this is not empty.
    pub client_cas: Vec<PathBuf>,
    pub client_auth: ClientAuth,
    /// The enabled suites. A protocol version without a suite is disabled.
    pub cipher_suites: Vec<rustls::CipherSuite>,
}

/// Where the server certificate comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateSource {
    Files { certificate: PathBuf, key: PathBuf },
    Acme(Acme),
}

/// `http.tls.letsencrypt`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acme {
    pub cache: PathBuf,
    pub email: Option<String>,
    /// Distinct lower-case DNS names, which makes them safe as file names.
    pub hosts: Vec<String>,
    pub directory: Option<Url>,
}

/// `http.tls.clientauth`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientAuth {
    pub is_required: bool,
    pub is_verified: bool,
}

impl HttpTls {
    /// Returns the settings of `base`, or the defaults, with another certificate.
    pub(crate) fn with_files(base: Option<&Self>, certificate: PathBuf, key: PathBuf) -> Self {
        let certificate = CertificateSource::Files { certificate, key };
        match base {
            Some(base) => Self {
                certificate,
                ..base.clone()
            },
            None => Self {
                certificate,
                client_cas: Vec::new(),
                client_auth: ClientAuth {
                    is_required: false,
                    is_verified: false,
                },
                cipher_suites: ALL_CIPHER_SUITES.iter().map(|it| it.suite()).collect(),
            },
        }
    }
}

impl TlsKeys {
    /// Returns `None` if the section does not enable TLS.
    pub(super) fn finish(self, at: &Place<'_>) -> Option<HttpTls> {
        let cipher_suites = self.cipher_suites(at);
        let (is_required, is_verified) = self.clientauth.unwrap_or((true, true));
        match self.clientauth.filter(|_| self.clientcas.is_empty()) {
            Some(_) if is_required => at.refuse("clientcas", "is missing"),
            Some(_) => at.note("clientauth", "has no effect without http.tls.clientcas"),
            None => {}
        }
        let acme = self.letsencrypt.finish(&at.at("letsencrypt"));
        let certificate = match (self.certificate, self.key, acme) {
            (None, None, Some(acme)) => CertificateSource::Acme(acme),
            (None, None, None) if self.clientcas.is_empty() => {
                let mut written = ["certificate", "letsencrypt"]
                    .into_iter()
                    .map(|key| at.at(key));
                let message = "http.tls has no certificate, so the registry serves plain HTTP";
                written.find(|it| it.node.is_some())?.warn(message);
                return None;
            }
            (certificate, key, None) => CertificateSource::Files {
                certificate: at.require("certificate", certificate)?,
                key: at.require("key", key)?,
            },
            (_, _, Some(_)) => {
                at.refuse("", "has both certificate files and letsencrypt; remove one");
                return None;
            }
        };
        Some(HttpTls {
            certificate,
            client_cas: self.clientcas,
            client_auth: ClientAuth {
                is_required,
                is_verified,
            },
            cipher_suites,
        })
    }

    /// Returns the enabled cipher suites. As in Distribution, the list restricts only TLS 1.2.
    fn cipher_suites(&self, at: &Place<'_>) -> Vec<rustls::CipherSuite> {
        let (version, listed) = (self.minimumtls.as_str(), &self.ciphersuites);
        if version < "tls1.2" {
            let message = format!("http.tls.minimumtls: {version} is obsolete; using tls1.2");
            at.at("minimumtls").warn(message);
        }
        let allows_tls12 = version != "tls1.3";
        let name_of = |suite: &rustls::SupportedCipherSuite| {
            let name = suite.suite().as_str().unwrap_or_default();
            name.replace("TLS13_", "TLS_")
        };
        let supported: Vec<_> = ALL_CIPHER_SUITES.iter().map(name_of).collect();
        let is_usable = !allows_tls12 || listed.iter().any(|name| supported.contains(name));
        for name in listed.iter().filter(|name| !supported.contains(name)) {
            if is_usable && OBSOLETE_SUITES.contains(&name.as_str()) {
                let message = format!("http.tls.ciphersuites: {name} is obsolete and not offered");
                at.at("ciphersuites").warn(message);
            } else {
                let problem = format!("has {name:?}; expected any of {}", supported.join(", "));
                at.refuse("ciphersuites", problem);
            }
        }
        let is_listed = |suite| listed.is_empty() || listed.contains(&name_of(suite));
        ALL_CIPHER_SUITES
            .iter()
            .filter(|suite| suite.tls13().is_some() || (allows_tls12 && is_listed(suite)))
            .map(rustls::SupportedCipherSuite::suite)
            .collect()
    }
}

impl AcmeKeys {
    fn finish(self, at: &Place<'_>) -> Option<Acme> {
        let mut hosts = Vec::new();
        for host in self.hosts {
            if !hosts.contains(&host) {
                hosts.push(host);
            }
        }
        let hosts = Some(hosts).filter(|it| !it.is_empty());
        if self.cachefile.is_none() && hosts.is_none() {
            return None;
        }
        Some(Acme {
            cache: at.require("cachefile", self.cachefile)?,
            email: self.email,
            hosts: at.require("hosts", hosts)?,
            directory: self.directoryurl,
        })
    }
}
