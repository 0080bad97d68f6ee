//! The section `http.tls`. Files are opened when the listener starts, not here.

use std::path::PathBuf;

use rustls::crypto::aws_lc_rs::ALL_CIPHER_SUITES;
use rustls::pki_types::DnsName;
use url::Url;

use super::error::Report;
use super::reader::{Expected, Section, expected};
use super::schema::Key;
use super::tree::{Origin, Value};

/// The keys of `http.tls`.
pub(super) const KEYS: &[Key] = &[
    Key::string(
        "certificate",
        "PEM certificate chain, leaf first. Reloaded on change.",
    ),
    Key::string(
        "key",
        "PEM private key (PKCS#1, PKCS#8 or SEC1). Reloaded on change.",
    ),
    Key::strings(
        "clientcas",
        "PEM files of the CAs for client certificates. Reloaded on change.",
    ),
    Key::string(
        "clientauth",
        "Client certificate mode; see [TLS](../guides/tls.md#client-certificates).",
    )
    .default("`require-and-verify-client-cert` with `clientcas`"),
    Key::string(
        "minimumtls",
        "Lowest protocol version: `tls1.2` or `tls1.3`.",
    )
    .default("tls1.2"),
    Key::strings("ciphersuites", "Allowed TLS 1.2 cipher suites.").default("all supported"),
    Key::section(
        "letsencrypt",
        &[
            Key::string(
                "cachefile",
                "Directory for the ACME account and certificates.",
            ),
            Key::string("email", "Contact address of the ACME account."),
            Key::strings("hosts", "DNS names to obtain certificates for."),
            Key::string("directoryurl", "Directory URL of the ACME server.")
                .default("Let's Encrypt"),
        ],
    ),
];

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

pub(super) const CERTIFICATE: Expected = expected("a path", "/certs/tls.crt");
pub(super) const KEY: Expected = expected("a path", "/certs/tls.key");
const CLIENT_CAS: Expected = expected("a list of paths", "[/certs/ca.crt]");

/// TLS for the registry API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HttpTls {
    pub(crate) certificate: CertificateSource,
    /// Client certificates are requested only if this is not empty.
    pub(crate) client_cas: Vec<PathBuf>,
    pub(crate) client_auth: ClientAuth,
    /// The enabled suites. A protocol version without a suite is disabled.
    pub(crate) cipher_suites: Vec<rustls::CipherSuite>,
}

/// Where the server certificate comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CertificateSource {
    Files { certificate: PathBuf, key: PathBuf },
    Acme(Acme),
}

/// `http.tls.letsencrypt`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Acme {
    pub(crate) cache: PathBuf,
    pub(crate) email: Option<String>,
    /// Distinct lower-case DNS names, which makes them safe as file names.
    pub(crate) hosts: Vec<String>,
    pub(crate) directory: Option<Url>,
}

/// `http.tls.clientauth`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClientAuth {
    pub(crate) is_required: bool,
    pub(crate) is_verified: bool,
}

impl HttpTls {
    /// Reads `http.tls`. Returns `None` if the section does not enable TLS.
    pub(super) fn read(section: &mut Section<'_>) -> Option<Self> {
        let path = |text: &str| Some(PathBuf::from(text));
        let certificate = optional(section, "certificate", CERTIFICATE, path);
        let key = optional(section, "key", KEY, path);
        let acme = acme(&mut section.section("letsencrypt"));
        let client_cas = section.strings("clientcas", CLIENT_CAS);
        let client_auth = client_auth(section, !client_cas.is_empty());
        let cipher_suites = cipher_suites(section);
        let certificate = match (certificate, key, acme) {
            (Some(certificate), Some(key), None) => CertificateSource::Files { certificate, key },
            (None, None, Some(acme)) => CertificateSource::Acme(acme),
            (None, None, None) if client_cas.is_empty() => {
                if let Some(entry) = section
                    .entry("certificate")
                    .or(section.entry("letsencrypt"))
                {
                    let message = "http.tls has no certificate, so the registry serves plain HTTP";
                    section.report().warn(&entry.origin, message);
                }
                return None;
            }
            (None, _, None) => {
                section.missing("certificate", CERTIFICATE);
                return None;
            }
            (Some(_), None, None) => {
                section.missing("key", KEY);
                return None;
            }
            (_, _, Some(_)) => {
                let message = "http.tls has both certificate files and letsencrypt; remove one";
                section.report().error(section.origin(), message);
                return None;
            }
        };
        Some(Self {
            certificate,
            client_cas: client_cas.into_iter().map(PathBuf::from).collect(),
            client_auth,
            cipher_suites,
        })
    }

