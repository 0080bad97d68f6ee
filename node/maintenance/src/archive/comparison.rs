//! Detects metadata that is older than the archive, such as a rolled-back data directory.

use roadstead_cluster::boxed;
use std::fmt;

use prost::Message;
use roadstead_cluster::Metadata;
use roadstead_proto::rpc::raft::Entry;
use roadstead_proto::rpc::raft::entry::Payload;
use roadstead_proto::rpc::state::Settings;
use roadstead_storage::{BlobStore, Marker};

use super::catalog::{Catalog, Chain};
use super::error::timestamp;
use super::layout::Segment;
use super::limits::{COMPARED_SEGMENTS_MAX, DATED_ENTRIES_MAX, SEGMENT_BYTES};
use super::{Error, segment};

/// The end of a log.
#[derive(Debug)]
pub struct Position {
    index: u64,
    /// The time of its last command, if that is known.
    unix_ms: Option<u64>,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entry {}", self.index)?;
        match self.unix_ms {
            Some(unix_ms) => write!(f, " ({})", timestamp(unix_ms)),
            None => Ok(()),
        }
    }
}

/// Fails with [`Error::Ahead`] if the archive has entries that the cluster's log lacks. It writes
/// nothing, and is valid on followers too: the read barrier makes them catch up first.
#[boxed]
pub async fn compare(
    metadata: &Metadata,
    store: &dyn BlobStore,
    marker: Marker,
) -> Result<(), Error> {
    let catalog = Catalog::load(store, marker.cluster_id).await?;
    let Some(chain) = catalog.chain(store).await? else {
        return Ok(());
    };
    let settings = metadata.settings().await?;
    compare_chain(metadata, store, &chain, &settings).await
}

/// As [`compare`]. `settings` must come from a read barrier that began after `chain` was loaded.
pub(super) async fn compare_chain(
    metadata: &Metadata,
    store: &dyn BlobStore,
    chain: &Chain,
    settings: &Settings,
) -> Result<(), Error> {
    // An explicit restore chose this state over that of earlier incarnations.
    let was_restored = chain.base.timeline.incarnation != settings.incarnation;
    // Two copies ran concurrently. Nothing is deleted or replaced until `verify` picks one.
    let head = chain.head.as_ref();
    let is_known_fork = head.is_some_and(|head| settings.outruns > head.divergences);
    if was_restored || is_known_fork {
        return Ok(());
    }
    let applied = metadata.applied_index()?;
    let archived = last_entries(metadata, store, chain).await?;
    // Every start appends to the log, so an outdated log can be the longer one.
    if chain.end() <= applied && !contradicts_log(metadata, &archived).await? {
        return Ok(());
    }
    let first = applied.saturating_sub(DATED_ENTRIES_MAX) + 1;
    let first = first.max(metadata.status().purged_index + 1);
    let local = local_entries(metadata, first, DATED_ENTRIES_MAX).await?;
    Err(Error::Ahead {
        local: Position {
            index: applied,
            unix_ms: local.iter().rev().find_map(time),
        },
        archive: Position {
            index: chain.end(),
            unix_ms: archived.iter().rev().find_map(time),
        },
    })
}

/// The entries of the last intact segment. An unreadable one is skipped only if it cannot hide a
/// contradiction.
async fn last_entries(
    metadata: &Metadata,
    store: &dyn BlobStore,
    chain: &Chain,
) -> Result<Vec<Entry>, Error> {
    for segment in chain.segments.iter().rev().take(COMPARED_SEGMENTS_MAX) {
        match segment::read(store, segment).await {
            Err(Error::Damaged(_)) => {}
            Err(Error::Unreadable(_)) if !may_contradict(metadata, segment).await? => {}
            read => return read,
        }
    }
    Ok(Vec::new())
}

/// Whether the log has entries in the place of a segment that do not match the checksum in its name.
async fn may_contradict(metadata: &Metadata, segment: &Segment) -> Result<bool, Error> {
    let count = segment.last - segment.first + 1;
    let local = metadata
        .applied_entries(segment.first, count, SEGMENT_BYTES)
        .await?;
    let is_covered = !local.is_empty() && segment.last <= metadata.applied_index()?;
    Ok(is_covered && !segment::consists_of(segment, &local))
}

/// Whether the log has another entry in the place of the last archived one. A log that was purged
/// beyond it has long outgrown the archive.
async fn contradicts_log(metadata: &Metadata, archived: &[Entry]) -> Result<bool, Error> {
    // Entries without a command are equal in copies that started equally often.
    let last = archived.iter().rfind(|entry| time(entry).is_some());
    let Some(last) = last.or(archived.last()) else {
        return Ok(false);
    };
    let index = last.log_id.map_or(0, |id| id.index);
    let local = local_entries(metadata, index, 1).await?.pop();
    Ok(local.is_some_and(|local| local.log_id != last.log_id || time(&local) != time(last)))
}

async fn local_entries(metadata: &Metadata, first: u64, count: u64) -> Result<Vec<Entry>, Error> {
    let encoded = metadata.applied_entries(first, count, SEGMENT_BYTES);
    let entries = encoded.await?.into_iter().map(Entry::decode);
    Ok(entries.filter_map(Result::ok).collect())
}

fn time(entry: &Entry) -> Option<u64> {
    match &entry.payload {
        Some(Payload::Command(command)) => Some(command.unix_ms),
        _ => None,
    }
}
