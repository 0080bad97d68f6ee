//! A fault-injecting proxy between a registry and its object store, which records every request.
//!
//! It supports HTTP/1.1 with fixed-length and chunked bodies, which is all that S3 needs. It
//! forwards requests unchanged, including the `Host` header, which is signed.
//!
//! Invariant: only the plan decides which faults are injected, one request at a time.

mod exchange;
mod fault;
mod head;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

pub use fault::{Fault, FaultPlan};
pub use head::{Head, Kind};

/// A recorded request and its outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordedRequest {
    /// The method.
    pub method: String,
    /// The path, exactly as sent.
    pub path: String,
    /// The query string.
    pub query: String,
    /// The S3 operation.
    pub kind: Kind,
    /// The body length, unless the body is chunked.
    pub length: Option<u64>,
    /// The `Range` header, if any.
    pub range: Option<String>,
    /// The injected fault, if any.
    pub fault: Option<Fault>,
    /// The store's status code, if the request was forwarded and the store responded.
    pub status: Option<u16>,
}

type Plan = Box<dyn FnMut(&RecordedRequest) -> Option<Fault> + Send>;

struct Shared {
    store: SocketAddr,
    plan: Mutex<Plan>,
    requests: Mutex<Log>,
}

/// Requests in arrival order.
#[derive(Default)]
struct Log {
    all: Vec<RecordedRequest>,
    // Requests before this index have been cleared.
    from: usize,
}

/// A running proxy. Dropping it closes the listener and all connections.
pub struct Proxy {
    address: SocketAddr,
    shared: Arc<Shared>,
    // `None` only during drop.
    runtime: Option<Runtime>,
}

impl Proxy {
    /// Starts a proxy on a free port in front of the store at `host:port`. It injects no faults
    /// yet.
    ///
    /// # Panics
    /// If the address is invalid or no port is free.
    #[track_caller]
    pub fn in_front_of(store: &str) -> Self {
        let store = store.parse().expect("an address of the store");
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .expect("threads can be started");
        let listener = runtime.block_on(TcpListener::bind(("127.0.0.1", 0)));
        let listener = listener.expect("a port is free");
        let address = listener.local_addr().expect("the port is known");
        let shared = Arc::new(Shared {
            store,
            plan: Mutex::new(Box::new(|_| None)),
            requests: Mutex::default(),
        });
        runtime.spawn(accept(listener, Arc::clone(&shared)));
        Self {
            address,
            shared,
            runtime: Some(runtime),
        }
    }

    /// Returns the listen address as `host:port`.
    pub fn address(&self) -> String {
        self.address.to_string()
    }

    /// Sets the plan that selects a fault for each later request, once its head has arrived.
    pub fn inject(&self, plan: impl FnMut(&RecordedRequest) -> Option<Fault> + Send + 'static) {
        *lock(&self.shared.plan) = Box::new(plan);
    }

    /// Stops injecting faults.
    pub fn heal(&self) {
        self.inject(|_| None);
    }

    /// Returns the requests recorded since the start or the last `clear_requests`.
    pub fn requests(&self) -> Vec<RecordedRequest> {
        let log = lock(&self.shared.requests);
        log.all[log.from..].to_vec()
    }

    /// Counts the recorded requests that match a predicate.
    pub fn count(&self, predicate: impl Fn(&RecordedRequest) -> bool) -> usize {
        let log = lock(&self.shared.requests);
        log.all[log.from..]
            .iter()
            .filter(|one| predicate(one))
            .count()
    }

    /// Clears the recorded requests, including those in flight.
    pub fn clear_requests(&self) {
        let mut log = lock(&self.shared.requests);
        log.from = log.all.len();
    }
}

impl Shared {
    /// Selects a fault for a request and records both. Returns the fault and the index in the log.
    fn record(&self, head: &Head) -> (Option<Fault>, usize) {
        let mut one = head.to_record();
        one.fault = (*lock(&self.plan))(&one).filter(|fault| fault.applies_to(&one));
        let fault = one.fault;
        let mut log = lock(&self.requests);
        log.all.push(one);
        (fault, log.all.len() - 1)
    }

    fn record_status(&self, index: usize, status: u16) {
        lock(&self.requests).all[index].status = Some(status);
    }
}

/// Locks a mutex and ignores poisoning, since a test's panic leaves the data consistent.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    loop {
        // This usually means too many open files, which clears as other connections close.
        let Ok((client, _)) = listener.accept().await else {
            tokio::task::yield_now().await;
            continue;
        };
        let shared = Arc::clone(&shared);
        tokio::spawn(async move {
            // Errors are expected: aborted connections on either side are what is being tested.
            let _: io::Result<()> = serve(client, &shared).await;
        });
    }
}

async fn serve(client: TcpStream, shared: &Shared) -> io::Result<()> {
    client.set_nodelay(true)?;
    exchange::Client::new(client).serve(shared).await
}

impl fmt::Debug for Proxy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = formatter.debug_struct("Proxy");
        shown
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

impl fmt::Display for RecordedRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            method,
            path,
            query,
            fault,
            status,
            ..
        } = self;
        write!(f, "{method} {path}?{query}")?;
        match status {
            Some(status) => write!(f, " {status}")?,
            None => f.write_str(" unanswered")?,
        }
        match fault {
            Some(fault) => write!(f, " ({fault:?})"),
            None => Ok(()),
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // A normal shutdown would wait for stalled connections.
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests;
