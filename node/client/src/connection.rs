//! Opens the channel to a node: TLS and credentials.

use roadstead_cluster::boxed;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use roadstead_base::error::with_causes;
use roadstead_cluster::{Connection, Connector};
use roadstead_config::Address;
use roadstead_tls::ServerVerifier;
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use serde::{Deserialize, Serialize};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::Service;
use tonic::codegen::http::{HeaderValue, Uri};
use tonic::transport::Endpoint;

pub use crate::channel::Channel;
use crate::error::CliError;
use crate::limits::{
    CONNECT_TIMEOUT, CONNECTION_WINDOW_BYTES, KEEPALIVE, RESPONSE_TIMEOUT, STREAM_WINDOW_BYTES,
};

/// Where and how to connect. It holds a secret, so it does not implement `Debug`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Target {
    pub address: String,
    pub tls: bool,
    /// `None` trusts the system's CAs.
    pub ca: Option<PathBuf>,
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
    /// The value of the `authorization` header.
    pub authorization: Option<String>,
    /// For display only.
    pub user: String,
}

impl Target {
    pub fn url(&self) -> String {
        let scheme = if self.tls { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }

    /// Connects, without the credentials.
    #[boxed]
    pub async fn connect(&self) -> Result<tonic::transport::Channel, CliError> {
        let address = &self.address;
        let unreachable = |error: tonic::transport::Error| {
            let reason = with_causes(&error);
            let advice = if reason.contains("UnknownIssuer") {
                "its certificate is not trusted, so pass its CA with --ca"
            } else if reason.contains("invalid peer certificate") {
                "its certificate is not valid for this connection"
            } else if reason.contains("corrupt message") {
                "the port does not use TLS"
            } else {
                "check that the node is running and that --address or the context is correct"
            };
            CliError::unreachable(format!("cannot connect to {address}; {advice} ({reason})"))
        };
        // The connector adds TLS, so only the origin has the real scheme.
        let origin = Endpoint::from_shared(self.url()).map_err(unreachable)?;
        let endpoint = endpoint(address).map_err(unreachable)?;
        let endpoint = endpoint.origin(origin.uri().clone());
        let connected = if self.tls {
            let connector = Encrypting(Arc::new(self.tls_config()?).into());
            Box::pin(endpoint.connect_with_connector(connector)).await
        } else {
            Box::pin(endpoint.connect_with_connector(Connector::new(None))).await
        };
        connected.map_err(unreachable)
    }

    /// Adds the credentials to a channel from [`Self::connect`].
    pub(crate) fn authorize(
        &self,
        channel: tonic::transport::Channel,
    ) -> Result<Channel, CliError> {
        let Some(text) = &self.authorization else {
            return Ok(Channel::new(channel, None));
        };
        self.check_confidential()?;
        let mut value = HeaderValue::try_from(text).map_err(|_| {
            CliError::general("the saved credentials are damaged; run `roadstead login` again")
        })?;
        value.set_sensitive(true);
        Ok(Channel::new(channel, Some(value)))
    }

    /// Returns the address, if it is on this machine.
    pub(crate) fn loopback(&self) -> Option<Address> {
        Address::parse(&self.address).filter(Address::is_loopback)
    }

    /// Fails if credentials would cross a network without TLS.
    pub fn check_confidential(&self) -> Result<(), CliError> {
        if self.tls || self.loopback().is_some() {
            return Ok(());
        }
        Err(CliError::usage(format!(
            "credentials are sent without TLS only to a loopback address; use https://{}",
            self.address
        )))
    }

    fn tls_config(&self) -> Result<ClientConfig, CliError> {
        let read = |path| roadstead_tls::read_certificates(path).map_err(unusable(path));
        let failed = |error: rustls::Error| CliError::general(format!("cannot use TLS: {error}"));
        let verifier = match &self.ca {
            Some(path) => ServerVerifier::only(&read(path)?).map_err(unusable(path))?,
            None => ServerVerifier::with_system(&[]).map_err(failed)?,
        };
        let builder = verifier.builder().map_err(failed)?;
        let mut config = match (&self.certificate, &self.key) {
            (Some(chain), Some(key)) => {
                let certificates = read(chain)?;
                let key = PrivateKeyDer::from_pem_file(key).map_err(unusable(key))?;
                let config = builder.with_client_auth_cert(certificates, key);
                config.map_err(unusable(chain))?
            }
            _ => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(config)
    }
}

pub fn unusable<E: Display>(path: &Path) -> impl Fn(E) -> CliError {
    move |reason| CliError::general(format!("cannot use {}: {reason}", path.display()))
}

pub(crate) fn endpoint(address: impl Display) -> Result<Endpoint, tonic::transport::Error> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(RESPONSE_TIMEOUT)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE))
}

/// Opens TLS connections.
struct Encrypting(TlsConnector);

impl Service<Uri> for Encrypting {
    type Response = TokioIo<TlsStream<Connection>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let tls = self.0.clone();
        Box::pin(async move {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
            let stream = Connector::new(None).call(uri).await?.into_inner();
            tls.connect(name, stream).await.map(TokioIo::new)
        })
    }
}
