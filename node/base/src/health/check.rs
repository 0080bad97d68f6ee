//! Individual health checks of the node's dependencies.
//!
//! A check keeps no state between runs. It reports a failure as a message that an operator can act
//! on.

use std::error::Error;
use std::fmt::{self, Write as _};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use reqwest::redirect::Policy;
use reqwest::{Method, Request};
use roadstead_config::{HttpCheck, TcpCheck};
use roadstead_storage::BlobStore;
use tokio::net::TcpStream;
use url::Url;

use super::limits::HEALTH_CHECK_TIME;
use crate::net::outbound;
use crate::net::outbound::Client;

/// A condition that must hold for the node to be healthy.
pub(super) enum Check {
    /// The object store is usable.
    Store(Arc<dyn BlobStore>),
    /// The file does not exist.
    File(PathBuf),
    /// The URL responds with the expected status.
    Http(Box<Http>),
    /// The port accepts connections.
    Tcp(Tcp),
}

pub(super) struct Http {
    uri: Url,
    status_code: u16,
    limit: Duration,
    /// The client and the request to send, or the reason they could not be built.
    prepared: Result<(Client, Request), String>,
}

pub(super) struct Tcp {
    name: String,
    host: String,
    port: u16,
    limit: Duration,
}

impl Check {
    pub(super) fn http(config: &HttpCheck) -> Self {
        Self::Http(Box::new(Http {
            uri: config.uri.clone(),
            status_code: config.status_code,
            limit: config.timeout,
            prepared: prepare(config),
        }))
    }

    pub(super) fn tcp(config: &TcpCheck) -> Self {
        Self::Tcp(Tcp {
            name: config.addr.to_string(),
            // As in Go, an empty host means the local machine.
            host: config.addr.host().unwrap_or("localhost").to_owned(),
            port: config.addr.port(),
            limit: config.timeout,
        })
    }

    /// Returns the name that Distribution gives the check, with any password removed.
    pub(super) fn name(&self) -> String {
        match self {
            Self::Store(store) => format!("storagedriver_{}", store.name()),
            Self::File(path) => path.display().to_string(),
            Self::Http(http) => without_password(&http.uri),
            Self::Tcp(tcp) => tcp.name.clone(),
        }
    }

    /// Returns the timeout of the check.
    pub(super) fn limit(&self) -> Duration {
        match self {
            Self::Store(_) | Self::File(_) => HEALTH_CHECK_TIME,
            Self::Http(http) => http.limit,
            Self::Tcp(tcp) => tcp.limit,
        }
    }

    /// Returns whether a hanging check can be cancelled and restarted.
    ///
    /// A file system call that hangs occupies a thread until it returns. Restarting it repeatedly
    /// would eventually exhaust the thread pool.
    pub(super) fn can_be_dropped(&self) -> bool {
        match self {
            Self::Store(_) | Self::File(_) => false,
            Self::Http(_) | Self::Tcp(_) => true,
        }
    }

    /// Runs the check. The caller applies the timeout.
    ///
    /// # Errors
    /// Returns a message that describes the failure.
    pub(super) async fn run(&self) -> Result<(), String> {
        match self {
            Self::Store(store) => store.check().await.map_err(|error| description(&error)),
            Self::File(path) => is_absent(path).await,
            Self::Http(http) => http.run().await,
            Self::Tcp(tcp) => tcp.run().await,
        }
    }
}

impl fmt::Debug for Check {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Check({})", self.name())
    }
}

async fn is_absent(path: &Path) -> Result<(), String> {
    match tokio::fs::metadata(path).await {
        Ok(_) => Err("the file exists, which takes this node out of service".to_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(format!("cannot check whether the file exists: {error}")),
    }
}

impl Http {
    async fn run(&self) -> Result<(), String> {
        let (client, request) = self.prepared.as_ref().map_err(Clone::clone)?;
        // A request without a body can always be cloned.
        let request = request.try_clone().ok_or("cannot clone the request")?;
        let response = client
            .execute(request)
            .await
            .map_err(|error| format!("request failed: {}", outbound::describe(error)))?;
        let (found, expected) = (response.status().as_u16(), self.status_code);
        if found == expected {
            return Ok(());
        }
        let route = outbound::route(response.url());
        Err(format!(
            "unexpected status {found}, expected {expected}{route}"
        ))
    }
}

/// Builds the client and a `HEAD` request, which is the method that Distribution uses.
fn prepare(config: &HttpCheck) -> Result<(Client, Request), String> {
    // Do not pool connections: the server may have dropped an idle one.
    let client = outbound::client(None, |builder| {
        builder
            .pool_max_idle_per_host(0)
            .redirect(Policy::default())
    })
    .map_err(|error| format!("cannot build the request: {}", description(&error)))?;
    let mut request = Request::new(Method::HEAD, config.uri.clone());
    *request.headers_mut() =
        outbound::headers(&config.headers).map_err(|error| error.to_string())?;
    Ok((client, request))
}

fn without_password(uri: &Url) -> String {
    let mut shown = uri.clone();
    // This fails only for a URL that cannot have a password.
    let _ = shown.set_password(None);
    shown.into()
}

impl Tcp {
    async fn run(&self) -> Result<(), String> {
        let connected = TcpStream::connect((self.host.as_str(), self.port)).await;
        connected
            .map(drop)
            .map_err(|error| format!("connection failed: {error}"))
    }
}

/// Formats an error with those of its causes that add information.
fn description(error: &dyn Error) -> String {
    let mut description = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let reason = error.to_string();
        if !description.ends_with(&reason) {
            // Writing to a string cannot fail.
            let _ = write!(description, ": {reason}");
        }
        cause = error.source();
    }
    description
}
