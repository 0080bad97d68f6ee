//! The conditions of scanning: missing, silent and broken scanners, and old databases.

use roadstead_base::conditions;
use roadstead_base::conditions::catalog::{
    JOB_STUCK, SCAN_DATABASE_OLD, SCANNER_BROKEN, SCANNER_MISSING,
};
use roadstead_base::conditions::{CLUSTER, Found, Job};
use roadstead_base::format::{count, duration};
use roadstead_cluster::metadata::limits::SCANNER_SEEN_MS;
use roadstead_cluster::{Metadata, milliseconds, policy, scans, unix_ms};
use roadstead_crash::bound;
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::rpc::scans::{Database, Queue};

use super::limits::{DATABASE_AGE_MAX, FAULT_TIME, SILENCE_MAX};
use super::protocol;

fn silence_ms(database: &Database) -> u64 {
    unix_ms().saturating_sub(database.seen_unix_ms)
}

/// Returns whether a scanner has a worker.
pub(crate) fn is_active(database: &Database) -> bool {
    silence_ms(database) < SCANNER_SEEN_MS
}

/// Returns when a database must have been built for its verdicts to count as current. None does while
/// a scanner has gone back to an older database, because its verdicts are then not renewed.
pub fn oldest_trusted_unix_ms(queue: &Queue) -> u64 {
    let is_behind = |it: &Database| scans::newest_unix_ms(it) > it.built_unix_ms;
    if queue.databases.values().any(is_behind) {
        return u64::MAX;
    }
    age_limit_unix_ms()
}

fn age_limit_unix_ms() -> u64 {
    let age_ms = milliseconds(DATABASE_AGE_MAX);
    unix_ms().saturating_sub(bound("ROADSTEAD_SCAN_DATABASE_AGE_MS", age_ms))
}

fn queue(metadata: &Metadata) -> Queue {
    let queue = metadata.read_rows(|view| scans::status(view));
    queue.ok().flatten().unwrap_or_default()
}

/// Returns what the vulnerability rules of a document do wrong, if no scanner is running.
pub fn warning(metadata: &Metadata, policy: &Policy) -> Option<String> {
    let rules = &policy.vulnerabilities;
    if rules.is_empty() || queue(metadata).databases.values().any(is_active) {
        return None;
    }
    let effect = if blocks_everything(metadata, policy) {
        "no image that it covers can be pulled"
    } else if needs_scans(policy) {
        "new images cannot be pulled"
    } else {
        "new images are not checked"
    };
    Some(format!(
        "a vulnerability rule applies, but no scanner is running, so {effect}"
    ))
}

fn needs_scans(policy: &Policy) -> bool {
    let mut rules = policy.vulnerabilities.iter();
    rules.any(|rule| !rule.audit && !rule.allows_unscanned)
}

/// While no scanner is known, no image has a verdict that counts.
fn blocks_everything(metadata: &Metadata, policy: &Policy) -> bool {
    needs_scans(policy) && queue(metadata).databases.is_empty()
}

/// Adds the conditions that show in the cluster's state. `is_configured` is whether this node
/// admits workers.
pub fn check(metadata: &Metadata, is_configured: bool, found: &mut Found) {
    let queue = queue(metadata);
    if !queue.databases.values().any(is_active) {
        check_rules(metadata, found);
    }
    // The queue's row appears with the first worker. Until then, scanning is not set up.
    let is_set_up = matches!(metadata.read_rows(|view| scans::status(view)), Ok(Some(_)));
    if !is_configured || !is_set_up {
        return;
    }
    let job = Job::of_leader(metadata.board(), "scanning");
    // Every scanner has been retired.
    if queue.databases.is_empty() {
        return job.failed(
            "no worker has been seen; start `roadstead scanner`, or read its log. To do without \
             scans, remove `scanning` from the configuration",
        );
    }
    job.succeeded();
    for (scanner, database) in &queue.databases {
        check_scanner(&queue, scanner, database, found);
    }
}

fn check_rules(metadata: &Metadata, found: &mut Found) {
    let stored = metadata.read_local(|view| policy::current(view));
    let global = stored.ok().and_then(|it| it.policy);
    if let Some(policy) = global
        && let Some(cause) = warning(metadata, &policy)
    {
        found.add(&SCANNER_MISSING, CLUSTER, cause).is_error = blocks_everything(metadata, &policy);
    }
    let Ok(resources) = metadata.resources() else {
        return;
    };
    for (entry, project) in resources.projects() {
        if let Some(cause) = project.policy.as_ref().and_then(|it| warning(metadata, it)) {
            let condition = found.add(&SCANNER_MISSING, CLUSTER, cause);
            entry.name().clone_into(&mut condition.project);
        }
    }
}

fn check_scanner(queue: &Queue, scanner: &str, database: &Database, found: &mut Found) {
    let retire =
        format!("if it is gone for good, run `roadstead vulnerabilities retire {scanner}`");
    let (jobs, silence) = (
        scans::waiting(queue) + scans::running(queue),
        silence_ms(database),
    );
    let tolerated = bound("ROADSTEAD_SCANNER_SILENCE_MS", milliseconds(SILENCE_MAX));
    if jobs > 0 && silence > tolerated {
        let (jobs, time) = (count(jobs, "job"), duration(silence));
        let cause =
            format!("the scan queue has {jobs}, and no {scanner} worker has been seen for {time}");
        let condition = found.add(&JOB_STUCK, CLUSTER, cause);
        condition.key = format!("scanning {scanner}");
        condition.remedy = format!("start `roadstead scanner`, or read its log; {retire}");
    }
    let age_ms = unix_ms().saturating_sub(database.built_unix_ms);
    let built = format!(
        "the database of {scanner} was built {} ago",
        duration(age_ms)
    );
    let cause = if scans::newest_unix_ms(database) > database.built_unix_ms {
        format!("{built}, and the workers that had a newer one are gone")
    } else if database.built_unix_ms < age_limit_unix_ms() {
        built
    } else {
        return;
    };
    let condition = found.add(&SCAN_DATABASE_OLD, CLUSTER, cause);
    scanner.clone_into(&mut condition.key);
    condition.remedy += &format!("; {retire}");
}

/// Raises the condition of a worker that has paused, until it stops repeating its report.
pub fn report_fault(metadata: &Metadata, scanner: &str, reason: &str) {
    let mut found = Found::default();
    let cause = format!(
        "a {scanner} worker has paused: {}",
        protocol::reason(reason)
    );
    scanner.clone_into(&mut found.add(&SCANNER_BROKEN, CLUSTER, cause).key);
    conditions::raise_for(metadata.board(), "scanner", found, FAULT_TIME);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_verdict_is_trusted_while_a_scanner_has_lost_its_newest_database() {
        let now = unix_ms();
        for (lost_unix_ms, is_trusted) in [(0, true), (now + 1, false)] {
            let database = Database {
                built_unix_ms: now,
                lost_unix_ms,
                ..Database::default()
            };
            let queue = Queue {
                databases: [("trivy".to_owned(), database)].into(),
                ..Queue::default()
            };
            assert_eq!(now + 1 >= oldest_trusted_unix_ms(&queue), is_trusted);
        }
    }
}
