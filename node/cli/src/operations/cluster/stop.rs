//! `roadstead cluster ok-to-stop`: checks that the cluster loses nothing without a node.

use std::time::Duration;

use clap::Args;
use roadstead_base::conditions::Found;
use roadstead_base::conditions::catalog::LOG_STALLED;
use roadstead_base::conditions::members::{has_quorum, name_of, statuses};
use roadstead_base::conditions::tolerance::{Objection, log_problem, objection};
use roadstead_cluster::milliseconds;
use roadstead_proto::rpc::admin::{ClusterStatus, GetClusterStatusRequest};
use roadstead_proto::rpc::peer::{Condition, NodeStatus};
use serde_json::json;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use crate::connection::remote::{CliError, Node, Options, Output, print_either, print_json};
use crate::limits::{STOP_LINKS_TIMEOUT, STOP_POLL_INTERVAL, STOP_ROUND_TRIPS};
use crate::terminal::progress;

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
            Ok(Verdict {
                objection: Some(objection),
                ..
            }) if !is_last && !objection.is_permanent => {
                spinner.set_message(format!("waiting: {}", objection.reason));
            }
            Ok(verdict) => break Ok(verdict),
        }
        sleep(STOP_POLL_INTERVAL).await;
    };
    spinner.finish_and_clear();
    let Verdict {
        node,
        name,
        objection,
    } = result?;
    let reason = objection.map(|objection| objection.reason);
    let document = json!({ "node": node, "ok_to_stop": reason.is_none(), "reason": reason });
    let Some(reason) = reason else {
        return print_either(options.output, &document, &format!("{name} can stop"));
    };
    if options.output == Output::Json {
        print_json(&document)?;
    }
    Err(CliError::general(format!("{name} must not stop: {reason}")))
}

struct Verdict {
    node: u64,
    name: String,
    objection: Option<Objection>,
}

/// Returns the verdict, or an error and whether a retry may succeed.
async fn poll(options: &Options, name: Option<&str>) -> Result<Verdict, (CliError, bool)> {
    let mut node = options.connect().await.map_err(|error| {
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
        Some(member) => Ok(Verdict {
            node: member.node,
            name: name_of(&status, member.node),
            objection: objection(&status, member.node),
        }),
        None => Err((super::unknown_member(&name), false)),
    }
}

/// Returns the status once the running members have caught up, tested their disks and tried new
/// connections to each other. They do so every second. An attempt that started before this call
/// proves nothing, and such a connection counts as failed.
pub(super) async fn fresh_status(node: &mut Node) -> Result<ClusterStatus, Status> {
    let started = Instant::now();
    let mut position = None;
    loop {
        let waited = started.elapsed();
        let response = node.client.get_cluster_status(GetClusterStatusRequest {});
        let mut status = response.await?.into_inner();
        let running = Vec::from_iter(statuses(&status).map(|it| it.node));
        let mut is_fresh = !statuses(&status).any(|it| has_untested_disk(&status, it, waited));
        let newest = statuses(&status).map(|it| it.last_applied_index).max();
        let behind = behind(&status, *position.get_or_insert(newest.unwrap_or_default()));
        is_fresh &= behind.is_empty();
        status.conditions.extend(behind);
        let members = status.members.iter_mut();
        let reports =
            members.filter_map(|it| it.status.as_mut().or(it.relayed.as_mut())?.report.as_mut());
        for link in reports.flat_map(|it| &mut it.links) {
            let may_run = running.contains(&link.node) || link.is_connected;
            if may_run && link.age_ms > milliseconds(waited) {
                is_fresh = false;
                if link.error.is_empty() {
                    link.error = "no attempt has completed in time".to_owned();
                }
            }
        }
        let links = statuses(&status).filter_map(|it| it.report.as_ref());
        let round_trips = links.flat_map(|it| &it.links).map(|it| it.round_trip_ms);
        let longest = Duration::from_millis(round_trips.max().unwrap_or_default());
        if is_fresh || waited >= STOP_LINKS_TIMEOUT + longest * STOP_ROUND_TRIPS {
            return Ok(status);
        }
        sleep(STOP_POLL_INTERVAL).await;
    }
}

/// Returns a condition for each node that has not reached `position`, for no reason that is known.
fn behind(cluster: &ClusterStatus, position: u64) -> Vec<Condition> {
    let mut found = Found::default();
    for status in statuses(cluster).filter(|_| has_quorum(cluster)) {
        if status.last_applied_index < position && log_problem(cluster, status).is_none() {
            let cause = format!("{} has not caught up", name_of(cluster, status.node));
            found.add(&LOG_STALLED, status.node, cause);
        }
    }
    found.0
}

/// Returns whether a node has neither passed nor failed a test of its disk within `waited`.
fn has_untested_disk(cluster: &ClusterStatus, status: &NodeStatus, waited: Duration) -> bool {
    let (Some(report), Some(health)) = (&status.report, &status.health) else {
        return false;
    };
    let age_ms = health.unix_ms.saturating_sub(report.disk_tested_unix_ms);
    // A single node tests its disk rarely, and a node that has just started has no result yet.
    cluster.members.len() > 1
        && report.disk_tested_unix_ms > 0
        && age_ms > milliseconds(waited)
        && log_problem(cluster, status).is_none()
}
