//! Renders the cluster status as a table or as JSON.

use std::io::{self, IsTerminal};

use roadstead_base::conditions::catalog::{
    FEATURE_LEVEL_LOW, NO_QUORUM, NODE_DRAINING, NODE_NOT_READY, NODE_UNREACHABLE, SETTINGS_DIFFER,
};
use roadstead_base::conditions::members::has_running_majority;
use roadstead_base::conditions::settings::{authentication_name, member_warnings};
use roadstead_base::conditions::severity;
use roadstead_base::conditions::tolerance::failure_tolerance;
use roadstead_proto::rpc::admin::{ClusterStatus, Member};
use roadstead_proto::rpc::peer::{ArchiveStatus, Authentication, Condition, NodeStatus};
use serde_json::{Value, json};

use crate::connection::remote::{CliError, Output, print, print_either, print_event};
use crate::format::{age, size};
use crate::operations::audit::or_dash;
use crate::terminal::table::Table;

/// The escape sequence that clears the terminal and moves the cursor to the top left.
const CLEAR: &str = "\x1b[2J\x1b[H";

pub(super) fn show(status: &ClusterStatus, output: Output) -> Result<(), CliError> {
    print_either(output, &document(status), &render_text(status))
}

/// Prints the status in watch mode. On a terminal, the table replaces the previous one.
pub(super) fn show_again(status: &ClusterStatus, output: Output) -> Result<(), CliError> {
    match output {
        Output::Json => print_event(&document(status)),
        Output::Table if io::stdout().is_terminal() => {
            print(&format!("{CLEAR}{}", render_text(status)))
        }
        Output::Table => print(&format!("{}\n", render_text(status))),
    }
}

pub(crate) fn document(status: &ClusterStatus) -> Value {
    let members: Vec<_> = status.members.iter().map(member).collect();
    json!({
        "name": status.name,
        "cluster_id": status.cluster_id,
        "incarnation": status.incarnation,
        "feature_level": status.feature_level,
        "feature_level_max": status.feature_level_max,
        "has_quorum": status.has_quorum,
        "leader": (status.leader > 0).then_some(status.leader),
        "answered_by": status.answered_by,
        "members": members,
        "warnings": member_warnings(status),
        "conditions": Value::from_iter(status.conditions.iter().map(condition)),
        "differences": status.differences,
        "archive": archive(status).map(|archive| json!({
            "is_synchronous": archive.is_synchronous,
            "index": archive.index,
            "lag_ms": archive.lag_ms,
            "error": (!archive.error.is_empty()).then_some(&archive.error),
        })),
    })
}

pub(crate) fn condition(condition: &Condition) -> Value {
    json!({
        "name": condition.name,
        "severity": severity(condition),
        "node": (condition.node > 0).then_some(condition.node),
        "project": (!condition.project.is_empty()).then_some(&condition.project),
        "since_unix_ms": condition.since_unix_ms,
        "cause": condition.cause,
        "remedy": condition.remedy,
    })
}

fn archive(status: &ClusterStatus) -> Option<&ArchiveStatus> {
    let leader = status
        .members
        .iter()
        .find(|member| member.node == status.leader)?;
    leader.status.as_ref()?.archive.as_ref()
}

fn archive_summary(status: &ClusterStatus) -> String {
    let Some(archive) = archive(status) else {
        return "not being written".to_owned();
    };
    let mode = if archive.is_synchronous {
        "synchronous"
    } else {
        "asynchronous"
    };
    let summary = format!(
        "{mode}, at entry {}, lag {}",
        archive.index,
        age(archive.lag_ms)
    );
    match archive.error.as_str() {
        "" => summary,
        error => format!("{summary}; {error}"),
    }
}

fn member(member: &Member) -> Value {
    let status = member.status.as_ref();
    json!({
        "node": member.node,
        "address": member.address,
        "is_voter": member.is_voter,
        "failure": (!member.failure.is_empty()).then_some(&member.failure),
        "status": status.map(|status| json!({
            "role": status.role,
            "term": status.term,
            "last_log_index": status.last_log_index,
            "last_applied_index": status.last_applied_index,
            "snapshot_index": status.snapshot_index,
            "purged_index": status.purged_index,
            "version": status.version,
            "feature_level_max": status.feature_level_max,
            "disk_free_bytes": status.disk_free_bytes,
            "disk_bytes": status.disk_bytes,
            "uptime_ms": status.uptime_ms,
            "is_draining": status.is_draining,
            "pending_restart": status.pending_restart,
            "authentication": authentication_name(status.authentication()),
            "failed_reloads": status.reloads.iter()
                .filter(|it| !it.error.is_empty())
                .map(|it| json!({ "setting": it.setting, "error": it.error }))
                .collect::<Value>(),
        })),
    })
}

