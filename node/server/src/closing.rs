//! Owns the end of a node: its threads stop and its databases close before it returns.
//!
//! A disk can hang, so each step has a bound. After that, only the exit of the process ends them.

use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use actix_rt::{Arbiter, ArbiterHandle};
use roadstead_base::runtime::mutex::lock;
use roadstead_base::telemetry::Metrics;
use roadstead_cluster::Metadata;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::limits::{CLOSE_TIMEOUT, RELEASE_TIMEOUT};

/// What a node has started that would outlive it. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Closing(Arc<Mutex<Started>>);

#[derive(Debug, Default)]
struct Started {
    metadata: Option<Metadata>,
    arbiters: Vec<ArbiterHandle>,
    metrics: Option<Arc<Metrics>>,
}

impl Closing {
    pub(crate) fn own_metadata(&self, metadata: Metadata) {
        lock(&self.0).metadata = Some(metadata);
    }

    /// Creates the node's metrics.
    pub(crate) fn new_metrics(&self) -> Arc<Metrics> {
        let metrics = Arc::new(Metrics::new());
        lock(&self.0).metrics = Some(Arc::clone(&metrics));
        metrics
    }

    /// Starts a thread for actors.
    pub(crate) fn new_arbiter(&self) -> ArbiterHandle {
        let arbiter = Arbiter::new().handle();
        lock(&self.0).arbiters.push(arbiter.clone());
        arbiter
    }

    /// Stops everything, however far the node has come. The node must have dropped its own handles.
    pub(crate) fn close(self, runtime: Runtime) {
        let Started {
            metadata,
            arbiters,
            metrics,
        } = std::mem::take(&mut *lock(&self.0));
        if let Some(metadata) = &metadata {
            match runtime.block_on(async { timeout(CLOSE_TIMEOUT, metadata.shutdown()).await }) {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::error!(%error, "metadata shutdown failed"),
                Err(_elapsed) => tracing::warn!("timed out stopping Raft"),
            }
        }
        // Nothing that a hung store call could still do was acknowledged.
        runtime.shutdown_timeout(RELEASE_TIMEOUT);
        // Actors stop last, because an HTTP worker may still be finishing a request.
        for arbiter in arbiters {
            arbiter.stop();
        }
        if let Some(metrics) = metrics {
            metrics.clear_sources();
        }
        if metadata.is_some_and(|metadata| !close_databases(metadata)) {
            tracing::warn!("timed out closing the metadata; all acknowledged writes are on disk");
        }
    }
}

/// Returns whether the databases have closed in time. The thread that drops the last handle closes
/// them, so this one must not be the caller's.
fn close_databases(metadata: Metadata) -> bool {
    let (sender, closed) = mpsc::sync_channel(1);
    let close = move || {
        let runtime = Builder::new_current_thread().enable_time().build();
        let is_closed = runtime.is_ok_and(|runtime| runtime.block_on(metadata.close()).is_ok());
        // The caller may have given up.
        let _ = sender.send(is_closed);
    };
    let started = thread::Builder::new().name("close".to_owned()).spawn(close);
    started.is_ok() && closed.recv_timeout(CLOSE_TIMEOUT) == Ok(true)
}
