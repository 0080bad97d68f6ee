//! Follows the event log for consumers that have nothing to do.
//!
//! A consumer that has caught up waits here. One task on the leader reads each new event once,
//! wakes the consumers that want it, and saves the cursors of the others together.
//!
//! Invariant: a position never passes an event that its consumer wants.

mod limits;

use roadstead_cluster::boxed;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use roadstead_base::error::Source;
use roadstead_base::live_settings::Version;
use roadstead_base::runtime::leader;
use roadstead_base::runtime::leader::LeaderWorker;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_cluster::metadata::limits::CURSORS_MAX;
use roadstead_cluster::{Metadata, events};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{AdvanceCursor, AdvanceCursors};
use roadstead_proto::rpc::state::{Cursor, Event};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use self::limits::{
    POLL_INTERVAL, READ_EVENTS, SAVE_DELAY_MIN, SAVE_DELAY_PER_ROW, WAITER_LAG_MAX,
};

/// A webhook or a replication rule.
pub trait Consumer: Send + Sync {
    fn cursor_name(&self) -> String;

    /// The version of the resource, or `None` for a consumer of the configuration file.
    fn version(&self) -> Option<&Version>;

    /// Whether the consumer's own worker must process an event.
    fn wants(&self, event: &Event) -> bool;
}

/// Moves `position` past unwanted events. Returns whether it has stopped before a wanted one.
fn pass(consumer: &dyn Consumer, position: &mut u64, batch: &[Event]) -> bool {
    for event in &batch[batch.partition_point(|it| it.sequence <= *position)..] {
        if consumer.wants(event) {
            return true;
        }
        *position = event.sequence;
    }
    false
}

/// The handle to the task that follows the log.
#[derive(Clone)]
pub struct Feed {
    metadata: Metadata,
    waiters: mpsc::Sender<Waiter>,
}

impl Feed {
    pub fn start(metadata: &Metadata, runtime: &Handle) -> Self {
        let (waiters, arrivals) = mpsc::channel(CURSORS_MAX);
        let worker = Dispatcher {
            metadata: metadata.clone(),
            arrivals,
            waiters: Vec::new(),
            unsaved_since: None,
        };
        runtime.spawn_boxed(leader::run(metadata.clone(), worker));
        Self {
            metadata: metadata.clone(),
            waiters,
        }
    }

    pub fn subscribe(&self, consumer: Arc<dyn Consumer>) -> Subscription {
        Subscription {
            feed: self.clone(),
            consumer,
            passed: 0,
        }
    }
}

/// The position of one consumer in the log.
pub struct Subscription {
    feed: Feed,
    consumer: Arc<dyn Consumer>,
    /// The consumer wants none of the events from its cursor up to this one.
    passed: u64,
}

impl Subscription {
    /// The position after which the worker must continue. The worker must check that its version
    /// is current before it saves it.
    pub fn position(&self, cursor: &Cursor) -> u64 {
        cursor.position.max(self.passed)
    }

    /// Returns `true` if the next event is wanted, or the cursor is missing. Otherwise it passes
    /// events or waits for one, and the worker must check its leadership and call it again.
    #[boxed]
    pub async fn has_work(&mut self) -> Result<bool, Source> {
        let (metadata, name) = (&self.feed.metadata, self.consumer.cursor_name());
        let Some(cursor) = metadata.read_local(|view| events::cursor(view, &name))? else {
            return Ok(true);
        };
        self.passed = self.position(&cursor);
        let last = metadata.read_local(|view| events::bounds(view))?.last;
        let is_far_behind = last.saturating_sub(self.passed) > WAITER_LAG_MAX;
        let limit = if is_far_behind { READ_EVENTS } else { 1 };
        let next = metadata.read_local(|view| events::after(view, self.passed, limit))?;
        if pass(&*self.consumer, &mut self.passed, &next) {
            return Ok(true);
        }
        if !is_far_behind {
            let (wake, woken) = oneshot::channel();
            let waiter = Waiter {
                consumer: Arc::clone(&self.consumer),
                position: self.passed,
                wake,
            };
            // If the feed has stopped, the waiter is dropped and `woken` fails.
            let _ = self.feed.waiters.send(waiter).await;
            self.passed = woken.await.map_err(|_| "the event feed has stopped")?;
        }
        Ok(false)
    }
}

struct Waiter {
    consumer: Arc<dyn Consumer>,
    position: u64,
    wake: oneshot::Sender<u64>,
}

struct Dispatcher {
    metadata: Metadata,
    arrivals: mpsc::Receiver<Waiter>,
    waiters: Vec<Waiter>,
    /// Since when a waiter may have been ahead of its cursor.
    unsaved_since: Option<Instant>,
}

impl Dispatcher {
    fn wake(&mut self, is_due: impl FnMut(&mut Waiter) -> bool) {
        for waiter in self.waiters.extract_if(.., is_due) {
            // The worker is gone if its resource has changed.
            let _ = waiter.wake.send(waiter.position);
        }
    }

    /// Saves the positions of the waiters, so that the log can be trimmed.
    async fn save(&mut self) -> Result<(), Source> {
        let stored = self.metadata.read_local(|view| events::cursors(view))?;
        let stored = HashMap::<String, Cursor>::from_iter(stored);
        self.wake(|it| !stored.contains_key(&it.consumer.cursor_name()));
        let mut cursors = Vec::new();
        for waiter in &self.waiters {
            let (name, position) = (waiter.consumer.cursor_name(), waiter.position);
            // The next version may want the events that this one has passed.
            let version = waiter.consumer.version();
            if stored.get(&name).is_some_and(|it| it.position < position)
                && version.is_none_or(|it| it.is_current(&self.metadata))
            {
                cursors.push(AdvanceCursor {
                    name,
                    position,
                    ..AdvanceCursor::default()
                });
            }
        }
        if !cursors.is_empty() {
            let advance = Action::AdvanceCursors(AdvanceCursors { cursors });
            self.metadata.propose(advance).await?;
        }
        Ok(())
    }
}

impl LeaderWorker for Dispatcher {
    const NAME: &'static str = "event feed";
    const HAS_OWN_CONDITION: bool = true;

    fn elected(&mut self) {
        self.wake(|_| true);
    }

    async fn step(&mut self) -> Result<Duration, Source> {
        self.waiters.retain(|it| !it.wake.is_closed());
        let mut has_moved = false;
        if self.waiters.is_empty() || !self.arrivals.is_empty() {
            let arrived = self.arrivals.recv_many(&mut self.waiters, CURSORS_MAX);
            has_moved = arrived.await > 0;
        }
        let Some(start) = self.waiters.iter().map(|it| it.position).min() else {
            return Ok(POLL_INTERVAL);
        };
        let batch = self
            .metadata
            .read_local(|view| events::after(view, start, READ_EVENTS))?;
        self.wake(|it| pass(&*it.consumer, &mut it.position, &batch));
        if has_moved || !batch.is_empty() {
            self.unsaved_since.get_or_insert_with(Instant::now);
        }
        if let Some(since) = self.unsaved_since
            && since.elapsed() >= save_delay(self.waiters.len())
        {
            self.save().await?;
            self.unsaved_since = None;
        }
        Ok(if batch.len() == READ_EVENTS {
            Duration::ZERO
        } else {
            POLL_INTERVAL
        })
    }
}

fn save_delay(waiters: usize) -> Duration {
    SAVE_DELAY_MIN.max(SAVE_DELAY_PER_ROW.saturating_mul(waiters.try_into().unwrap_or(u32::MAX)))
}
