//! Connects to any server of a directory: to each address of each URL.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use roadstead_base::error::Source;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::conditions::Board;
use roadstead_config::sign_in;
use roadstead_tls::ServerVerifier;
use rustls::ClientConfig;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use url::Url;

use super::connection::Connection;
use super::service_account::{Refused, ServiceAccount};
use crate::accounts::secret;
use crate::limits::{LDAP_CONNECT_TIMEOUT, LDAP_HEAD_START};

/// One server: the position of its URL, and its address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Replica {
    url: usize,
    address: SocketAddr,
}

pub(super) struct Replicas {
    urls: Vec<Url>,
    starttls: bool,
    tls: Arc<ClientConfig>,
    bind: Option<ServiceAccount>,
    /// The server of the last lookup, and whether it succeeded. It is tried first or last accordingly.
    last: Mutex<Option<(Replica, bool)>>,
}

impl Replicas {
    pub(super) fn load(board: &Board, config: &sign_in::Ldap) -> Result<Self, Source> {
        let tls = Arc::new(trusting(config.ca.as_deref())?);
        let bind = match &config.bind {
            Some((dn, password)) => Some(ServiceAccount::new(
                dn.clone(),
                secret::load(board, "auth.ldap.bindpassword", password)?,
            )),
            None => None,
        };
        Ok(Self {
            urls: config.urls.clone(),
            starttls: config.starttls,
            tls,
            bind,
            last: Mutex::default(),
        })
    }

    pub(super) fn record(&self, replica: Replica, has_succeeded: bool) {
        *lock(&self.last) = Some((replica, has_succeeded));
    }

    fn reorder<T>(&self, items: &mut [T], is_of: impl Fn(&T, Replica) -> bool) {
        if let Some((replica, has_succeeded)) = *lock(&self.last) {
            items.sort_by_key(|item| is_of(item, replica) != has_succeeded);
        }
    }

    /// Returns the first connection that is bound as the service account.
    pub(super) async fn connect(&self) -> Result<(Replica, Connection), Source> {
        let _turn = match &self.bind {
            Some(account) => account.admit().await?,
            None => None,
        };
        let mut urls = Vec::from_iter(0..self.urls.len());
        self.reorder(&mut urls, |url, last| *url == last.url);
        race(urls.into_iter().map(|url| self.connect_url(url)).collect()).await
    }

    async fn connect_url(&self, url: usize) -> Result<(Replica, Connection), Source> {
        let parsed = &self.urls[url];
        let host = parsed.host_str().unwrap_or_default();
        let default_port = if parsed.scheme() == "ldaps" { 636 } else { 389 };
        let addresses =
            lookup_host(format!("{host}:{}", parsed.port().unwrap_or(default_port))).await;
        let addresses =
            addresses.map_err(|error| format!("cannot connect to {parsed}: {error}"))?;
        let mut replicas = Vec::from_iter(addresses.map(|address| Replica { url, address }));
        self.reorder(&mut replicas, |replica, last| *replica == last);
        let attempt = |replica: Replica| async move {
            let connected = timeout(LDAP_CONNECT_TIMEOUT, self.connect_replica(replica)).await;
            connected
                .map_err(|_| format!("{parsed} ({}): the request timed out", replica.address))?
        };
        race(replicas.into_iter().map(attempt).collect()).await
    }

    async fn connect_replica(&self, replica: Replica) -> Result<(Replica, Connection), Source> {
        let url = &self.urls[replica.url];
        let connecting = async {
            let stream = TcpStream::connect(replica.address).await?;
            Connection::open(stream, url, self.starttls, Arc::clone(&self.tls)).await
        };
        let mut connection = connecting
            .await
            .map_err(|error| format!("cannot connect to {url}: {error}"))?;
        if let Some(account) = &self.bind {
            let bound = account.bind(&mut connection, replica.address).await;
            bound.inspect_err(|_| self.record(replica, false))?;
        } else {
            // A silent server must not win the race. Any answer will do.
            let _ = connection.bind("", "").await?;
        }
        Ok((replica, connection))
    }
}

/// Trusts the current contents of `ca`, or without it the system's certificates.
fn trusting(ca: Option<&Path>) -> Result<ClientConfig, Source> {
    let verifier = match ca {
        Some(path) => ServerVerifier::following(path)
            .map_err(|error| format!("cannot read {}: {error}", path.display()))?,
        None => ServerVerifier::with_system(&[])?,
    };
    Ok(verifier.config(&[])?)
}

/// Starts the next attempt whenever one fails or has had its head start. Returns the first success.
/// A refusal ends the race, because each wrong password counts toward a lockout.
async fn race<T>(attempts: Vec<impl Future<Output = Result<T, Source>>>) -> Result<T, Source> {
    let mut waiting = attempts.into_iter();
    let mut running = FuturesUnordered::new();
    let mut errors = Vec::new();
    loop {
        running.extend(waiting.next());
        match timeout(LDAP_HEAD_START, running.next()).await {
            Ok(Some(Err(error))) if !error.is::<Refused>() => errors.push(error.to_string()),
            Ok(Some(result)) => return result,
            Ok(None) => break,
            Err(_) => {}
        }
    }
    errors.dedup();
    Err(errors.join("; ").into())
}
