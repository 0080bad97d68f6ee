//! Resolves the host names of peers, and tolerates DNS outages.
//!
//! A lookup takes seconds if the first DNS server is down, possibly on the same machine whose
//! failure caused an election. An election cannot wait that long, so a name that resolved before
//! falls back to its cached addresses. The lookup continues in the background and updates the
//! cache. Each name has at most one lookup in flight.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use tokio::net::lookup_host;
use tokio::time::timeout;

use crate::limits::LOOKUP_TIME;

type Addresses = Vec<SocketAddr>;
type Lookup = Shared<BoxFuture<'static, Result<Addresses, Arc<io::Error>>>>;

#[derive(Default)]
struct Name {
    cached: Option<Addresses>,
    lookup: Option<Lookup>,
}

/// The cache. It has one entry per address that a node or an operator's command has used, so it is
/// bounded by the number of past and present members.
static NAMES: LazyLock<Mutex<HashMap<String, Name>>> = LazyLock::new(Mutex::default);

fn names() -> MutexGuard<'static, HashMap<String, Name>> {
    NAMES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Resolves a host to socket addresses with `port`.
///
/// # Errors
/// If the lookup fails and the name has no cached addresses.
pub(super) async fn resolve(host: &str, port: u16) -> io::Result<Addresses> {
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
