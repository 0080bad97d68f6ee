//! The condition of a quota whose allowance for pending blobs or manifests is full.

use roadstead_base::conditions::catalog::ALLOWANCE_FULL;
use roadstead_base::conditions::{CLUSTER, Found};
use roadstead_base::format::size;
use roadstead_cluster::usage::{self, Usage};
use roadstead_cluster::{Error, Metadata};

use crate::limits::QUOTA_WARNING_PERCENT;

pub(crate) fn is_nearly_full(used: u64, limit: u64) -> bool {
    used.saturating_mul(100) >= limit.saturating_mul(QUOTA_WARNING_PERCENT)
}

/// Adds the conditions of all quotas. Each belongs to a project, or else to its prefix, so that it
/// fails no cluster-wide check.
pub fn check_all(metadata: &Metadata, found: &mut Found) -> Result<(), Error> {
    let snapshot = metadata.resources()?;
    for (prefix, row) in metadata.read_local(|view| usage::quotas(view))? {
        let nearest = snapshot.projects_of(&prefix).next();
        let project = nearest.map_or(prefix.as_str(), |(entry, _)| entry.name());
        check(&prefix, project, row.into(), found);
    }
    Ok(())
}

/// Returns whether [`check`] would add a condition.
pub(crate) fn has_full_allowance(usage: Usage) -> bool {
    let mut found = Found::default();
    check("", "", usage, &mut found);
    !found.0.is_empty()
}

/// Adds a condition if an allowance refuses images that would fit into the quota.
pub(crate) fn check(prefix: &str, project: &str, usage: Usage, found: &mut Found) {
    let (what, used, limit, remedy) = if usage.limit.is_none() {
        return;
    } else if usage.free_for_pending() < usage.free() {
        let remedy = "wait until they expire, or ask an administrator to run `roadstead gc run --older-than 1h`";
        (
            "the blobs of unfinished or refused pushes",
            usage.pending,
            usage.pending_limit(),
            remedy,
        )
    } else if is_nearly_full(usage.manifests, usage.manifest_limit()) {
        let remedy = "delete images and attachments, or ask an administrator to raise the quota";
        ("manifests", usage.manifests, usage.manifest_limit(), remedy)
    } else {
        return;
    };
    let cause = format!(
        "in {prefix}, {what} use {} of their allowance of {}, so pushes can fail below the quota",
        size(used),
        size(limit)
    );
    let condition = found.add(&ALLOWANCE_FULL, CLUSTER, cause);
    condition.key = prefix.to_owned();
    condition.project = project.to_owned();
    condition.remedy = remedy.to_owned();
}
