//! `roadstead cluster ok-to-stop`: checks that the cluster keeps its quorum without a node.
//!
//! It needs only the cluster status, so it also works with nodes of earlier releases.

use std::time::Duration;

use clap::Args;
use roadstead_cluster::milliseconds;
use roadstead_proto::rpc::admin::{ClusterStatus, GetClusterStatusRequest, Member};
use roadstead_proto::rpc::peer::NodeStatus;
use serde_json::json;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use crate::base::conditions::members::{has_quorum, link, status_of, statuses};
use crate::cli::limits::{STOP_LAG_MAX, STOP_LINKS_TIMEOUT, STOP_POLL_INTERVAL};
use crate::cli::progress;
use crate::cli::remote::{CliError, Node, Options, Output, print_either, print_json};

pub(super) const HELP: &str = "\
Exit codes: 0 the node can stop; 1 it cannot; 2 invalid usage or no such member; 6 node unreachable.";

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Node ID or address. Defaults to the node that --address names.
    node: Option<String>,
    /// Wait up to this long until the node can stop.
    #[arg(
        long,
        value_name = "DURATION",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "10m",
        value_parser = humantime::parse_duration
    )]
    wait: Option<Duration>,
}

/// Why a node cannot stop.
#[derive(Debug)]
pub(super) struct Objection {
    pub(super) reason: String,
    /// Whether the cluster is too small even when it is healthy, so that waiting cannot help.
    is_permanent: bool,
}

pub(super) async fn run(options: Options, arguments: Arguments) -> Result<(), CliError> {
    if arguments.node.is_none() && options.uses_context()? {
        return Err(CliError::usage(
            "specify the node; a saved context may reach any member",
        ));
    }
    let (started, limit) = (Instant::now(), arguments.wait.unwrap_or_default());
    let spinner = progress::spinner(options.output);
    let result = loop {
        let is_last = started.elapsed() >= limit;
        match poll(&options, arguments.node.as_deref()).await {
            Err((error, is_transient)) if is_last || !is_transient => break Err(error),
            Err(_) => spinner.set_message("waiting for the node to respond"),
            Ok((_, Some(objection))) if !is_last && !objection.is_permanent => {
                spinner.set_message(format!("waiting: {}", objection.reason));
            }
            Ok(verdict) => break Ok(verdict),
        }
        sleep(STOP_POLL_INTERVAL).await;
    };
    spinner.finish_and_clear();
    let (node, objection) = result?;
    let reason = objection.map(|objection| objection.reason);
    let document = json!({ "node": node, "ok_to_stop": reason.is_none(), "reason": reason });
    let Some(reason) = reason else {
        return print_either(options.output, &document, &format!("node {node} can stop"));
    };
    if options.output == Output::Json {
        print_json(&document)?;
    }
    Err(CliError::general(format!(
        "node {node} must not stop: {reason}"
    )))
}

/// Returns the node's ID and any objection, or an error and whether a retry may succeed.
async fn poll(
    options: &Options,
    name: Option<&str>,
) -> Result<(u64, Option<Objection>), (CliError, bool)> {
    let mut node = Node::connect(options).await.map_err(|error| {
        let is_transient = error.is_unreachable();
        (error, is_transient)
    })?;
    let status = fresh_status(&mut node).await.map_err(|status| {
        let error = node.failed(&status);
        let is_transient = error.is_unreachable() || status.code() == Code::Unavailable;
        (error, is_transient)
    })?;
    let name = name.map_or_else(|| status.answered_by.to_string(), str::to_owned);
    let mut members = status.members.iter();
    match members.find(|it| it.address == name || it.node.to_string() == name) {
        Some(member) => Ok((member.node, objection(&status, member.node))),
        None => Err((super::unknown_member(&name), false)),
    }
}

/// Returns the status once the running members have tried new connections to each other. They do so
/// every second. An attempt that started before this call proves nothing, and counts as failed.
pub(super) async fn fresh_status(node: &mut Node) -> Result<ClusterStatus, Status> {
    let started = Instant::now();
    loop {
        let waited = started.elapsed();
        let response = node.client.get_cluster_status(GetClusterStatusRequest {});
        let mut status = response.await?.into_inner();
        let running = Vec::from_iter(statuses(&status).map(|it| it.node));
        let members = status.members.iter_mut();
        let reports =
            members.filter_map(|it| it.status.as_mut().or(it.relayed.as_mut())?.report.as_mut());
        let mut is_fresh = true;
        for link in reports.flat_map(|it| &mut it.links) {
            let may_run = running.contains(&link.node) || link.is_connected;
            if may_run && link.age_ms > milliseconds(waited) {
                is_fresh = false;
                if link.error.is_empty() {
                    link.error = "no attempt has completed in time".to_owned();
                }
            }
        }
        if is_fresh || waited >= STOP_LINKS_TIMEOUT {
            return Ok(status);
        }
        sleep(STOP_POLL_INTERVAL).await;
    }
}

