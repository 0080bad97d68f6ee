//! A certificate authority for tests, and HTTPS clients that trust it.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use reqwest::blocking::ClientBuilder;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tempfile::TempDir;

use crate::Client;
use crate::wait::LONG;

/// A CA, with a server certificate in `tls.crt` and `tls.key`. Clones share the files.
#[derive(Clone, Debug)]
pub struct Authority {
    issuer: Arc<CertifiedIssuer<'static, KeyPair>>,
    directory: Arc<TempDir>,
}

/// A certificate and its key.
#[derive(Clone, Debug)]
pub struct Issued {
    /// The certificate in PEM.
    pub certificate: String,
    /// The private key in PEM.
    pub key: String,
}

impl Default for Authority {
    fn default() -> Self {
        Self::new()
    }
}

impl Authority {
    /// Creates a CA and a server certificate for the loopback address.
    pub fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(
            params,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"),
        );
        let authority = Self {
            issuer: Arc::new(issuer.expect("a CA certificate")),
            directory: Arc::new(tempfile::tempdir().expect("a temporary directory")),
        };
        let server = authority.issue("localhost", &[]);
        for (name, pem) in [
            ("ca.crt", authority.issuer.pem()),
            ("tls.crt", server.certificate),
            ("tls.key", server.key),
        ] {
            fs::write(authority.file(name), pem).expect("a writable directory");
        }
        authority
    }

    /// Returns the path of the CA certificate.
    pub fn path(&self) -> PathBuf {
        self.file("ca.crt")
    }

    /// Returns the path of a file in the CA's directory.
    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Issues a certificate for a client or a loopback server, with up to two organizations.
    pub fn issue(&self, common_name: &str, organizations: &[&str]) -> Issued {
        // rcgen keeps one value per type, so the second is given by its OID.
        let types = [
            DnType::OrganizationName,
            DnType::CustomDnType(vec![2, 5, 4, 10]),
        ];
        assert!(organizations.len() <= types.len());
        self.issue_with(|params| {
            params
                .distinguished_name
                .push(DnType::CommonName, common_name);
            for (kind, name) in types.into_iter().zip(organizations) {
                params.distinguished_name.push(kind, *name);
            }
        })
    }

    /// Issues a certificate that expires at the start of `year`.
    pub fn issue_until(&self, year: i32) -> Issued {
        self.issue_with(|params| params.not_after = rcgen::date_time_ymd(year, 1, 1))
    }

    fn issue_with(&self, adjust: impl FnOnce(&mut CertificateParams)) -> Issued {
        let names = ["localhost", "127.0.0.1"].map(str::to_owned);
        let mut params = CertificateParams::new(names).expect("valid names");
        adjust(&mut params);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        Issued {
            certificate: certificate.pem(),
            key: key.serialize_pem(),
        }
    }

    /// Returns a builder for a client that trusts only this CA.
    pub fn builder(&self) -> ClientBuilder {
        trusting(self.issuer.pem().as_bytes())
    }

    /// Returns a client without a certificate.
    pub fn client(&self, address: &str) -> Client {
        Client::https(address, self.builder())
    }

    /// Returns a client that presents a certificate.
    pub fn client_as(&self, address: &str, issued: &Issued) -> Client {
        let pem = format!("{}{}", issued.certificate, issued.key);
        let identity = reqwest::Identity::from_pem(pem.as_bytes()).expect("valid PEM");
        Client::https(address, self.builder().identity(identity))
    }
}

/// Returns a builder for a client that trusts one root, never retries, and opens a connection per
/// request.
pub fn trusting(root: &[u8]) -> ClientBuilder {
    ClientBuilder::new()
        .tls_certs_only([reqwest::Certificate::from_pem(root).expect("valid PEM")])
        .redirect(reqwest::redirect::Policy::none())
        .retry(reqwest::retry::never())
        .no_proxy()
        .timeout(LONG)
        .pool_max_idle_per_host(0)
}

/// The settings of a TLS server that presents this certificate and requests none.
pub fn server_config(
    certificate: CertificateDer<'static>,
    key: PrivateKeyDer<'static>,
) -> ServerConfig {
    ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .expect("supported versions")
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .expect("a matching key")
}
