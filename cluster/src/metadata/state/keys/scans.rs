//! Keys of scans and their queue, which share the table of counters.

use roadstead_proto::rpc::scans::{KeptSlot, KeptVerdicts, Queue, Scan};
use roadstead_proto::rpc::state::{Counter, Presence};

use super::{Key, Prefix, Table, join, join_prefix, split};

const TABLE: Table = Table::Counters;

fn time(at_ms: u64) -> String {
    format!("{at_ms:016x}")
}

/// Returns the key of the queue's state.
pub(crate) fn queue() -> Key<Queue> {
    Key::new(TABLE, join(["scan_queue"]))
}

/// Returns the key of the number of changes to verdicts.
pub(crate) fn revision() -> Key<Counter> {
    super::counter("scan_revision")
}

/// Returns the key of a manifest's scan.
pub(crate) fn scan(repository: &str, digest: &str) -> Key<Scan> {
    Key::new(TABLE, join(["scan", repository, digest]))
}

/// Returns the prefix of all scans, which are ordered by repository and digest.
pub(crate) fn scans() -> Prefix<Scan> {
    Prefix::new(TABLE, join_prefix(["scan"]))
}

/// Returns the key of the verdicts on a digest that no repository contains.
pub(crate) fn kept(digest: &str) -> Key<KeptVerdicts> {
    Key::new(TABLE, join(["scan_kept", digest]))
}

/// Returns the key of a position in the ring of kept verdicts.
pub(crate) fn kept_slot(slot: u64) -> Key<KeptSlot> {
    Key::new(TABLE, join(["scan_kept_slot", &format!("{slot:08x}")]))
}

/// Returns the key of the number of verdicts that have ever been kept.
pub(crate) fn kept_total() -> Key<Counter> {
    super::counter("scan_kept_total")
}

/// Returns the key of a job. The jobs of a lane are ordered by the time at which they are due.
pub(crate) fn job(lane: usize, due_ms: u64, repository: &str, digest: &str) -> Key<Presence> {
    let (lane, due) = (lane.to_string(), time(due_ms));
    Key::new(TABLE, join(["scan_job", &lane, &due, repository, digest]))
}

/// Returns the prefix of a lane's jobs.
pub(crate) fn jobs(lane: usize) -> Prefix<Presence> {
    Prefix::new(TABLE, join_prefix(["scan_job", &lane.to_string()]))
}

/// Returns the position in a lane at which the jobs of a time begin.
pub(crate) fn jobs_since(lane: usize, due_ms: u64) -> Vec<u8> {
    jobs(lane).at(&time(due_ms))
}

/// Returns the due time, repository and digest in the key of a job.
pub(crate) fn job_parts(key: &[u8]) -> Option<(u64, &str, &str)> {
    let [_, _, due, repository, digest] = split(key)?;
    Some((u64::from_str_radix(due, 16).ok()?, repository, digest))
}
