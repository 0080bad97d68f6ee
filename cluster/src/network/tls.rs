//! Connections from peers and operators, with mutual TLS or in plaintext.
//!
//! Any certificate issued by the CA is trusted. The headers of each call identify the node and its
//! cluster (see `local`). The files are reloaded when they change, so certificates can be renewed
//! without a restart. Existing connections keep their original certificates.

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fmt, io};

use futures::future::BoxFuture;
use futures::{Stream, StreamExt, stream};
use hyper_util::rt::TokioIo;
use roadstead_tls::{ClientVerifier, ServerVerifier};
use rustix::net::sockopt::set_tcp_user_timeout;
use rustls::client::{Resumption, verify_server_name};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{NoServerSessionStorage, ParsedCertificate};
use rustls::{ClientConfig, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use tonic::codegen::Service;
use tonic::codegen::http::Uri;
use tonic::transport::server::{Connected, TcpConnectInfo};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::names;
use super::renewal::{Certificates, Renewals};
use crate::conditions::Board;
use crate::limits::{ACCEPT_PAUSE, HANDSHAKE_TIME, HANDSHAKES_MAX, KEEPALIVE_INTERVAL};
use crate::milliseconds;
use crate::reload::{self, Reloading};

/// The PEM files with which a node or an operator authenticates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// The CA certificates.
    pub ca: PathBuf,
    /// The certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
}

/// The reason why a TLS file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot use {}: {reason}", .path.display())]
pub struct TlsError {
    path: PathBuf,
    reason: String,
}

impl TlsError {
    /// Returns what the operator can do about the error.
    pub fn remedy(&self) -> &'static str {
        match std::fs::File::open(&self.path).map_err(|error| error.kind()) {
            Err(io::ErrorKind::PermissionDenied) => {
                "make the file readable by the user that runs the node"
            }
            Err(io::ErrorKind::NotFound) => {
                "correct the path, or generate certificates with `roadstead cluster certs`"
            }
            _ => "replace the file; `roadstead cluster certs` issues certificates",
        }
    }
}

/// The mutual TLS configuration for servers and clients. It is reloaded when the files change.
pub struct Tls {
    files: TlsFiles,
    loaded: Reloading<Loaded>,
    pub(crate) renewals: Arc<Renewals>,
}

struct Loaded {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    // The certificate's expiry, in seconds since the Unix epoch.
    expires: i64,
    certificates: Certificates,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls")
            .field("files", &self.files)
            .finish_non_exhaustive()
    }
}

impl Tls {
    /// Loads the files, and reports their reloads and expiry on `board`.
    ///
    /// # Errors
    /// [`TlsError`], which names the file and the problem.
    pub fn open(board: &Board, files: TlsFiles) -> Result<Self, TlsError> {
        // The files are parsed by path, so that a command can take them from pipes.
        let paths = vec![
            files.ca.clone(),
            files.certificate.clone(),
            files.key.clone(),
        ];
        let contents = reload::read_all(&paths);
        let (first, watched) = (load(&files)?, files.clone());
        let renewals = Arc::new(Renewals::new(board.clone()));
        let judge = Arc::clone(&renewals);
        // Refused files become acceptable when peers get theirs, or when their validity begins.
        let loaded = Reloading::follow(
            board,
            "cluster.tls",
            paths,
            contents,
            first,
            true,
            move |_| {
                let next = load(&watched).map_err(|error| error.to_string())?;
                let admitted = judge.admit(&next.certificates);
                admitted.map_err(|reason| error(&watched.certificate, reason).to_string())?;
                Ok(next)
            },
        );
        let loaded = loaded.map_err(|reason| error(&files.certificate, reason))?;
        Ok(Self {
            files,
            loaded,
            renewals,
        })
    }

