//! Resolves the host names of peers, and tolerates DNS outages.
//!
//! A lookup takes seconds if the first DNS server is down, possibly on the same machine whose
//! failure caused an election. An election cannot wait that long, so a name that resolved before
//! falls back to its cached addresses. The lookup continues in the background and updates the
//! cache. Each name has at most one lookup in flight.
//!
//! A node that restarts with a new IP address, as a pod does, can call its peers long before their
//! DNS caches expire. They then also try the address from which it called.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use crate::limits::{LOOKUP_TIME, NAME_HEAD_START};
use crate::mutex::lock;

type Addresses = Vec<SocketAddr>;
type Lookup = Shared<BoxFuture<'static, Result<Addresses, Arc<io::Error>>>>;

#[derive(Default)]
struct Name {
    cached: Option<Addresses>,
    lookup: Option<Lookup>,
    /// Where the member with this name last called from.
    caller: Option<IpAddr>,
}

/// The cache. It has one entry per address that a node or an operator's command has used, so it is
/// bounded by the number of past and present members.
static NAMES: LazyLock<Mutex<HashMap<String, Name>>> = LazyLock::new(Mutex::default);

fn names() -> MutexGuard<'static, HashMap<String, Name>> {
    lock(&NAMES)
}

/// Records that the member with this advertised address has called from `caller`.
pub(super) fn note_caller(address: &str, caller: IpAddr) {
    if address.parse::<SocketAddr>().is_err() {
        names().entry(address.to_owned()).or_default().caller = Some(caller);
    }
}

/// Returns where the member last called from, unless its name leads there.
fn other_address(host: &str, port: u16) -> Option<SocketAddr> {
    let names = names();
    let name = names.get(&format!("{host}:{port}"))?;
    let address = SocketAddr::new(name.caller?, port);
    let is_known = name.cached.iter().flatten().any(|known| *known == address);
    (!is_known).then_some(address)
}

/// Connects to a host. The name comes first, because a caller's address may be that of a router.
pub(super) async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let mut by_name = pin!(async {
        let addresses = resolve(host, port).await?;
        TcpStream::connect(addresses.as_slice()).await
    });
    let Some(other) = other_address(host, port) else {
        return by_name.await;
    };
    match timeout(NAME_HEAD_START, &mut by_name).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) => match timeout(NAME_HEAD_START, TcpStream::connect(other)).await {
            Ok(Ok(stream)) => Ok(stream),
            _ => Err(error),
        },
        Err(_elapsed) => tokio::select! {
            connected = by_name => connected,
            Ok(stream) = TcpStream::connect(other) => Ok(stream),
        },
    }
}

/// Resolves a host to socket addresses with `port`.
///
/// # Errors
/// If the lookup fails and the name has no cached addresses.
async fn resolve(host: &str, port: u16) -> io::Result<Addresses> {
    let name = host.to_owned();
    let lookup = async move { Ok(lookup_host((name, port)).await?.collect()) };
    resolve_cached(format!("{host}:{port}"), lookup).await
}

async fn resolve_cached(
    name: String,
    lookup: impl Future<Output = io::Result<Addresses>> + Send + 'static,
) -> io::Result<Addresses> {
    let (cached, lookup) = {
        let mut names = names();
        let entry = names.entry(name.clone()).or_default();
        let cached = entry.cached.clone();
        let lookup = entry
            .lookup
            .get_or_insert_with(|| start_lookup(name, lookup));
        (cached, lookup.clone())
    };
    let found = match cached {
        None => lookup.await,
        Some(cached) => match timeout(LOOKUP_TIME, lookup).await {
            Ok(Ok(found)) => Ok(found),
            _ => Ok(cached),
        },
    };
    found.map_err(|error| io::Error::new(error.kind(), error.to_string()))
}

/// Starts a lookup that updates the cache even if no caller waits for it.
fn start_lookup(
    name: String,
    lookup: impl Future<Output = io::Result<Addresses>> + Send + 'static,
) -> Lookup {
    let task = tokio::spawn(async move {
        let found = lookup.await;
        let mut names = names();
        let entry = names.entry(name).or_default();
        entry.lookup = None;
        if let Ok(found) = &found {
            entry.cached = Some(found.clone());
        }
        found
    });
    let task = task.map(|found| found.map_err(io::Error::other)?);
    task.map(|found| found.map_err(Arc::new)).boxed().shared()
}

#[cfg(test)]
mod tests {
    use std::future;
    use std::time::Duration;

    use tokio::time::{Instant, sleep_until};

    use super::*;

    #[tokio::test]
    async fn an_outdated_name_falls_back_to_where_its_member_called_from() {
        let moved = tokio::net::TcpListener::bind("127.0.0.2:0").await.unwrap();
        let address = moved.local_addr().unwrap();
        let port = address.port();
        assert!(connect("localhost", port).await.is_err());
        for host in ["localhost", "127.0.0.1"] {
            note_caller(&format!("{host}:{port}"), address.ip());
        }
        let stream = connect("localhost", port).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), address);
        assert!(connect("127.0.0.1", port).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn falls_back_to_cached_addresses_while_dns_is_down() {
        let address = |port: u16| vec![SocketAddr::from(([127, 0, 0, 1], port))];
        let response = |port| future::ready(Ok(address(port)));
        let refusal = || future::ready(Err(io::ErrorKind::NotFound.into()));
        let ask = async |lookup| resolve_cached("a:1".to_owned(), lookup).await.unwrap();
        assert_eq!(ask(response(1)).await, address(1));
        assert_eq!(ask(response(2)).await, address(2));
        let deadline = Instant::now() + Duration::from_secs(5);
        let late = async move {
            sleep_until(deadline).await;
            Ok(vec![SocketAddr::from(([127, 0, 0, 1], 3))])
        };
        assert_eq!(
            resolve_cached("a:1".to_owned(), late).await.unwrap(),
            address(2)
        );
        // No second lookup starts while the first is in flight.
        assert_eq!(ask(response(4)).await, address(2));
        sleep_until(deadline + Duration::from_secs(1)).await;
        assert_eq!(ask(refusal()).await, address(3), "the late answer counts");
        assert!(resolve_cached("b:1".to_owned(), refusal()).await.is_err());
    }
}
