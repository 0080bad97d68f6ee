//! The conditions of the stored content, and of the work that has a status of its own.
//!
//! Nodes evaluate them periodically. `roadstead doctor` applies the same rules to a fresh status.

use roadstead_cluster::milliseconds;
use roadstead_cluster::resources::project_of;
use roadstead_proto::rpc::admin::{ClusterStatus, CollectionStatus, DamagedBlob, ScrubStatus};
use roadstead_proto::rpc::events::Endpoint;
use roadstead_proto::rpc::peer::{Condition, NodeStatus};
use roadstead_proto::rpc::replication::RuleStatus;
use roadstead_proto::rpc::resources::Kind;

use super::catalog::{
    ARCHIVE_DISABLED, ARCHIVE_FAILING, ARCHIVE_LAG, BLOB_DAMAGED, GC_STALLED, REPLICATION_FAILING,
    SCRUB_DISABLED, SCRUB_OVERDUE, VERIFICATION_REQUIRED, WEBHOOK_FAILING,
};
use super::limits::{ARCHIVE_LAG_MAX, DELIVERY_LAG_MAX, MAINTENANCE_LAG_MAX};
use super::members::{name_of, statuses};
use super::{CLUSTER, Found, STARTING};
use crate::format::{count, duration};

/// The key of the condition that the archive could not be checked.
pub const ARCHIVE: &str = "the archive";

/// Why the background work of a rehearsal is suspended.
pub(crate) const REHEARSAL_REASON: &str = "this registry was restored with `--rehearsal`, which \
    turns off replication, webhooks, retention, cache eviction and garbage collection permanently";

pub fn suspension(reason: &str, found: &mut Found) {
    if !reason.is_empty() {
        let cause = format!("background work is suspended: {reason}");
        let condition = found.add(&VERIFICATION_REQUIRED, CLUSTER, cause);
        if reason == REHEARSAL_REASON {
            condition.is_error = false;
            condition.remedy = "none for a rehearsal; for production, restore the original backup \
                without `--rehearsal`"
                .to_owned();
        }
    }
}

/// `listed` are the first of `total` damaged blobs.
pub fn damage(listed: &[DamagedBlob], total: u64, found: &mut Found) {
    for blob in listed {
        let digest = &blob.digest;
        let is_trash = blob.images.is_empty() && !blob.trash.is_empty();
        let cause = if is_trash {
            let names = blob.trash.join(", ");
            format!("{digest} is damaged, so images in the trash of {names} cannot be restored")
        } else {
            format!("{digest} is damaged; it breaks {}", blob.images.join(", "))
        };
        let condition = found.add(&BLOB_DAMAGED, CLUSTER, cause);
        (condition.key, condition.is_error) = (digest.clone(), !is_trash);
        if is_trash {
            condition.remedy = "push those images again if you need them, or destroy them with \
                                `roadstead trash purge`"
                .to_owned();
        }
    }
    if total > listed.len() as u64 {
        let cause = format!("{total} blobs are damaged, and only the first are listed");
        let condition = found.add(&BLOB_DAMAGED, CLUSTER, cause);
        condition.is_error = false;
        condition.remedy = "run `roadstead verify` to list them all".to_owned();
    }
}

pub fn scrub(scrub: ScrubStatus, found: &mut Found) {
    if scrub.period_ms == 0 {
        let cause = "the scrub is disabled, so damage is found only by pulls";
        found.add(&SCRUB_DISABLED, CLUSTER, cause);
    } else if scrub.overdue_ms > milliseconds(MAINTENANCE_LAG_MAX) {
        let (percent, late) = (scrub.progress * 100.0, duration(scrub.overdue_ms));
        let cause = format!("the scrub pass is {percent:.0}% complete and {late} overdue");
        found.add(&SCRUB_OVERDUE, CLUSTER, cause);
    }
}

pub(super) fn archive(cluster: &ClusterStatus, found: &mut Found) {
    let leaders = statuses(cluster).filter(|it| it.role == "leader");
    let Some(leader) = leaders.max_by_key(|it| it.term) else {
        // With a quorum, the statuses are from just before and just after a change of leader.
        if !cluster.has_quorum {
            found.require::<()>(ARCHIVE, &Err("no leader responded".to_owned()));
        }
        return;
    };
    let is_read_only =
        |status: &NodeStatus| status.report.as_ref().is_some_and(|it| it.is_read_only);
    let is_starting = |status: &NodeStatus| {
        let health = status.health.as_ref();
        health.is_some_and(|it| it.not_ready_reason == STARTING)
    };
    let (kind, cause) = match &leader.archive {
        None if is_starting(leader) => return,
        None if is_read_only(leader) => {
            let is_writable =
                |it: &&NodeStatus| !is_read_only(it) && !is_starting(it) && !it.is_draining;
            if let Some(writable) = statuses(cluster).find(is_writable) {
                let cause = format!(
                    "the leader is read-only, so pushes to {} are not archived",
                    name_of(cluster, writable.node)
                );
                found.add(&ARCHIVE_DISABLED, CLUSTER, cause).remedy = format!(
                    "make every node read-only, or run `roadstead cluster transfer {}`",
                    writable.node
                );
            }
            return;
        }
        None => (
            ARCHIVE_DISABLED,
            "the metadata is not archived, so the store alone cannot restore the registry"
                .to_owned(),
        ),
        Some(archive) if !archive.error.is_empty() => (
            ARCHIVE_FAILING,
            format!("the archive cannot be written: {}", archive.error),
        ),
        Some(archive) if archive.lag_ms > milliseconds(ARCHIVE_LAG_MAX) => (
            ARCHIVE_LAG,
            format!("the archive is {} behind", duration(archive.lag_ms)),
        ),
        Some(_) => return,
    };
    found.add(&kind, CLUSTER, cause);
}