    /// Checks that peers will accept the certificate when they connect to `host`. From then on,
    /// changed files must pass [`Self::verify`] and suit the other members to take effect.
    ///
    /// # Errors
    /// [`TlsError`] if the certificate is not valid for `host` or has expired.
    pub fn check(&self, host: &str) -> Result<(), TlsError> {
        let path = &self.files.certificate;
        let chain = certificates(path)?;
        let leaf = chain
            .first()
            .ok_or_else(|| error(path, "the file is empty"))?;
        let parsed = ParsedCertificate::try_from(leaf).map_err(|reason| error(path, reason))?;
        let name = ServerName::try_from(host.to_owned()).map_err(|reason| error(path, reason))?;
        verify_server_name(&parsed, &name).map_err(|_| {
            error(
                path,
                format!("the certificate is not valid for {host}, this node's advertised host"),
            )
        })?;
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let expires = u64::try_from(self.expires()).unwrap_or_default();
        if expires < now.as_secs() {
            return Err(error(path, "the certificate has expired"));
        }
        self.renewals.begin(host, &self.loaded.get().certificates);
        Ok(())
    }

    /// Verifies the certificate for `host` as a peer with the same CA file would.
    ///
    /// # Errors
    /// [`TlsError`] with the reason why that peer would refuse it.
    pub fn verify(&self, host: &str) -> Result<(), TlsError> {
        let verified = self.loaded.get().certificates.verify(host);
        verified
            .map(drop)
            .map_err(|reason| error(&self.files.certificate, reason))
    }

    /// Returns the certificate's expiry in seconds since the Unix epoch.
    pub fn expires(&self) -> i64 {
        self.loaded.get().expires
    }

    async fn accept(&self, stream: TcpStream) -> io::Result<Connection> {
        let accepted = TlsAcceptor::from(Arc::clone(&self.loaded.get().server)).accept(stream);
        let stream = with_timeout(accepted).await?;
        Ok(Connection::Tls(Box::new(TlsStream::from(stream))))
    }

    async fn connect(&self, host: &str, stream: TcpStream) -> io::Result<Connection> {
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connected =
            TlsConnector::from(Arc::clone(&self.loaded.get().client)).connect(name, stream);
        let stream = with_timeout(connected).await?;
        Ok(Connection::Tls(Box::new(TlsStream::from(stream))))
    }
}

async fn with_timeout<T>(handshake: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    match timeout(HANDSHAKE_TIME, handshake).await {
        Ok(handshaken) => handshaken,
        Err(elapsed) => Err(io::Error::new(io::ErrorKind::TimedOut, elapsed)),
    }
}

fn error(path: &Path, reason: impl ToString) -> TlsError {
    TlsError {
        path: path.to_owned(),
        reason: reason.to_string(),
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    roadstead_tls::read_certificates(path).map_err(|reason| error(path, reason))
}

fn load(files: &TlsFiles) -> Result<Loaded, TlsError> {
    let trusted = certificates(&files.ca)?;
    let chain = certificates(&files.certificate)?;
    let key = PrivateKeyDer::from_pem_file(&files.key);
    let key = key.map_err(|reason| error(&files.key, reason))?;
    let expires = expiry(&chain)
        .ok_or_else(|| error(&files.certificate, "the certificate cannot be parsed"))?;
    let provider: Arc<CryptoProvider> = Arc::new(aws_lc_rs::default_provider());
    let unusable = |reason: rustls::Error| error(&files.certificate, reason);
    let servers = ServerVerifier::only(&trusted).map_err(|reason| error(&files.ca, reason))?;
    let clients =
        ClientVerifier::new(trusted.clone()).map_err(|reason| error(&files.ca, reason))?;
    let mut server = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(unusable)?
        .with_client_cert_verifier(Arc::new(clients))
        .with_single_cert(chain.clone(), key.clone_key())
        .map_err(unusable)?;
    let mut client = servers
        .builder()
        .map_err(unusable)?
        .with_client_auth_cert(chain.clone(), key)
        .map_err(unusable)?;
    // Disable resumption: a resumed session presents no certificate, and the original one may have
    // expired.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    client.resumption = Resumption::disabled();
    server.alpn_protocols = vec![b"h2".to_vec()];
    client.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Loaded {
        server: Arc::new(server),
        client: Arc::new(client),
        expires,
        certificates: Certificates { chain, trusted },
    })
}

