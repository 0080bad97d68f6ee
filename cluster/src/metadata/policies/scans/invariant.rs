//! Checks that scans, jobs and counters agree with each other and with the manifests.

use roadstead_proto::rpc::scans::Queue;

use super::{for_each_scan, queue, status};
use crate::metadata::state::keys as all;
use crate::metadata::state::keys::scans as keys;
use crate::metadata::state::view::ViewExt;
use crate::metadata::{Fault, View};

pub(in crate::metadata) fn check<V: View + ?Sized>(
    view: &V,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    let (stored, mut counted) = (status(view)?.unwrap_or_else(queue::new), queue::new());
    counted.lanes.resize(stored.lanes.len(), Default::default());
    for_each_scan(view, |repository, digest, row| {
        queue::count(&mut counted, &row, 1);
        if !view.has(&all::manifest(repository, digest))? {
            violations.push(format!("the scan of {repository}@{digest} has no manifest"));
        }
        let is_reachable = match row.job {
            Some(job) => {
                let lane = queue::lane(&job);
                view.has(&keys::job(lane, job.due_ms, repository, digest))?
                    && stored.lanes[lane].head_ms <= job.due_ms
            }
            None => row.summary.is_some() || row.is_unscannable,
        };
        if !is_reachable {
            violations.push(format!("the scan of {repository}@{digest} is not queued"));
        }
        Ok(())
    })?;
    let mut entries = Vec::new();
    for lane in 0..stored.lanes.len() {
        entries.push(view.keys(&keys::jobs(lane), &[], usize::MAX)?.len() as u64);
    }
    let jobs = |queue: &Queue| Vec::from_iter(queue.lanes.iter().map(|lane| lane.jobs));
    if jobs(&stored) != entries
        || jobs(&counted) != entries
        || (stored.scanned, stored.failed) != (counted.scanned, counted.failed)
    {
        violations.push("the scan queue miscounts its rows".to_owned());
    }
    Ok(())
}
