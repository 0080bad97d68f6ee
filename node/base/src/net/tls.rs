//! TLS termination for the registry API and the admin API.

mod acme;
mod certificate;
mod changes;
mod clients;

use std::io;
use std::sync::{Arc, Mutex};

use roadstead_cluster::conditions::Board;
use roadstead_cluster::reload::{Partial, Reloading};
use roadstead_config::{CertificateSource, HttpTls};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use self::acme::Issuer;
use self::certificate::Certificate;
pub use self::clients::PeerIdentity;
use crate::conditions::Found;
use crate::runtime::mutex::lock;

const REGISTRY_CERTIFICATE: &str = "http.tls.certificate";

/// Connection data that is present on every TLS connection.
#[derive(Clone, Copy, Debug)]
pub struct Encrypted;

/// Performs server handshakes with the current certificates. Clones share them.
#[derive(Clone, Debug)]
pub struct Acceptor {
    config: Reloading<ServerConfig>,
    source: Source,
    verifies_clients: bool,
    changes: Arc<Mutex<changes::Changes>>,
}

#[derive(Clone, Debug)]
enum Source {
    Files(Reloading<Certificate>),
    Acme(Arc<Issuer>),
}

impl Acceptor {
    /// Loads the certificates. An error names the file and the cause.
    pub fn open(board: &Board, settings: &HttpTls) -> Result<Self, String> {
        Self::open_as(
            board,
            [REGISTRY_CERTIFICATE, "http.tls.clientcas"],
            settings,
        )
    }

    /// Like [`Self::open`], with the names under which reloads of the certificate and of the client
    /// CAs are reported.
    pub fn open_as(
        board: &Board,
        names: [&'static str; 2],
        settings: &HttpTls,
    ) -> Result<Self, String> {
        let source = match settings.certificate.clone() {
            CertificateSource::Files { certificate, key } => {
                let paths = vec![certificate.clone(), key.clone()];
                let reported = board.clone();
                let parse = move |files: &[Vec<u8>]| {
                    let parsed = Certificate::parse((&certificate, &files[0]), (&key, &files[1]))?;
                    report_expiry(&reported, names[0], &parsed);
                    Ok(parsed)
                };
                Source::Files(Reloading::watch(board, names[0], paths, parse)?)
            }
            CertificateSource::Acme(acme) => Source::Acme(Arc::new(Issuer::open(board, acme)?)),
        };
        let config = Reloading::watch_grants(board, names[1], settings.client_cas.clone(), {
            let board = board.clone();
            let settings = settings.clone();
            let source = source.clone();
            move |client_cas| server_config(&board, &settings, source.clone(), client_cas)
        })?;
        Ok(Self {
            config,
            source,
            verifies_clients: settings.client_auth.is_verified,
            changes: Arc::default(),
        })
    }

    /// Obtains and renews ACME certificates until dropped. Does nothing for certificate files.
    pub async fn maintain(self) {
        if let Source::Acme(issuer) = self.source {
            issuer.maintain().await;
        }
    }

    /// Returns the earliest expiry of a served certificate in Unix seconds, or zero while one is
    /// missing.
    pub fn expires(&self) -> i64 {
        match &self.source {
            Source::Files(certificate) => certificate.get().validity.end,
            Source::Acme(issuer) => issuer.expires(),
        }
    }

    /// Adds the conditions of the certificate's files, other than their expiry.
    pub fn check(&self, found: &mut Found) {
        if let Source::Files(certificate) = &self.source {
            lock(&self.changes).check(certificate.get(), found);
        }
    }

    /// Performs a handshake, offering `protocols` in ALPN.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        protocols: &[&[u8]],
    ) -> io::Result<(TlsStream<S>, Option<PeerIdentity>)> {
        let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await?;
        if let Source::Acme(issuer) = &self.source
            && let Some(challenge) = issuer.challenge(&start.client_hello())
        {
            // This handshake skips client authentication, so it must never carry a request.
            start.into_stream(challenge).await?.shutdown().await?;
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let mut config = ServerConfig::clone(&self.config.get());
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        let stream = start.into_stream(Arc::new(config)).await?;
        let chain = stream.get_ref().1.peer_certificates();
        let verified = chain.filter(|_| self.verifies_clients);
        let identity = verified.and_then(|chain| PeerIdentity::of(chain.first()?));
        Ok((stream, identity))
    }
}

impl ResolvesServerCert for Source {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let certificate = match self {
            Self::Files(certificate) => certificate.get(),
            Self::Acme(issuer) => issuer.certificate(hello.server_name())?,
        };
        Some(Arc::clone(&certificate.key))
    }
}

fn report_expiry(board: &Board, setting: &str, certificate: &Certificate) {
    let (leaf, rest) = certificate.key.cert.split_at(1);
    board.set_certificates(&format!("an intermediate in `{setting}`"), true, rest);
    // A node's health has a field for the registry's certificate, which also covers ACME.
    if setting != REGISTRY_CERTIFICATE {
        board.set_certificates(&format!("the certificate in `{setting}`"), true, leaf);
    }
}

fn server_config(
    board: &Board,
    settings: &HttpTls,
    source: Source,
    client_cas: &[Vec<u8>],
) -> Result<Partial<ServerConfig>, String> {
    let verifier = clients::verifier(board, settings, client_cas)?;
    let mut provider = default_provider();
    provider
        .cipher_suites
        .retain(|suite| settings.cipher_suites.contains(&suite.suite()));
    let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_client_cert_verifier(verifier.value)
        .with_cert_resolver(Arc::new(source));
    if !client_cas.is_empty() {
        // A resumed session is not verified again and could outlive the client's certificate.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(Partial {
        value: config,
        problem: verifier.problem,
    })
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};
    use roadstead_config::NodeConfig;
    use rustls::{ClientConfig, RootCertStore};
    use tokio_rustls::TlsConnector;

    use super::*;

    #[tokio::test]
    async fn only_verifying_modes_provide_an_identity() {
        // One self-signed certificate is the server's, the client's and the root.
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, "alice");
        params
            .distinguished_name
            .push(DnType::OrganizationName, "dev");
        let certificate = params.self_signed(&key).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), certificate.pem() + &key.serialize_pem()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(certificate.der().clone()).unwrap();
        let client = ClientConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![certificate.into()], key.into());
        let connector = TlsConnector::from(Arc::new(client.unwrap()));
        let alice = PeerIdentity {
            common_name: "alice".to_owned(),
            organizations: vec!["dev".to_owned()],
        };
        for (mode, expected) in [
            ("require-and-verify-client-cert", Some(&alice)),
            ("verify-client-cert-if-given", Some(&alice)),
            ("require-any-client-cert", None),
            ("request-client-cert", None),
        ] {
            let path = file.path().to_str().unwrap();
            let variables = [
                ("CERTIFICATE", path),
                ("KEY", path),
                ("CLIENTCAS_0", path),
                ("CLIENTAUTH", mode),
            ];
            let variables = variables
                .map(|(name, value)| (format!("REGISTRY_HTTP_TLS_{name}"), value.to_owned()));
            let config = NodeConfig::load(None, variables.into_iter())
                .unwrap()
                .config;
            let acceptor = Acceptor::open(&Board::default(), &config.http.tls.unwrap()).unwrap();
            let (near, far) = tokio::io::duplex(64 * 1024);
            let (accepted, _client) = tokio::join!(
                acceptor.accept(near, &[]),
                connector.connect("localhost".try_into().unwrap(), far)
            );
            assert_eq!(accepted.unwrap().1.as_ref(), expected, "{mode}");
        }
    }
}