/// Returns why `node` cannot stop, or `None` if a majority of healthy voters remains without it and
/// can connect to each other.
pub(super) fn objection(status: &ClusterStatus, node: u64) -> Option<Objection> {
    let voters: Vec<_> = status.members.iter().filter(|it| it.is_voter).collect();
    let others: Vec<_> = voters.iter().filter(|it| it.node != node).collect();
    let mut problems: Vec<_> = others
        .iter()
        .filter_map(|it| Some(format!("node {} {}", it.node, problem(status, it)?)))
        .collect();
    let (healthy, needed) = (others.len() - problems.len(), voters.len() / 2 + 1);
    let is_voter = others.len() < voters.len();
    let is_permanent = others.len() < needed && voters.len() == status.members.len();
    let remaining = others.iter().filter(|it| problem(status, it).is_none());
    let remaining = Vec::from_iter(remaining.filter_map(|it| status_of(it)));
    let reason = if !has_quorum(status) {
        "the cluster has no quorum".to_owned()
    } else if is_voter && healthy < needed {
        format!(
            "the quorum needs {needed} of {} voters, and {healthy} would remain",
            voters.len()
        )
    } else if is_voter && !are_connected(&remaining, needed) {
        for from in &remaining {
            problems.extend(remaining.iter().filter_map(|to| link_problem(from, to)));
        }
        format!("the quorum needs {needed} voters that reach each other")
    } else {
        return None;
    };
    problems.insert(0, reason);
    Some(Objection {
        reason: problems.join("; "),
        is_permanent: is_permanent && status.has_quorum,
    })
}

fn link_problem(from: &NodeStatus, to: &NodeStatus) -> Option<String> {
    let link = link(from, to.node).filter(|it| !it.error.is_empty())?;
    Some(format!(
        "node {} cannot connect to node {}: {}",
        from.node, to.node, link.error
    ))
}

/// Returns whether `needed` of the `nodes` can all connect to each other, in both directions.
fn are_connected(nodes: &[&NodeStatus], needed: usize) -> bool {
    let [first, rest @ ..] = nodes else {
        return needed == 0;
    };
    let is_linked = |it: &&NodeStatus| {
        link_problem(first, it)
            .or(link_problem(it, first))
            .is_none()
    };
    let linked = Vec::from_iter(rest.iter().copied().filter(is_linked));
    are_connected(&linked, needed.saturating_sub(1)) || are_connected(rest, needed)
}

/// Returns why the quorum cannot count on a voter.
fn problem(cluster: &ClusterStatus, member: &Member) -> Option<&'static str> {
    let Some(status) = status_of(member) else {
        return Some("is unreachable");
    };
    let reachable = statuses(cluster);
    let applied = reachable.clone().map(|it| it.last_applied_index).max();
    let lag = applied.unwrap_or_default() - status.last_applied_index;
    let is_outdated = reachable.map(|it| it.term).max() > Some(status.term);
    if status.is_draining {
        Some("is draining")
    } else if is_outdated || lag > STOP_LAG_MAX {
        Some("has not caught up")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::conditions::tests::{cluster, cut};

    #[test]
    fn the_remaining_majority_must_connect_in_both_directions() {
        for (size, cuts, stoppable) in [
            (3, vec![], vec![1, 2, 3]),
            (3, vec![(2, 1)], vec![1, 2]),
            (5, vec![(1, 2)], vec![1, 2, 3, 4, 5]),
            (5, vec![(1, 2), (4, 3)], vec![1, 2, 3, 4]),
        ] {
            let mut status = cluster(size);
            for (from, to) in &cuts {
                cut(&mut status, *from, *to);
            }
            let allowed = (1..=size).filter(|node| objection(&status, *node).is_none());
            assert_eq!(Vec::from_iter(allowed), stoppable, "{cuts:?}");
        }
    }

    #[test]
    fn a_node_that_is_cut_off_gives_the_same_answer() {
        let mut status = cluster(3);
        cut(&mut status, 2, 1);
        (status.answered_by, status.has_quorum) = (2, false);
        status.members[0].relayed = status.members[0].status.take();
        assert!(objection(&status, 2).is_none());
        let reason = objection(&status, 3).unwrap().reason;
        assert!(
            reason.contains("node 2 cannot connect to node 1"),
            "{reason}"
        );
    }
}
