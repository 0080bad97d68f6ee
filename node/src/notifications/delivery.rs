//! The tasks that send events to an endpoint.

use std::sync::Arc;
use std::time::Duration;

use roadstead_cluster::metadata::View;
use roadstead_cluster::{Metadata, events};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{AdvanceCursor, OpenCursor};
use roadstead_proto::rpc::state::Event;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::endpoint::Endpoint;
use super::envelope::Encoder;
use super::{Error, cursor_name};
use crate::error::{Source, outcome};
use crate::integrity::ownership;
use crate::runtime::leader::LeaderWorker;

/// The cursor is saved after this many events or this much time. Both limit how many events a new
/// leader sends again.
const BATCH_EVENTS: usize = 256;
const BATCH_TIME: Duration = Duration::from_secs(1);

/// How often a worker that has caught up checks the local log.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn open_cursor(metadata: &Metadata, endpoint: &str) -> Result<(), Error> {
    let name = cursor_name(endpoint);
    let response = metadata
        .propose(Action::OpenCursor(OpenCursor { name }))
        .await?;
    outcome(response).map(drop).map_err(|_| Error::TooMany)
}

/// Sends logged events in order, and retries each until the endpoint accepts it.
pub(super) struct LogDelivery {
    metadata: Metadata,
    endpoint: Arc<Endpoint>,
    encoder: Encoder,
    failures: u32,
    /// The newest event in the metrics, so that retries are not counted as events.
    counted: u64,
}

impl LogDelivery {
    pub(super) fn new(metadata: Metadata, endpoint: Arc<Endpoint>, encoder: Encoder) -> Self {
        Self {
            metadata,
            endpoint,
            encoder,
            failures: 0,
            counted: 0,
        }
    }

    async fn deliver(&mut self, event: &Event) -> Result<(), String> {
        if !self.endpoint.wants(event) {
            return Ok(());
        }
        if event.sequence > self.counted {
            self.counted = event.sequence;
            self.endpoint.counts().events += 1;
        }
        let endpoint = self.endpoint.name();
        if let Err(error) = self.endpoint.send(self.encoder.encode(event)?).await {
            if self.failures == 0 {
                tracing::warn!(endpoint, error, "webhook delivery failed; retrying");
            }
            self.failures = self.failures.saturating_add(1);
            return Err(error);
        }
        if std::mem::take(&mut self.failures) > 0 {
            tracing::info!(endpoint, "webhook delivery recovered");
        }
        Ok(())
    }
}

impl LeaderWorker for LogDelivery {
    const NAME: &'static str = "notifications";

    async fn step(&mut self) -> Result<Duration, Source> {
        let name = cursor_name(self.endpoint.name());
        let state =
            |view: &dyn View| Ok((events::cursor(view, &name)?, events::bounds(view)?.last));
        let (cursor, last) = self.metadata.read_local(state)?;
        if cursor.is_some_and(|cursor| cursor.position == last)
            || ownership::check(&self.metadata).await.is_err()
        {
            return Ok(POLL_INTERVAL);
        }
        // The barrier keeps a leader without a quorum from sending the same batch repeatedly.
        let (Some(cursor), last) = self.metadata.read(state).await? else {
            open_cursor(&self.metadata, self.endpoint.name()).await?;
            return Ok(POLL_INTERVAL);
        };
        let batch = self
            .metadata
            .read_local(|view| events::after(view, cursor.position, BATCH_EVENTS))?;
        self.metadata.confirm_registry().await?;
        let started = Instant::now();
        let (mut position, mut error) = (cursor.position, String::new());
        for event in &batch {
            match self.deliver(event).await {
                Ok(()) => position = event.sequence,
                Err(reason) => error = reason,
            }
            if !error.is_empty() || started.elapsed() >= BATCH_TIME {
                break;
            }
        }
        let delay = if !error.is_empty() {
            self.endpoint.retry_delay(self.failures)
        } else if position < last {
            Duration::ZERO
        } else {
            POLL_INTERVAL
        };
        if position != cursor.position || error != cursor.error {
            let advance = AdvanceCursor {
                name,
                position,
                error,
                reconciliation: None,
            };
            self.metadata
                .propose(Action::AdvanceCursor(advance))
                .await?;
        }
        Ok(delay)
    }
}

/// Sends pull events. While the endpoint is down, each gets one attempt and is then dropped.
pub(super) async fn deliver_pulls(
    metadata: Metadata,
    endpoint: Arc<Endpoint>,
    encoder: Encoder,
    mut queue: mpsc::Receiver<Arc<Event>>,
) {
    let mut failures = 0_u32;
    while let Some(event) = queue.recv().await {
        ownership::wait(&metadata).await;
        let body = encoder.encode(&event);
        loop {
            if let Ok(body) = &body
                && endpoint.send(body.clone()).await.is_ok()
            {
                failures = 0;
                break;
            }
            failures = failures.saturating_add(1);
            sleep(endpoint.retry_delay(failures)).await;
            if endpoint.is_down(failures) {
                endpoint.counts().dropped_pulls += 1;
                break;
            }
        }
    }
}
