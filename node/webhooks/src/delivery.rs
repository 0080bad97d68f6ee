//! The tasks that send events to an endpoint.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use reqwest::StatusCode;
use roadstead_base::error::{Source, outcome};
use roadstead_base::integrity::ownership;
use roadstead_base::live_settings::Version;
use roadstead_base::runtime::leader;
use roadstead_base::runtime::leader::LeaderWorker;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::metadata::View;
use roadstead_cluster::metadata::events::notices::QUOTA_EXCEEDED;
use roadstead_cluster::metadata::limits::DELIVERIES_MAX;
use roadstead_cluster::{Metadata, events};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{AdvanceCursor, OpenCursor, RecordDeliveries};
use roadstead_proto::rpc::state::{Delivery, Event};
use roadstead_registry::audit::event_feed::{Consumer, Feed, Subscription};
use tokio::time::{Instant, sleep};

use crate::encoder::Encoder;
use crate::endpoint::Endpoint;
use crate::limits::CHAT_QUOTA_QUIET_MS;
use crate::{Error, answer, cursor_name};

/// The cursor is saved after this many events or this much time. Both limit how many events a new
/// leader sends again.
const BATCH_EVENTS: usize = 256;
const BATCH_TIME: Duration = Duration::from_secs(1);

/// Delay after a step that has caught up, so that the next events share one command, and after one
/// that could not deliver.
const PAUSE: Duration = Duration::from_millis(100);

impl Consumer for Endpoint {
    fn cursor_name(&self) -> String {
        cursor_name(self.name())
    }

    fn version(&self) -> Option<&Version> {
        self.version.as_ref()
    }

    fn wants(&self, event: &Event) -> bool {
        Self::wants(self, event)
    }
}

/// Delivers to one endpoint until the task is aborted or Raft stops.
pub(crate) async fn run(metadata: Metadata, endpoint: Arc<Endpoint>, encoder: Encoder, feed: Feed) {
    let worker = LogDelivery {
        metadata: metadata.clone(),
        endpoint: Arc::clone(&endpoint),
        encoder: encoder.clone(),
        failures: 0,
        attempts: 0,
        counted: 0,
        quotas: HashMap::new(),
        subscription: feed.subscribe(Arc::<Endpoint>::clone(&endpoint)),
    };
    tokio::select! {
        () = Box::pin(leader::run(metadata.clone(), worker)) => {}
        () = Box::pin(deliver_pulls(&metadata, &endpoint, &encoder)) => {}
    }
}

/// Records deliveries, and advances the cursor.
pub(crate) async fn record(
    metadata: &Metadata,
    endpoint: &Endpoint,
    mut sent: Vec<Delivery>,
    advance: Option<AdvanceCursor>,
) -> Result<(), roadstead_cluster::Error> {
    sent.drain(..sent.len().saturating_sub(DELIVERIES_MAX));
    let is_recorded = !sent.is_empty() && endpoint.records_deliveries();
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

pub(crate) async fn open_cursor(metadata: &Metadata, endpoint: &str) -> Result<(), Error> {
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
    /// The attempts for the newest event. After a skip, they are fewer than the failures.
    attempts: u32,
    /// The newest event in the metrics, so that retries are not counted as events.
    counted: u64,
    /// When a chat was last told about each quota.
    quotas: HashMap<String, u64>,
    subscription: Subscription,
}

impl LogDelivery {
    /// Returns the prefix of the quota that an event tells a chat about.
    fn quota_of<'e>(&self, event: &'e Event) -> Option<&'e String> {
        let notice = event.notice.as_ref()?;
        (notice.action == QUOTA_EXCEEDED && self.endpoint.format().is_chat())
            .then_some(&notice.scope)
    }

    /// Whether people have just been told the same. A client retries a refused upload many times.
    fn is_repetition(&mut self, event: &Event) -> bool {
        self.quota_of(event).is_some_and(|prefix| {
            let since_ms = event.at_ms.saturating_sub(CHAT_QUOTA_QUIET_MS);
            self.quotas.retain(|_, at_ms| *at_ms >= since_ms);
            self.quotas.contains_key(prefix)
        })
    }

    async fn deliver(&mut self, event: &Event) -> Result<Delivery, String> {
        if event.sequence > self.counted {
            (self.counted, self.attempts) = (event.sequence, 0);
            self.endpoint.counts().events += 1;
        }
        let body = self.encoder.encode(&self.endpoint, event)?;
        let mut delivery = self.endpoint.send(event, body).await;
        self.attempts = self.attempts.saturating_add(1);
        delivery.attempts = self.attempts;
        let (endpoint, error) = (self.endpoint.name(), answer::omit(&delivery));
        match (error.is_empty(), self.failures) {
            (false, 0) => tracing::warn!(endpoint, error, "webhook delivery failed; retrying"),
            (true, 1..) => tracing::info!(endpoint, "webhook delivery recovered"),
            _ => {}
        }
        if let Some(prefix) = self.quota_of(event).filter(|_| error.is_empty()) {
            self.quotas.insert(prefix.clone(), event.at_ms);
        }
        self.failures = if error.is_empty() {
            0
        } else {
            self.failures.saturating_add(1)
        };
        Ok(delivery)
    }
}