fn render_text(status: &ClusterStatus) -> String {
    let mut facts = Table::of_fields();
    let name = if status.name.is_empty() {
        "single node".to_owned()
    } else {
        status.name.clone()
    };
    facts.field("cluster", format!("{name} ({})", status.cluster_id));
    facts.field("quorum", quorum(status));
    let raise = if status.feature_level < status.feature_level_max {
        format!(
            "; all nodes support {}, see `cluster raise-feature-level`",
            status.feature_level_max
        )
    } else {
        String::new()
    };
    facts.field("feature level", format!("{}{raise}", status.feature_level));
    facts.field("archive", archive_summary(status));
    let shown_elsewhere = [NO_QUORUM, NODE_UNREACHABLE, FEATURE_LEVEL_LOW].map(|it| it.name);
    for it in status
        .conditions
        .iter()
        .filter(|it| !shown_elsewhere.contains(&it.name.as_str()))
    {
        let label = match it.name == SETTINGS_DIFFER.name && !it.key.is_empty() {
            true => "differs",
            false if it.project.is_empty() => severity(it),
            false => "project",
        };
        facts.field(label, it.cause.clone());
    }
    let last = status.members.iter();
    let last = last.filter_map(|member| Some(member.status.as_ref()?.last_log_index));
    let last = last.max().unwrap_or_default();
    let reported = |member: &Member, cell: &dyn Fn(&NodeStatus) -> String| {
        member.status.as_ref().map_or("-".to_owned(), cell)
    };
    let lag = |it: &NodeStatus| last.saturating_sub(it.last_applied_index).to_string();
    let table = Table::of(&status.members)
        .right("NODE", |it| it.node)
        .left("ADDRESS", |it| or_dash(&it.address))
        .left("ROLE", |it| match &it.status {
            Some(status) => status.role.as_str(),
            None if it.is_voter => "voter",
            None => "learner",
        })
        .right("TERM", |it| reported(it, &|it| it.term.to_string()))
        .right("APPLIED", |it| {
            reported(it, &|it| it.last_applied_index.to_string())
        })
        .right("LAG", |it| reported(it, &lag))
        .right("DISK FREE", |it| {
            reported(it, &|it| size(it.disk_free_bytes))
        })
        .left("VERSION", |it| reported(it, &|it| it.version.clone()))
        .left("UP", |it| reported(it, &|it| age(it.uptime_ms)))
        .left("STATE", |it| state(it, &status.conditions));
    format!("{facts}\n{table}")
}

/// Returns the number of reachable voters and the total number of voters.
fn voters(status: &ClusterStatus) -> (usize, usize) {
    let voters = status.members.iter().filter(|member| member.is_voter);
    let reachable = voters.clone().filter(|member| member.status.is_some());
    (reachable.count(), voters.count())
}

/// Fails if a majority is unreachable. An election among reachable voters is worth waiting for.
pub(super) fn require_quorum(status: &ClusterStatus) -> Result<(), CliError> {
    let (reachable, count) = voters(status);
    if status.has_quorum || has_running_majority(status) {
        return Ok(());
    }
    Err(CliError::general(format!(
        "no quorum: {reachable} of {count} voters reachable. Start the missing nodes. If they are \
         lost permanently, stop this node, run `roadstead cluster backup FILE --config CONFIG`, \
         then `roadstead cluster restore FILE --config CONFIG` with a new `cluster.datadir`"
    )))
}

fn quorum(status: &ClusterStatus) -> String {
    let (reachable_voters, count) = voters(status);
    let needed = count / 2 + 1;
    if status.has_quorum {
        let spare = failure_tolerance(status);
        format!("yes: {reachable_voters} of {count} voters reachable, failure tolerance {spare}")
    } else {
        format!(
            "no: {reachable_voters} of {count} voters reachable, {needed} required; showing the local \
             state of node {}",
            status.answered_by
        )
    }
}

fn state(member: &Member, conditions: &[Condition]) -> String {
    let Some(status) = &member.status else {
        return format!("unreachable: {}", member.failure);
    };
    let own = conditions.iter().filter(|it| it.node == member.node);
    let worst = own
        .filter(|it| it.is_error || [NODE_NOT_READY.name, NODE_DRAINING.name].contains(&&*it.name))
        .min_by_key(|it| !it.is_sickness);
    let problem = match worst {
        Some(it) if it.is_sickness => Some(format!("sick: {}", it.name)),
        Some(it) => Some(it.name.clone()),
        None => status
            .report
            .as_ref()
            .filter(|it| it.is_deferring)
            .map(|_| "recovering".to_owned()),
    };
    let state = match (status.is_draining, member.is_voter) {
        (true, _) => "draining",
        _ if status.authentication() == Authentication::Missing => "not serving",
        (false, true) if problem.is_some() => problem.as_deref().unwrap_or_default(),
        _ if status.reloads.iter().any(|it| !it.error.is_empty()) => "reload failed",
        (false, false) => "catching up",
        (false, true) => "ok",
    };
    state.to_owned()
}

#[cfg(test)]
mod tests {
    use expect_test::expect_file;
    use roadstead_proto::rpc::peer::NodeStatus;

    use super::*;

    fn node(node: u64, role: &str, applied: u64) -> Member {
        Member {
            node,
            address: format!("n{node}:7400"),
            is_voter: role != "learner",
            status: Some(NodeStatus {
                node,
                version: "0.1.0".to_owned(),
                feature_level_max: 2,
                role: role.to_owned(),
                term: 3,
                last_log_index: applied,
                last_applied_index: applied,
                disk_free_bytes: 5 << 30,
                disk_bytes: 10 << 30,
                uptime_ms: 3_600_000,
                report: Some(Box::default()),
                ..NodeStatus::default()
            }),
            ..Member::default()
        }
    }

    #[test]
    fn shows_each_members_status_or_why_it_is_unreachable() {
        let mut unreachable = node(3, "follower", 0);
        unreachable.status = None;
        unreachable.failure = "gone".to_owned();
        let mut status = ClusterStatus {
            name: "prod".to_owned(),
            cluster_id: "0f".to_owned(),
            feature_level: 1,
            feature_level_max: 2,
            has_quorum: true,
            leader: 1,
            members: vec![
                node(1, "leader", 1_200),
                node(2, "follower", 1_190),
                unreachable,
                node(4, "learner", 200),
            ],
            answered_by: 1,
            ..ClusterStatus::default()
        };
        expect_file!["status.txt"].assert_eq(&render_text(&status));
        status.has_quorum = false;
        status.members.remove(0);
        assert!(render_text(&status).contains("no: 1 of 2 voters reachable, 2 required"));
    }
}
