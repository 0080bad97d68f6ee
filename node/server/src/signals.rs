//! The reasons for which a running node stops.

use roadstead_base::error::{Stopped, with_causes};
use roadstead_cluster::Metadata;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals that stop a node.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    pub(crate) fn listen() -> std::io::Result<Self> {
        let terminate = signal(SignalKind::terminate())?;
        Ok(Self {
            terminate,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for SIGINT, by which an operator at a terminal cuts the shutdown short. A second
    /// SIGTERM does not count, because a service manager may signal several processes of a group.
    pub(crate) async fn interrupted(&mut self) {
        self.interrupt.recv().await;
    }

    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// Waits for a signal, a drain request or a failure of the metadata.
pub(crate) async fn wait(signals: &mut Signals, metadata: &Metadata) -> Result<(), Stopped> {
    tokio::select! {
        () = signals.next() => {
            tracing::info!("stopping: waiting for requests in flight");
            Ok(())
        }
        () = metadata.drained() => {
            tracing::info!("draining: waiting for requests in flight before stopping");
            Ok(())
        }
        error = metadata.failed() => {
            let message = with_causes(&error);
            tracing::error!("{message}");
            Err(Stopped::Failed(message))
        }
    }
}