impl LeaderWorker for LogDelivery {
    const NAME: &'static str = "notifications";
    const HAS_OWN_CONDITION: bool = true;

    async fn step(&mut self) -> Result<Duration, Source> {
        if !self.subscription.has_work().await? {
            return Ok(Duration::ZERO);
        }
        if ownership::check(&self.metadata).await.is_err() {
            return Ok(PAUSE);
        }
        let name = cursor_name(self.endpoint.name());
        let state =
            |view: &dyn View| Ok((events::cursor(view, &name)?, events::bounds(view)?.last));
        // The barrier keeps a leader without a quorum from sending the same batch repeatedly.
        let (Some(cursor), last) = self.metadata.read(state).await? else {
            // The cursor of a resource is missing only if the resource was deleted.
            if self.endpoint.version.is_none() {
                open_cursor(&self.metadata, self.endpoint.name()).await?;
            }
            return Ok(PAUSE);
        };
        let (mut position, mut error) = (self.subscription.position(&cursor), String::new());
        let batch = self
            .metadata
            .read_local(|view| events::after(view, position, BATCH_EVENTS))?;
        self.metadata.confirm_registry().await?;
        let (started, mut sent, mut wait) = (Instant::now(), Vec::new(), None);
        for event in &batch {
            let version = self.endpoint.version.as_ref();
            if version.is_some_and(|it| !it.is_current(&self.metadata)) {
                // The worker of the next version continues from the cursor.
                return Ok(PAUSE);
            }
            if self.endpoint.wants(event) && !self.is_repetition(event) {
                // A successful test ends a long pause, so it is checked again in between.
                wait = self.endpoint.wait().map(|it| it.min(BATCH_TIME));
                match wait {
                    Some(wait) if sent.is_empty() => return Ok(wait),
                    Some(_) => break,
                    None => {}
                }
                let delivery = self.deliver(event).await?;
                answer::omit(&delivery).clone_into(&mut error);
                sent.push(delivery);
            }
            if error.is_empty() {
                position = event.sequence;
            }
            if !error.is_empty() || started.elapsed() >= BATCH_TIME {
                break;
            }
        }
        let delay = if !error.is_empty() {
            self.endpoint.retry_delay(self.failures)
        } else if position < last {
            wait.unwrap_or_default()
        } else {
            PAUSE
        };
        // The attempts of a failing delivery are recorded less and less often.
        if position != cursor.position || error != cursor.error || self.failures.is_power_of_two() {
            let advance = AdvanceCursor {
                name,
                position,
                error,
                ..AdvanceCursor::default()
            };
            record(&self.metadata, &self.endpoint, sent, Some(advance)).await?;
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
        let body = encoder.encode(endpoint, &event);
        loop {
            while let Some(wait) = endpoint.wait() {
                sleep(wait.min(BATCH_TIME)).await;
            }
            if let Ok(body) = &body {
                let delivery = endpoint.send(&event, body.clone()).await;
                if delivery.error.is_empty() {
                    failures = 0;
                    break;
                }
                if delivery.status == u32::from(StatusCode::TOO_MANY_REQUESTS.as_u16()) {
                    continue;
                }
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
