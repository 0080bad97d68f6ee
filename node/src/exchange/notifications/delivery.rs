//! The tasks that send events to an endpoint.

use std::sync::Arc;
use std::time::Duration;

use roadstead_cluster::metadata::limits::DELIVERIES_MAX;
use roadstead_cluster::metadata::{View, deliveries};
use roadstead_cluster::{Metadata, events};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{AdvanceCursor, OpenCursor, RecordDeliveries};
use roadstead_proto::rpc::state::{Delivery, Event};
use tokio::time::{Instant, sleep};

use super::endpoint::Endpoint;
use super::envelope::Encoder;
use super::{Error, cursor_name};
use crate::base::conditions::Job;
use crate::base::error::{Source, outcome};
use crate::base::integrity::ownership;
use crate::base::runtime::leader::{self, LeaderWorker};
use crate::base::runtime::lock;

/// The cursor is saved after this many events or this much time. Both limit how many events a new
/// leader sends again.
const BATCH_EVENTS: usize = 256;
const BATCH_TIME: Duration = Duration::from_secs(1);

/// How often a worker that has caught up checks the local log.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How often a cursor is saved that only passes the events of other projects. Saving it each time
/// would cost one command per webhook for every push.
const FOREIGN_INTERVAL: Duration = Duration::from_secs(10);

/// Delivers to one endpoint until the task is aborted or Raft stops.
pub(super) async fn run(metadata: Metadata, endpoint: Arc<Endpoint>, encoder: Encoder) {
    let worker = LogDelivery {
        metadata: metadata.clone(),
        endpoint: Arc::clone(&endpoint),
        encoder: encoder.clone(),
        failures: 0,
        counted: 0,
        passed: 0,
        saved: Instant::now(),
    };
    tokio::select! {
        () = Box::pin(leader::run(metadata.clone(), worker)) => {}
        () = Box::pin(deliver_pulls(&metadata, &endpoint, &encoder)) => {}
    }
}

/// Records deliveries, if the feature level allows it, and advances the cursor.
pub(super) async fn record(
    metadata: &Metadata,
    endpoint: &Endpoint,
    mut sent: Vec<Delivery>,
    advance: Option<AdvanceCursor>,
) -> Result<(), roadstead_cluster::Error> {
    sent.drain(..sent.len().saturating_sub(DELIVERIES_MAX));
    let is_recorded = !sent.is_empty()
        && endpoint.records_deliveries()
        && metadata.feature_level()? >= deliveries::LEVEL;
    let action = match advance {
        advance if is_recorded => Action::RecordDeliveries(RecordDeliveries {
            name: cursor_name(endpoint.name()),
            deliveries: sent,
            advance,
        }),
        Some(advance) => Action::AdvanceCursor(advance),
        None => return Ok(()),
    };
    metadata.propose(action).await.map(drop)
}

pub(super) async fn open_cursor(metadata: &Metadata, endpoint: &str) -> Result<(), Error> {
    let name = cursor_name(endpoint);
    let response = metadata
        .propose(Action::OpenCursor(OpenCursor { name }))
        .await?;
    outcome(response).map(drop).map_err(|_| Error::TooMany)
}

/// Sends logged events in order, and retries each until the endpoint accepts it.
struct LogDelivery {
    metadata: Metadata,
    endpoint: Arc<Endpoint>,
    encoder: Encoder,
    failures: u32,
    /// The newest event in the metrics, so that retries are not counted as events.
    counted: u64,
    /// The events from the cursor up to this one belong to other projects.
    passed: u64,
    /// When the cursor was last saved.
    saved: Instant,
}

impl LogDelivery {
    async fn deliver(&mut self, event: &Event) -> Result<Delivery, String> {
        if event.sequence > self.counted {
            self.counted = event.sequence;
            self.endpoint.counts().events += 1;
        }
        let body = self.encoder.encode(&self.endpoint.view(event))?;
        let mut delivery = self.endpoint.send(event, body).await;
        delivery.attempts = self.failures.saturating_add(1);
        let (endpoint, error) = (self.endpoint.name(), &delivery.error);
        match (error.is_empty(), self.failures) {
            (false, 0) => tracing::warn!(endpoint, error, "webhook delivery failed; retrying"),
            (true, 1..) => tracing::info!(endpoint, "webhook delivery recovered"),
            _ => {}
        }
        self.failures = if error.is_empty() {
            0
        } else {
            delivery.attempts
        };
        Ok(delivery)
    }

