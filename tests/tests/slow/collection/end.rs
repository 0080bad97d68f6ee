//! The final check: the store contains exactly the blobs that the remaining manifests reference.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use roadstead_proto::Digest;
use roadstead_tests::{Registry, wait};

use super::measured::{WAITING, collected, waiting};
use super::worker::{StepError, Worker};

/// Longer than the lifetime of an abandoned upload plus a full GC cycle.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(90);

/// Statistics from the final check.
#[derive(Debug)]
pub(super) struct Summary {
    pub(super) objects: usize,
    pub(super) manifests: usize,
    /// Objects that the last process deleted when they became due.
    pub(super) deleted: f64,
    /// Orphans that the last process's sweeps deleted.
    pub(super) orphans: f64,
    pub(super) took: Duration,
}

/// Waits until GC has nothing left to do, then checks every object.
pub(super) fn check(registry: &Registry, workers: &mut [Worker<'_>]) -> Result<Summary, String> {
    let began = Instant::now();
    let settled = wait::poll(SETTLE_TIMEOUT, || match settle(workers) {
        Ok(true) => Some(Ok(())),
        Ok(false) => None,
        Err(message) => Some(Err(message)),
    });
    settled.unwrap_or_else(|| Err("manifests that nothing holds are still there".to_owned()))?;
    let expected = expected(workers);
    // A signed index that a tagged platform keeps is untagged, so it stays in the queue.
    let records = workers.iter().flat_map(|worker| &worker.records);
    let kept: usize = records.map(|record| record.signed.len()).sum();
    let allowed = |kind| {
        if kind == "manifests" {
            kept as f64
        } else {
            0.0
        }
    };
    // Poll the cheap object count until it matches, and only then read each object.
    let is_quiet = wait::poll(SETTLE_TIMEOUT, || {
        let objects = registry.objects();
        let is_right = objects.finished == expected.len() && objects.partial == 0;
        let has_none = || {
            WAITING
                .iter()
                .all(|kind| waiting(registry, kind).is_some_and(|count| count <= allowed(*kind)))
        };
        (is_right && has_none()).then_some(())
    });
    compare(registry, &expected, workers)?;
    if is_quiet.is_none() {
        let left = WAITING.map(|kind| (kind, waiting(registry, kind)));
        let objects = registry.objects();
        return Err(format!(
            "collection has not come to its end: {left:?}, {objects:?}"
        ));
    }
    let [deleted, orphans] = ["objects", "orphans"].map(|kind| collected(registry, kind));
    // The sweep is for crash leftovers. Too many orphans mean that normal deletion is leaking
    // objects.
    if orphans * 50.0 > deleted + 100.0 {
        return Err(format!(
            "{orphans} orphans, and {deleted} objects deleted in time"
        ));
    }
    let mut manifests = 0;
    for worker in workers.iter_mut() {
        manifests += worker.pull_all().map_err(describe)?;
    }
    Ok(Summary {
        objects: expected.len(),
        manifests,
        deleted,
        orphans,
        took: began.elapsed(),
    })
}

fn describe(error: StepError) -> String {
    match error {
        StepError::NoResponse(reason) => format!("no answer in the end: {reason}"),
        StepError::Violation(message) => message,
    }
}

/// Returns whether every manifest is either permanently retained or gone.
fn settle(workers: &mut [Worker<'_>]) -> Result<bool, String> {
    let mut is_settled = true;
    for worker in workers {
        is_settled &= worker.settle_manifests().map_err(describe)?;
    }
    Ok(is_settled)
}

/// Returns the blobs that the remaining manifests reference.
fn expected(workers: &[Worker<'_>]) -> BTreeSet<Digest> {
    let records = workers.iter().flat_map(|worker| &worker.records);
    let manifests = records.flat_map(|record| record.present(Instant::now()));
    manifests
        .flat_map(|manifest| manifest.blobs.clone())
        .collect()
}

/// Hashes every object, and checks that there is exactly one per expected digest and no others.
fn compare(
    registry: &Registry,
    expected: &BTreeSet<Digest>,
    workers: &[Worker<'_>],
) -> Result<(), String> {
    let mut found: BTreeMap<Digest, Vec<String>> = BTreeMap::new();
    for (location, digest) in registry.digests() {
        found.entry(digest).or_default().push(location);
    }
    let mut problems = Vec::new();
    let mut digests = Vec::new();
    for digest in expected.iter().filter(|digest| !found.contains_key(digest)) {
        problems.push(format!("{digest} is needed, and not in the store"));
        digests.push(digest.clone());
    }
    for (digest, paths) in &found {
        if !expected.contains(digest) {
            problems.push(format!("nothing needs {digest}, which is left: {paths:?}"));
            digests.push(digest.clone());
        } else if paths.len() > 1 {
            problems.push(format!("{digest} is there more than once: {paths:?}"));
            digests.push(digest.clone());
        }
    }
    if problems.is_empty() {
        return Ok(());
    }
    let history = workers
        .first()
        .map(|worker| worker.common.history.of(&digests));
    let history = history.unwrap_or_default();
    Err(format!("{}\n{history}", problems.join("\n")))
}