/// The status of the leader's queues. An error is the reason why a part is unavailable.
pub struct Backlogs {
    pub collection: Result<CollectionStatus, String>,
    pub endpoints: Result<Vec<Endpoint>, String>,
    pub rules: Result<Vec<RuleStatus>, String>,
}

impl Backlogs {
    pub fn unavailable(reason: &str) -> Self {
        Self {
            collection: Err(reason.to_owned()),
            endpoints: Err(reason.to_owned()),
            rules: Err(reason.to_owned()),
        }
    }

    pub fn check(&self, found: &mut Found) {
        if let Some(status) = found.require("garbage collection", &self.collection) {
            collection(status.leader.as_deref().unwrap_or(status), found);
        }
        for endpoint in found
            .require("webhooks", &self.endpoints)
            .into_iter()
            .flatten()
        {
            webhook(endpoint, found);
        }
        for rule in found
            .require("replication", &self.rules)
            .into_iter()
            .flatten()
        {
            replication(rule, found);
        }
    }
}

fn webhook(endpoint: &Endpoint, found: &mut Found) {
    let is_late = endpoint.oldest_age_ms > milliseconds(DELIVERY_LAG_MAX);
    if is_late || !endpoint.last_error.is_empty() {
        let cause = format!(
            "webhook `{}` is {} and {} behind{}",
            endpoint.name,
            count(endpoint.backlog, "event"),
            duration(endpoint.oldest_age_ms),
            suffix(&endpoint.last_error)
        );
        let condition = found.add(&WEBHOOK_FAILING, CLUSTER, cause);
        condition.key.clone_from(&endpoint.name);
        if !endpoint.is_configured {
            condition.remedy = format!(
                "it is disabled, or missing from this node's configuration; enable or delete it, or \
                 have an operator discard its events with `roadstead webhook skip {} --all`",
                endpoint.name
            );
        }
        condition.project = project_of(Kind::Webhook, &endpoint.name)
            .unwrap_or_default()
            .to_owned();
    }
}

/// Returns the rule if a condition is about what it selects or copies, which only the leader can tell. The key
/// of such a condition has a second word.
pub fn covered_rule(condition: &Condition) -> Option<&str> {
    let (rule, _) = condition.key.split_once(' ')?;
    (condition.name == REPLICATION_FAILING.name).then_some(rule)
}

fn replication(rule: &RuleStatus, found: &mut Found) {
    let (state, remedy) = if !rule.is_configured {
        (
            "is not in this node's configuration".to_owned(),
            "configure it on every node, or run `roadstead replication forget`",
        )
    } else if rule.awaits_resume {
        (
            "is suspended after a restore".to_owned(),
            "review its changes with `roadstead replication resume`",
        )
    } else if rule.lag_ms > milliseconds(DELIVERY_LAG_MAX) || !rule.last_error.is_empty() {
        (
            format!(
                "is {} behind{}",
                duration(rule.lag_ms),
                suffix(&rule.last_error)
            ),
            REPLICATION_FAILING.remedy,
        )
    } else {
        return;
    };
    let cause = format!("replication rule `{}` {state}", rule.name);
    let condition = found.add(&REPLICATION_FAILING, CLUSTER, cause);
    (condition.key, condition.remedy) = (rule.name.clone(), remedy.replace("NAME", &rule.name));
}

fn collection(status: &CollectionStatus, found: &mut Found) {
    // `suspension` reports it.
    if status.alarm == REHEARSAL_REASON {
        return;
    }
    let overdue = status
        .backlog
        .as_ref()
        .and_then(|it| it.oldest_link_overdue_ms);
    let (state, remedy) = if status.is_paused {
        ("is paused".to_owned(), "run `roadstead gc resume`")
    } else if !status.alarm.is_empty() {
        (
            format!("is suspended: {}", status.alarm),
            "resolve the cause (docs/guides/garbage-collection.md)",
        )
    } else if let Some(overdue) = overdue
        && overdue > milliseconds(MAINTENANCE_LAG_MAX)
        && !status.is_read_only
    {
        (
            format!("is {} behind", duration(overdue)),
            "raise `gc.rate` or `gc.dutycycle`, and check the log for failed deletes",
        )
    } else {
        return;
    };
    found
        .add(&GC_STALLED, CLUSTER, format!("garbage collection {state}"))
        .remedy = remedy.to_owned();
}

fn suffix(error: &str) -> String {
    match error {
        "" => String::new(),
        error => format!(": {error}"),
    }
}
