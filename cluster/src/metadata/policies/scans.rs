//! Vulnerability scans: a verdict for each image manifest, and the queue of scans to run.
//!
//! Nothing is written until the first worker or request creates the queue. From then on, storing a
//! manifest queues it and removing it drops its row, whichever feature does so.
//!
//! From [`crate::metadata::level::SHARED_SCANS`], a row has one verdict for each scanner
//! (`verdicts`), and the rows of one
//! digest share their verdicts (`sharing`).

pub(in crate::metadata) mod attachments;
pub(in crate::metadata) mod carry;
pub(in crate::metadata) mod commands;
pub(crate) mod findings;
pub(in crate::metadata) mod invariant;
pub(in crate::metadata) mod notice;
pub(in crate::metadata) mod queue;
mod scannable;
mod sharing;
mod verdicts;

use std::collections::BTreeSet;

use roadstead_proto::rpc::scans::{Lease, Queue, Scan, Summary};
use roadstead_proto::rpc::state::InUseImage;

pub use self::attachments::{ANNOTATION, is_own};
pub use self::commands::{Offer, offer};
pub use self::findings::{
    Details, Finding, Id, Match, Query, aliases, count_once, encode, findings, for_each_finding,
};
pub use self::queue::{running, waiting};
use self::scannable::is_index;
pub use self::scannable::{Class, classify, is_layer_type};
pub use self::sharing::inventory;
pub use self::verdicts::{SCANNERS, is_outdated, job_scanner, newest_unix_ms, union, verdicts};
use super::in_use;
use crate::metadata::limits::{SCAN_INDEXES_MAX, SCAN_PLATFORMS_MAX};
use crate::metadata::state::keys::scans as keys;
use crate::metadata::state::reach::Reach;
use crate::metadata::state::view::{Fault, View, ViewExt, decode};
use crate::metadata::state::{keys as all, read};

/// The ID of the finding that an image's operating system is past its end of life.
pub const END_OF_LIFE: &str = "END-OF-LIFE";

/// What is known about the vulnerabilities of a manifest.
#[derive(Debug, Clone, PartialEq)]
#[expect(
    clippy::large_enum_variant,
    reason = "most images are scanned, so a box would only add an allocation"
)]
pub enum State {
    /// The manifest is absent, an index, or an artifact that no container runtime can start.
    NotScannable,
    /// The image has no verdict yet.
    Waiting,
    /// No scan of the image has succeeded, or none can, for this reason.
    Failed(String),
    /// The union of the last verdicts, which stays in effect while a later scan waits or fails.
    Scanned(Summary),
}

impl From<Scan> for State {
    fn from(row: Scan) -> Self {
        match union(&row) {
            Some(summary) if summary.is_not_image => Self::NotScannable,
            Some(summary) => Self::Scanned(summary.into_owned()),
            None if row.error.is_empty() || row.is_postponed => Self::Waiting,
            None => Self::Failed(row.error),
        }
    }
}

/// Returns the state of a manifest.
pub fn state<V: View + ?Sized>(view: &V, repository: &str, digest: &str) -> Result<State, Fault> {
    if let Some(row) = scan(view, repository, digest)? {
        return Ok(row.into());
    }
    Ok(
        match scannable::classify_stored(view, repository, digest)? {
            Class::Image | Class::Ambiguous => State::Waiting,
            Class::Unscannable(reason) => State::Failed(reason.to_owned()),
            Class::Inert => State::NotScannable,
        },
    )
}

/// Returns a number that changes whenever the [`State`] of a stored manifest does.
pub fn revision<V: View + ?Sized>(view: &V) -> Result<u64, Fault> {
    Ok(view.row(&keys::revision())?.unwrap_or_default().value)
}

/// Returns the row of a manifest, if it has ever been queued.
pub fn scan<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Option<Scan>, Fault> {
    view.row(&keys::scan(repository, digest))
}

/// Returns the row of a leased job, or `None` if the lease has ended.
pub fn leased<V: View + ?Sized>(view: &V, lease: &Lease) -> Result<Option<Scan>, Fault> {
    let row = scan(view, &lease.repository, &lease.digest)?;
    Ok(row.filter(|row| lease.id != 0 && row.job.is_some_and(|job| job.lease == lease.id)))
}

/// Returns the state of the queue, or `None` if scanning has never begun.
pub fn status<V: View + ?Sized>(view: &V) -> Result<Option<Queue>, Fault> {
    view.row(&keys::queue())
}

/// Visits the repository, digest and row of every scan, in that order and in constant memory.
pub fn for_each_scan<V: View + ?Sized>(
    view: &V,
    visit: impl FnMut(&str, &str, Scan) -> Result<(), Fault>,
) -> Result<(), Fault> {
    for_each_scan_in(view, &Reach::everything(), visit)
}

/// Like [`for_each_scan`], for a part of the registry.
pub fn for_each_scan_in<V: View + ?Sized>(
    view: &V,
    reach: &Reach,
    mut visit: impl FnMut(&str, &str, Scan) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let scans = keys::scans();
    reach.for_each(view, (scans.table(), scans.bytes()), |key, row| {
        let malformed = || Fault::Corrupt("a scan has a malformed key".to_owned());
        let [_, repository, digest] = all::split(key).ok_or_else(malformed)?;
        visit(repository, digest, decode(scans.table(), row)?)
    })
}

/// Returns the stored manifests below an index that are not indexes, or else the manifest itself.
pub fn platforms<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Vec<String>, Fault> {
    let (mut found, mut visited) = (Vec::new(), BTreeSet::new());
    let mut pending = vec![digest.to_owned()];
    while visited.len() < SCAN_PLATFORMS_MAX
        && let Some(digest) = pending.pop()
    {
        if !visited.insert(digest.clone()) {
            continue;
        }
        match read::manifest(view, repository, &digest)? {
            Some(row) if is_index(&row.media_type) => {
                let contents = view.row(&all::contents(repository, &digest))?;
                pending.extend(contents.unwrap_or_default().digests.into_iter().rev());
            }
            Some(_) => found.push(digest),
            None => {}
        }
    }
    Ok(found)
}

/// Returns a manifest's digest, followed by those of the indexes that contain it at any depth.
pub fn with_indexes<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Vec<String>, Fault> {
    let (mut found, mut next) = (vec![digest.to_owned()], 0);
    while found.len() < SCAN_INDEXES_MAX
        && let Some(digest) = found.get(next)
    {
        let parents = all::references(repository, digest);
        let parents = view.keys(&parents, &[], SCAN_INDEXES_MAX - found.len())?;
        found.extend(parents.iter().map(|key| all::last_part(key)));
        next += 1;
    }
    Ok(found)
}

/// Returns the sources that run a manifest or an index that contains it, with their workloads.
pub fn workloads<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Vec<(String, InUseImage)>, Fault> {
    if !in_use::has_sources(view)? {
        return Ok(Vec::new());
    }
    let mut users = Vec::new();
    for digest in with_indexes(view, repository, digest)? {
        users.extend(in_use::users(view, repository, &digest)?);
    }
    Ok(in_use::by_source(users))
}