fn expiry(chain: &[CertificateDer<'_>]) -> Option<i64> {
    let (_, leaf) = X509Certificate::from_der(chain.first()?).ok()?;
    Some(leaf.validity().not_after.timestamp())
}

/// Accepts connections and performs their handshakes. A failed handshake is logged and its
/// connection is closed.
pub(super) fn incoming(
    listener: TcpListener,
    tls: Option<Arc<Tls>>,
) -> impl Stream<Item = io::Result<Connection>> {
    let accepted = stream::unfold(listener, |listener| async move {
        loop {
            match listener.accept().await {
                Ok(accepted) => return Some((accepted, listener)),
                Err(error) => {
                    // The usual cause is the open file limit, which clears when other connections
                    // close.
                    tracing::warn!(%error, "failed to accept a peer connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    });
    let handshaken = accepted.map(move |(stream, peer)| {
        let tls = tls.clone();
        async move {
            stream.set_nodelay(true).ok()?;
            let Some(tls) = tls else {
                return Some(Ok(Connection::Plain(stream)));
            };
            match tls.accept(stream).await {
                Ok(connection) => Some(Ok(connection)),
                Err(error) => {
                    tracing::warn!(%peer, %error, "connection to `cluster.listen` rejected");
                    None
                }
            }
        }
    });
    handshaken
        .buffer_unordered(HANDSHAKES_MAX)
        .filter_map(std::future::ready)
}

/// Opens connections to nodes.
#[derive(Debug, Clone)]
pub struct Connector {
    tls: Option<Arc<Tls>>,
    timeout: Option<Duration>,
}

impl Connector {
    /// Creates a connector that uses TLS, or plaintext if `tls` is `None`.
    pub fn new(tls: Option<Arc<Tls>>) -> Self {
        Self { tls, timeout: None }
    }

    /// Limits the time for TCP to connect, and later to acknowledge any data.
    pub(super) fn with_timeout(self, timeout: Duration) -> Self {
        Self {
            timeout: Some(timeout),
            ..self
        }
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Connection>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<TokioIo<Connection>>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let Self { tls, timeout } = self.clone();
        Box::pin(async move {
            let (Some(host), Some(port)) = (uri.host(), uri.port_u16()) else {
                return Err(io::Error::other(format!(
                    "{uri} is not a valid host:port address"
                )));
            };
            let name = host.trim_start_matches('[').trim_end_matches(']');
            let stream = match timeout {
                Some(limit) => connect_within(limit, name, port).await?,
                None => names::connect(name, port).await?,
            };
            stream.set_nodelay(true)?;
            let connection = match tls {
                Some(tls) => tls.connect(host, stream).await?,
                None => Connection::Plain(stream),
            };
            Ok(TokioIo::new(connection))
        })
    }
}

async fn connect_within(limit: Duration, host: &str, port: u16) -> io::Result<TcpStream> {
    let connected = timeout(limit, names::connect(host, port)).await;
    let stream = connected.map_err(|_elapsed| {
        let message = format!("no connection within {limit:?}");
        io::Error::new(io::ErrorKind::TimedOut, message)
    })??;
    let unacknowledged_ms = milliseconds(limit + KEEPALIVE_INTERVAL);
    set_tcp_user_timeout(&stream, unacknowledged_ms.try_into().unwrap_or(u32::MAX))?;
    Ok(stream)
}

/// An incoming or outgoing connection.
#[derive(Debug)]
pub enum Connection {
    /// A plaintext connection.
    Plain(TcpStream),
    /// A connection on which both sides have presented a certificate.
    Tls(Box<TlsStream<TcpStream>>),
}

impl Connected for Connection {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        match self {
            Self::Plain(stream) => stream.connect_info(),
            Self::Tls(stream) => stream.get_ref().0.connect_info(),
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(context, into),
            Self::Tls(stream) => Pin::new(stream).poll_read(context, into),
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Tls(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(context),
            Self::Tls(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}
