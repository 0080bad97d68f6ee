//! Warns of pulls that the gate is about to refuse: those of images in use, and those that only an
//! expiring exception admits.

mod expiring;
mod refused;

use roadstead_cluster::boxed;
use std::time::{Duration, Instant};

use roadstead_base::conditions;
use roadstead_base::conditions::reminders::Reminders;
use roadstead_base::conditions::{Found, Job};
use roadstead_base::error::Source;
use roadstead_base::runtime::polling::next_poll;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::unix_ms;
use roadstead_registry::Registry;

use crate::Gate;
use crate::limits::{WARNING_NAMES_MAX, WATCH_PAUSE_FACTOR, WATCH_PAUSE_MAX, WATCH_PAUSE_MIN};

const NAME: &str = "search for refused images and expiring exceptions";

/// Raises the conditions and records the webhook events while this node is the leader.
#[boxed]
pub async fn watch(registry: Registry) {
    let (gate, metadata) = (Gate::detached(&registry), registry.metadata());
    let mut reminders = Reminders::default();
    while metadata.leading().await.is_ok() {
        let mut work = Duration::ZERO;
        let result = Box::pin(gate.report(&mut reminders, &mut work)).await;
        Job::of_leader(metadata.board(), NAME).record(&result);
        let pause = (work * WATCH_PAUSE_FACTOR).clamp(WATCH_PAUSE_MIN, WATCH_PAUSE_MAX);
        let paused = Instant::now();
        while paused.elapsed() < pause && metadata.status().is_leader {
            next_poll(WATCH_PAUSE_MIN).await;
        }
        if !metadata.status().is_leader {
            conditions::raise(metadata.board(), NAME, Found::default());
        }
    }
}

impl Gate {
    /// Sets `work` to the time of the search, without that of the commits.
    async fn report(&self, reminders: &mut Reminders, work: &mut Duration) -> Result<(), Source> {
        let (started, metadata) = (Instant::now(), self.registry.metadata());
        let rules = self.registry.pull_rules().enforced()?;
        let (mut found, mut notices) = (Found::default(), Vec::new());
        let mut failure = None;
        let registry = self.registry.clone();
        let search = move || {
            registry.read_local(|view| {
                let exceptions = expiring::search(view, &rules, unix_ms())?;
                Ok((exceptions, refused::in_use(view)?))
            })
        };
        let (exceptions, in_use) = spawn_blocking(search).await??;
        for exception in exceptions {
            notices.push(exception.report(&mut found));
        }
        for image in in_use {
            // One image whose signature cannot be read must not hide the others.
            match Box::pin(image.report(self, &mut found)).await {
                Ok(notice) => notices.extend(notice),
                Err(error) => failure = Some(error),
            }
            tokio::task::coop::consume_budget().await;
        }
        *work = started.elapsed();
        conditions::raise(metadata.board(), NAME, found);
        reminders.send(metadata, notices).await?;
        failure.map_or(Ok(()), |error| Err(error.into()))
    }
}

/// Lists the first names, and counts the others.
fn some_of(names: impl ExactSizeIterator<Item = String>) -> String {
    let more = names.len().saturating_sub(WARNING_NAMES_MAX);
    let first = Vec::from_iter(names.take(WARNING_NAMES_MAX)).join(", ");
    match more {
        0 => first,
        _ => format!("{first} and {more} more"),
    }
}
