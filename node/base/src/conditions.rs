//! Conditions: the one list of what is wrong, behind `doctor`, `cluster status`, readiness, the web
//! UI and the alerts.
//!
//! Code that detects a problem on its own node calls [`raise`], or reports to a [`Job`] or a
//! [`Dependency`]. What shows
//! only in the members' status is derived by [`evaluate`]. Everything is kept in memory and travels
//! with that status, so it needs neither a quorum nor disk space. A new condition starts in
//! [`catalog`].

pub mod catalog;
pub mod content;
mod dependency;
mod jobs;
pub mod limits;
pub mod members;
mod nodes;
pub mod reminders;
pub mod review;
pub mod service;
pub mod settings;
pub mod slow_links;
#[cfg(test)]
mod tests;
pub mod tolerance;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roadstead_cluster::conditions::Board;
use roadstead_cluster::unix_ms;
use roadstead_proto::rpc::admin::ClusterStatus;
use roadstead_proto::rpc::peer::Condition;
use tokio::time::Instant;

use self::catalog::{Kind, NOT_CHECKED, Severity};
pub use self::dependency::Dependency;
pub use self::jobs::{Job, raise_stuck_jobs};
use self::limits::{CAUSE_BYTES_MAX, LISTED_MAX};

/// Stands for this node in a raised condition, which may precede the node's ID.
pub const THIS_NODE: u64 = u64::MAX;

/// Stands for the whole cluster where a node ID is expected.
pub const CLUSTER: u64 = 0;

/// Why a node is not ready until its monitor has run.
pub const STARTING: &str = "it is starting";

/// A list of conditions that is being built.
#[derive(Debug, Default)]
pub struct Found(pub Vec<Condition>);

impl Found {
    /// Adds a condition with the defaults of its kind. `cause` must not contain secrets.
    pub fn add(&mut self, kind: &Kind, node: u64, cause: impl AsRef<str>) -> &mut Condition {
        let cause = cause.as_ref();
        let index = self.0.len();
        self.0.push(Condition {
            name: kind.name.to_owned(),
            is_error: kind.severity != Severity::Warning,
            is_sickness: kind.severity == Severity::Sickness,
            node,
            since_unix_ms: unix_ms(),
            // Causes quote the responses of other servers.
            cause: cause[..cause.floor_char_boundary(CAUSE_BYTES_MAX)]
                .replace(char::is_control, " "),
            remedy: kind.remedy.to_owned(),
            ..Condition::default()
        });
        &mut self.0[index]
    }

    /// Returns `part`. If it is unavailable, the check must not appear to have passed.
    pub fn require<'a, T>(&mut self, what: &str, part: &'a Result<T, String>) -> Option<&'a T> {
        if let Err(reason) = part {
            self.add(
                &NOT_CHECKED,
                CLUSTER,
                format!("cannot check {what}: {reason}"),
            )
            .key = what.to_owned();
        }
        part.as_ref().ok()
    }

    /// Returns the list without duplicates, errors first. A condition that is also in `earlier`
    /// keeps its start time.
    pub fn finish(self, earlier: &[Condition]) -> Vec<Condition> {
        let starts = BTreeMap::from_iter(earlier.iter().map(|it| (identity(it), it.since_unix_ms)));
        let mut seen = BTreeSet::new();
        let distinct = self.0.iter().filter(|it| seen.insert(identity(it)));
        let mut list = Vec::from_iter(distinct.map(|it| {
            Condition {
                since_unix_ms: it
                    .since_unix_ms
                    .min(*starts.get(&identity(it)).unwrap_or(&u64::MAX)),
                ..it.clone()
            }
        }));
        list.sort_by_key(|it| (!it.project.is_empty(), !it.is_error));
        list
    }
}

fn identity(condition: &Condition) -> (&str, u64, &str, &str) {
    (
        &condition.name,
        condition.node,
        &condition.project,
        &condition.key,
    )
}

/// Returns `error` or `warning`.
pub fn severity(condition: &Condition) -> &'static str {
    if condition.is_error {
        "error"
    } else {
        "warning"
    }
}

/// Replaces the conditions that `source` has raised. An empty list clears them.
pub fn raise(board: &Board, source: &str, found: Found) {
    let mut facts = board.facts();
    let own = facts.raised.entry(source.to_owned()).or_default();
    let mut list = found.finish(own);
    let omitted = list.len().saturating_sub(LISTED_MAX);
    if omitted > 0 {
        // The most severe of the rest stands for them, so a project's overflow stays a project's.
        list.truncate(LISTED_MAX + 1);
        list[LISTED_MAX].cause += &format!(" (and {} more that are not listed)", omitted - 1);
    }
    *own = list;
}

/// Like [`raise`], for conditions that end after `time` unless they are raised again.
pub fn raise_for(board: &Board, source: &str, found: Found, time: Duration) {
    let until = Instant::now() + time;
    board.facts().raised_until.insert(source.to_owned(), until);
    raise(board, source, found);
}

/// Clears the conditions whose time has ended.
pub fn expire(board: &Board) {
    let facts = &mut *board.facts();
    let has_ended = |_: &String, until: &mut Instant| *until <= Instant::now();
    for (source, _) in facts.raised_until.extract_if(.., has_ended) {
        facts.raised.remove(&source);
    }
}

/// Returns all conditions of a cluster: those that its members raised, and those in their status.
pub fn evaluate(cluster: &ClusterStatus) -> Vec<Condition> {
    let mut found = Found::default();
    members::check(cluster, &mut found);
    slow_links::check(cluster, &mut found);
    settings::check(cluster, &mut found);
    content::archive(cluster, &mut found);
    for status in members::statuses(cluster) {
        let member = members::name_of(cluster, status.node);
        nodes::check(status, &member, &mut found);
        for mut raised in status.report.iter().flat_map(|it| it.conditions.clone()) {
            if raised.node == THIS_NODE {
                raised.node = status.node;
                raised.cause = format!("{member}: {}", raised.cause);
            }
            found.0.push(raised);
        }
    }
    found.finish(&[])
}