    /// Passes the events of other projects after `position`. Returns whether the next event is one
    /// that the endpoint may receive.
    fn pass_foreign(&mut self, position: u64) -> Result<bool, Source> {
        if self.endpoint.project.is_none() {
            return Ok(true);
        }
        self.passed = self.passed.max(position);
        let read = |view: &dyn View| events::after(view, self.passed, BATCH_EVENTS);
        for event in self.metadata.read_local(read)? {
            if !self.endpoint.is_foreign(&event) {
                return Ok(true);
            }
            self.passed = event.sequence;
        }
        Ok(false)
    }

    async fn save(
        &mut self,
        position: u64,
        error: String,
        sent: Vec<Delivery>,
    ) -> Result<(), Source> {
        let advance = AdvanceCursor {
            name: cursor_name(self.endpoint.name()),
            position,
            error,
            reconciliation: None,
        };
        record(&self.metadata, &self.endpoint, sent, Some(advance)).await?;
        self.saved = Instant::now();
        Ok(())
    }
}

fn delay_at(position: u64, last: u64) -> Duration {
    if position < last {
        Duration::ZERO
    } else {
        POLL_INTERVAL
    }
}

impl LeaderWorker for LogDelivery {
    const NAME: &'static str = "notifications";
    const JOB: Option<Job> = None;

    async fn step(&mut self) -> Result<Duration, Source> {
        let name = cursor_name(self.endpoint.name());
        let state =
            |view: &dyn View| Ok((events::cursor(view, &name)?, events::bounds(view)?.last));
        let (cursor, last) = self.metadata.read_local(state)?;
        if let Some(cursor) = cursor {
            if cursor.position == last {
                return Ok(POLL_INTERVAL);
            } else if !self.pass_foreign(cursor.position)? {
                if self.saved.elapsed() >= FOREIGN_INTERVAL {
                    self.save(self.passed, String::new(), Vec::new()).await?;
                }
                return Ok(delay_at(self.passed, last));
            }
        }
        if ownership::check(&self.metadata).await.is_err() {
            return Ok(POLL_INTERVAL);
        }
        // The barrier keeps a leader without a quorum from sending the same batch repeatedly.
        let (Some(cursor), last) = self.metadata.read(state).await? else {
            // The cursor of a resource is missing only if the resource was deleted.
            if self.endpoint.version.is_none() {
                open_cursor(&self.metadata, self.endpoint.name()).await?;
            }
            return Ok(POLL_INTERVAL);
        };
        let (mut position, mut error) = (cursor.position.max(self.passed), String::new());
        let batch = self
            .metadata
            .read_local(|view| events::after(view, position, BATCH_EVENTS))?;
        self.metadata.confirm_registry().await?;
        let (started, mut sent) = (Instant::now(), Vec::new());
        for event in &batch {
            let version = self.endpoint.version.as_ref();
            if version.is_some_and(|it| !it.is_current(&self.metadata)) {
                // The worker of the next version continues from the cursor.
                return Ok(POLL_INTERVAL);
            }
            if self.endpoint.wants(event) {
                let delivery = self.deliver(event).await?;
                error.clone_from(&delivery.error);
                sent.push(delivery);
            }
            if error.is_empty() {
                position = event.sequence;
            }
            if !error.is_empty() || started.elapsed() >= BATCH_TIME {
                break;
            }
        }
        let delay = if error.is_empty() {
            delay_at(position, last)
        } else {
            self.endpoint.retry_delay(self.failures)
        };
        // The attempts of a failing delivery are recorded less and less often.
        if position != cursor.position || error != cursor.error || self.failures.is_power_of_two() {
            self.save(position, error, sent).await?;
        }
        Ok(delay)
    }
}

/// Sends pull events. While the endpoint is down, each gets one attempt and is then dropped.
async fn deliver_pulls(metadata: &Metadata, endpoint: &Endpoint, encoder: &Encoder) {
    let queue = lock(&endpoint.queue).take();
    let Some(mut queue) = queue else {
        return std::future::pending().await;
    };
    let mut failures = 0_u32;
    while let Some(event) = queue.recv().await {
        ownership::wait(metadata).await;
        let body = encoder.encode(&endpoint.view(&event));
        loop {
            if let Ok(body) = &body
                && endpoint.send(&event, body.clone()).await.error.is_empty()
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
