//! Webhook notices that repeat while their cause lasts, and when an expiry is such a cause.

use roadstead_cluster::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, Instant};

use roadstead_cluster::{Error, Metadata, milliseconds};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::Notice;

use crate::integrity::ownership;

/// How long before its expiry a credential or an exception is reported, and how long after it.
const EXPIRY_WARNING: Duration = Duration::from_hours(14 * 24);
const EXPIRED_WARNING: Duration = Duration::from_hours(7 * 24);

/// Time between the notices about one cause.
const INTERVAL: Duration = Duration::from_hours(24);

/// Returns the times of expiry that are reported now.
pub fn expiry_window(now_unix_ms: u64) -> Range<u64> {
    let start = now_unix_ms.saturating_sub(milliseconds(EXPIRED_WARNING));
    start..now_unix_ms + milliseconds(EXPIRY_WARNING)
}

/// When this node last sent a notice about each cause.
#[derive(Debug, Default)]
pub struct Reminders(BTreeMap<String, Instant>);

impl Reminders {
    /// Records the notices that are due. `current` has all causes that exist, each with its own key.
    #[boxed]
    pub async fn send(
        &mut self,
        metadata: &Metadata,
        mut current: Vec<(String, Notice)>,
    ) -> Result<(), Error> {
        let keys = BTreeSet::from_iter(current.iter().map(|(key, _)| key));
        self.0
            .retain(|key, sent| sent.elapsed() < INTERVAL && keys.contains(key));
        current.retain(|(key, _)| !self.0.contains_key(key));
        if current.is_empty() || ownership::check(metadata).await.is_err() {
            return Ok(());
        }
        for (key, notice) in BTreeMap::from_iter(current) {
            metadata.propose(Action::RecordNotice(notice)).await?;
            self.0.insert(key, Instant::now());
        }
        Ok(())
    }
}
