//! Counts pulls, pushes and bytes by repository and account. A request only adds to a map in memory,
//! which a background task writes in numbered batches.

mod tally;

use roadstead_cluster::boxed;
use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use roadstead_base::conditions::Job;
use roadstead_base::error::Source;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::metadata::policies::traffic;
use roadstead_cluster::metadata::policies::traffic::sizes;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Error, Metadata, milliseconds, read, unix_ms};
use roadstead_crash::bound;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::{RecordSizes, RecordTraffic, TrafficBatch};

use self::tally::Tally;
pub use self::tally::{Served, Use};
use crate::Registry;
use crate::limits::{METER_FLUSH_INTERVAL, METER_ITEMS_PER_COMMAND, METER_SHARDS};

/// The length of a day in milliseconds.
pub const DAY_MS: u64 = 86_400_000;

static THREADS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SHARD: usize = THREADS.fetch_add(1, Ordering::Relaxed) % METER_SHARDS;
}

/// Returns the number of UTC days since 1970.
pub fn today() -> u64 {
    unix_ms() / DAY_MS
}

/// The counts of this node that are not yet in the metadata.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    /// Each thread keeps to one, so that requests do not wait for each other.
    shards: [Mutex<Tally>; METER_SHARDS],
    outbox: tokio::sync::Mutex<Outbox>,
}

/// A batch stays unchanged until it is known to be applied, so that its retry is recognized.
#[derive(Debug, Default)]
struct Outbox {
    sequence: u64,
    batches: VecDeque<RecordTraffic>,
}

impl Outbox {
    async fn send(&mut self, metadata: &Metadata) -> Result<(), Error> {
        while let Some(batch) = self.batches.front().cloned() {
            metadata.propose(Action::RecordTraffic(batch)).await?;
            self.batches.pop_front();
        }
        Ok(())
    }
}

impl Registry {
    /// Counts a request.
    pub fn count(&self, used: &Use<'_>) {
        let is_part = |digest: &str| {
            let found = self.read_rows(|view| is_part(view, used.repository, digest));
            found.unwrap_or(false)
        };
        lock(&self.meter.shards[SHARD.with(|it| *it)]).add(used, is_part);
    }

    /// Writes the counts. They are kept if that fails.
    #[boxed]
    pub async fn flush_counts(&self) -> Result<(), Error> {
        let (metadata, mut outbox) = (&self.metadata, self.meter.outbox.lock().await);
        outbox.send(metadata).await?;
        let shards = self.meter.shards.iter();
        let tallies = Vec::from_iter(shards.map(|it| std::mem::take(&mut *lock(it))));
        for repositories in tally::batches(tallies) {
            outbox.sequence += 1;
            let (boot, sequence) = (metadata.boot(), outbox.sequence);
            outbox.batches.push_back(RecordTraffic {
                node: metadata.identity().node,
                batch: Some(TrafficBatch { boot, sequence }),
                day: today(),
                repositories,
            });
        }
        outbox.send(metadata).await
    }

    /// Writes the counts periodically, and the sizes daily, until Raft stops.
    #[boxed]
    pub async fn run_meter(self) {
        let interval_ms = milliseconds(METER_FLUSH_INTERVAL);
        let interval = Duration::from_millis(bound("ROADSTEAD_USAGE_FLUSH_MS", interval_ms));
        loop {
            tokio::time::sleep(interval).await;
            let result = match self.flush_counts().await {
                Ok(()) => self.record_sizes().await,
                Err(Error::Stopped(_) | Error::Removed(_)) => return,
                Err(error) => Err(error.into()),
            };
            Job::of_node(self.metadata.board(), "usage statistics").record(&result);
        }
    }

    /// Records today's sizes and removes what has expired, if this node leads and that is not done.
    async fn record_sizes(&self) -> Result<(), Source> {
        let (metadata, day) = (&self.metadata, today());
        let recorded = metadata.read_rows(|view| sizes::days(view))?;
        if !metadata.status().is_leader || recorded.is_some_and(|it| it.last == day) {
            return Ok(());
        }
        let resources = metadata.resources()?;
        let changed = self.read_at_length(move |view| {
            sizes::changed(view, resources.projects().map(|it| it.0.name()), day)
        });
        let (mut changed, mut is_last) = (changed.await?.into_iter(), false);
        while !is_last {
            let sizes = changed.by_ref().take(METER_ITEMS_PER_COMMAND).collect();
            let expired = metadata.read_local(|view| traffic::expired(view, day, 1))?;
            is_last = changed.len() == 0 && expired.is_empty();
            let command = RecordSizes {
                day,
                sizes,
                is_last,
            };
            metadata.execute::<()>(Action::RecordSizes(command)).await?;
        }
        Ok(())
    }
}

/// Returns whether a manifest is a platform or an attachment of another image.
fn is_part(view: &dyn View, repository: &str, digest: &str) -> Result<bool, Fault> {
    Ok(view.any(&keys::references(repository, digest))?
        || read::manifest(view, repository, digest)?.is_some_and(|it| !it.subject.is_empty()))
}
