//! Lists the times that the archive can restore, without replaying it.

use roadstead_cluster::boxed;
use std::ops::RangeInclusive;

use roadstead_cluster::Metadata;
use roadstead_proto::rpc::raft::entry::Payload;
use roadstead_proto::rpc::state::Settings;
use roadstead_storage::BlobStore;
use uuid::Uuid;

use super::catalog::{Catalog, Chain};
use super::retained::horizon;
use super::{Error, base_times, segment};

/// A state of the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub incarnation: u64,
    pub index: u64,
    /// The value of `--at` that restores it.
    pub unix_ms: u64,
}

/// An unbroken stretch of the log, every entry of which is a restore point.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    pub first: Position,
    pub last: Position,
}

/// Returns the times of the restore points that have not expired, newest first.
#[boxed]
pub async fn restorable_times(
    metadata: &Metadata,
    settings: &Settings,
    store: &dyn BlobStore,
) -> Result<Vec<RangeInclusive<u64>>, Error> {
    let cluster = Uuid::try_parse(&settings.cluster_id).unwrap_or_default();
    let spans = Catalog::load(store, cluster).await?.spans(store).await?;
    let horizon = horizon(metadata, settings).await;
    let horizon_ms = horizon.map_or(0, |horizon| horizon.unix_ms);
    let mut times = Vec::new();
    for Span { first, last } in spans.into_iter().rev() {
        // The latest state does not expire.
        if times.is_empty() || last.unix_ms >= horizon_ms {
            times.push(first.unix_ms.max(horizon_ms).min(last.unix_ms)..=last.unix_ms);
        }
    }
    Ok(times)
}

impl Catalog {
    /// The restore points, oldest first. Detects missing segments, but not corrupt ones.
    #[boxed]
    pub async fn spans(&self, store: &dyn BlobStore) -> Result<Vec<Span>, Error> {
        let mut spans: Vec<Span> = Vec::new();
        let mut reached = None;
        for base in base_times::corrected(store, &self.bases, None).await? {
            if let Some(span) = spans.last_mut()
                && Some((base.timeline, base.index)) <= reached
            {
                span.last.unix_ms = span.last.unix_ms.max(base.unix_ms);
                continue;
            }
            let chain = Chain::load(store, base.clone()).await?;
            let first = Position {
                incarnation: base.timeline.incarnation,
                index: base.index,
                unix_ms: base.unix_ms,
            };
            let index = chain.contiguous_end();
            let unix_ms = last_time(store, &chain, index).await?.max(base.unix_ms);
            let last = Position {
                index,
                unix_ms,
                ..first
            };
            spans.push(Span { first, last });
            reached = Some((base.timeline, index));
        }
        Ok(spans)
    }
}

/// The time of the last command up to entry `end`, or 0.
async fn last_time(store: &dyn BlobStore, chain: &Chain, end: u64) -> Result<u64, Error> {
    let mut segments = chain.segments.clone();
    segments.retain(|segment| segment.last <= end);
    segments.sort_by_key(|segment| segment.last);
    while let Some(last) = segments.pop() {
        let entries = match segment::read(store, &last).await {
            Err(Error::Damaged(_) | Error::Unreadable(_)) => continue,
            entries => entries?,
        };
        let times = entries.iter().filter_map(|entry| match &entry.payload {
            Some(Payload::Command(command)) => Some(command.unix_ms),
            _ => None,
        });
        if let Some(time) = times.max() {
            return Ok(time);
        }
    }
    Ok(0)
}