    /// Returns the settings of `base`, or the defaults, with another certificate.
    pub(super) fn with_files(base: Option<&Self>, certificate: PathBuf, key: PathBuf) -> Self {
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

    /// Reports settings that work only on a single node.
    pub(super) fn check_clustered(&self, report: &Report) {
        if matches!(self.certificate, CertificateSource::Acme(_)) {
            let message = "http.tls.letsencrypt is not supported in a cluster, because a challenge \
                can reach any node; use http.tls.certificate and http.tls.key, which are reloaded \
                when a tool such as cert-manager or certbot renews them";
            report.error(&Origin::Whole, message);
        }
    }
}

/// Reads and parses a string. An empty string means unset, as in Distribution.
pub(super) fn optional<T>(
    section: &mut Section<'_>,
    key: &'static str,
    wanted: Expected,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Option<T> {
    match &section.node(key)?.value {
        Value::Scalar(scalar) if scalar.text.is_empty() => None,
        // Errors quote paths, so a key pasted in place of its path must not get that far.
        Value::Scalar(scalar) if scalar.text.contains("-----BEGIN") => {
            let (name, what) = (section.name(key), wanted.what);
            let message = format!("{name} contains PEM data; expected {what}");
            section.report().error(section.origin(), message);
            None
        }
        _ => section.parsed(key, wanted, parse),
    }
}

fn client_auth(section: &mut Section<'_>, has_cas: bool) -> ClientAuth {
    let wanted = expected(
        "request-client-cert, require-any-client-cert, verify-client-cert-if-given or \
         require-and-verify-client-cert",
        "verify-client-cert-if-given",
    );
    let mode = optional(section, "clientauth", wanted, |text| match text {
        "request-client-cert" => Some((false, false)),
        "require-any-client-cert" => Some((true, false)),
        "verify-client-cert-if-given" => Some((false, true)),
        "require-and-verify-client-cert" => Some((true, true)),
        _ => None,
    });
    let (is_required, is_verified) = mode.unwrap_or((true, true));
    if mode.is_some() && !has_cas {
        if is_required {
            section.missing("clientcas", CLIENT_CAS);
        } else {
            let message = "http.tls.clientauth has no effect without http.tls.clientcas";
            section.report().warn(section.origin(), message);
        }
    }
    ClientAuth {
        is_required,
        is_verified,
    }
}

fn allows_tls12(section: &mut Section<'_>) -> bool {
    let (report, origin) = (section.report(), section.origin().clone());
    let wanted = expected("tls1.2 or tls1.3", "tls1.3");
    let allows = optional(section, "minimumtls", wanted, |text| match text {
        "tls1.0" | "tls1.1" => {
            let message = format!("http.tls.minimumtls: {text} is obsolete; using tls1.2");
            report.warn(&origin, message);
            Some(true)
        }
        "tls1.2" => Some(true),
        "tls1.3" => Some(false),
        _ => None,
    });
    allows.unwrap_or(true)
}

/// Reads the enabled cipher suites. As in Distribution, the list restricts only TLS 1.2.
fn cipher_suites(section: &mut Section<'_>) -> Vec<rustls::CipherSuite> {
    let allows_tls12 = allows_tls12(section);
    let wanted = expected("a list of names", "[TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]");
    let listed = section.strings("ciphersuites", wanted);
    let name_of = |suite: &rustls::SupportedCipherSuite| {
        suite
            .suite()
            .as_str()
            .unwrap_or_default()
            .replace("TLS13_", "TLS_")
    };
    let supported: Vec<_> = ALL_CIPHER_SUITES.iter().map(name_of).collect();
    let is_usable = !allows_tls12 || listed.iter().any(|name| supported.contains(name));
    for name in listed.iter().filter(|name| !supported.contains(name)) {
        if is_usable && OBSOLETE_SUITES.contains(&name.as_str()) {
            let message = format!("http.tls.ciphersuites: {name} is obsolete and not offered");
            section.report().warn(section.origin(), message);
        } else {
            let supported = supported.join(", ");
            let message =
                format!("http.tls.ciphersuites has {name:?}; expected any of {supported}");
            section.report().error(section.origin(), message);
        }
    }
    let is_listed = |suite| listed.is_empty() || listed.contains(&name_of(suite));
    ALL_CIPHER_SUITES
        .iter()
        .filter(|suite| suite.tls13().is_some() || (allows_tls12 && is_listed(suite)))
        .map(rustls::SupportedCipherSuite::suite)
        .collect()
}

fn acme(section: &mut Section<'_>) -> Option<Acme> {
    const CACHE: Expected = expected("a directory", "/var/lib/registry/acme");
    const HOSTS: Expected = expected("a list of DNS names", "[registry.example.com]");
    let cache = optional(section, "cachefile", CACHE, |text| Some(text.into()));
    let wanted = expected("an email address", "ops@example.com");
    let email = optional(section, "email", wanted, |text| Some(text.to_owned()));
    let wanted = expected("an https URL", "https://ca.example.com/acme/directory");
    let directory = optional(section, "directoryurl", wanted, |text| {
        Url::parse(text).ok().filter(|url| url.scheme() == "https")
    });
    let mut hosts = Vec::new();
    for host in section.strings("hosts", HOSTS) {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        if DnsName::try_from(host.as_str()).is_err() {
            let name = section.name("hosts");
            let message = format!("{name} has {host:?}; expected a DNS name without a wildcard");
            section.report().error(section.origin(), message);
        }
        if !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    match (&cache, hosts.is_empty()) {
        (Some(_), true) => section.missing("hosts", HOSTS),
        (None, false) => section.missing("cachefile", CACHE),
        _ => {}
    }
    Some(Acme {
        cache: cache?,
        email,
        hosts,
        directory,
    })
}
