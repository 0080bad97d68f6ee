//! What a cluster would lose without some of its nodes.
//!
//! This answers `ok-to-stop`, `cluster drain` and `cluster remove`, and gives the failure
//! tolerance. It needs only the cluster status.

use roadstead_proto::rpc::admin::{ClusterStatus, Member};
use roadstead_proto::rpc::peer::{NodeStatus, Service};

use super::catalog::NODE_DRAINING;
use super::limits::{VOTER_FREE_BYTES_MIN, VOTER_LAG_MAX};
use super::members::{has_quorum, link, name_of, status_of, statuses};
use super::{service, slow_links};

/// Why a node cannot stop.
#[derive(Debug)]
pub struct Objection {
    pub reason: String,
    /// Whether the cluster is too small even when it is healthy, so that waiting cannot help.
    pub is_permanent: bool,
}

/// What a majority of the voters can do. Each standard includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Standard {
    /// They run, have caught up and can connect to each other.
    Connected,
    /// They can write their logs.
    Persisting,
    /// Their links are quick enough for the election timeout.
    Quick,
}

/// Returns why `node` cannot stop, or `None` if the cluster loses nothing that it has now.
pub fn objection(cluster: &ClusterStatus, node: u64) -> Option<Objection> {
    let voters = voters(cluster).count();
    let is_voter = self::voters(cluster).any(|it| it.node == node);
    // Such a node adds nothing to a quorum, and stopping it may be part of the repair.
    let is_useless =
        statuses(cluster).any(|it| it.node == node && log_problem(cluster, it).is_some());
    let reason = if !has_quorum(cluster) && !is_useless {
        let others = self::voters(cluster).filter(|it| it.node != node);
        let problems = others.filter_map(|it| problem(cluster, it, Standard::Persisting));
        explain("the cluster has no quorum".to_owned(), problems)
    } else if is_voter {
        quorum_loss(cluster, &[node]).or_else(|| service_loss(cluster, &[node]))?
    } else {
        service_loss(cluster, &[node])?
    };
    let is_too_small = is_voter && voters - 1 < majority(voters) && voters == cluster.members.len();
    Some(Objection {
        reason,
        is_permanent: is_too_small && cluster.has_quorum,
    })
}

/// Returns why the other nodes are too sick for `node` to be removed.
pub fn removal_objection(cluster: &ClusterStatus, node: u64) -> Option<String> {
    // One that has only just started must not fail the command, which does not wait.
    let others = statuses(cluster).filter(|it| it.node != node);
    let is_sick = |status: &NodeStatus| service::worst_sickness(cluster, status.node).is_some();
    let are_all_sick = others.clone().next().is_some() && others.clone().all(is_sick);
    commit_loss(cluster, node).or_else(|| service_loss(cluster, &[node]).filter(|_| are_all_sick))
}

/// Returns why the voters that remain after the removal of `node` could not commit.
fn commit_loss(cluster: &ClusterStatus, node: u64) -> Option<String> {
    let removed = voters(cluster).find(|it| it.node == node)?;
    if problem(cluster, removed, Standard::Persisting).is_some() {
        return None;
    }
    let needed = majority(voters(cluster).count() - 1);
    let others = voters(cluster).filter(|it| it.node != node);
    let running = others.filter_map(status_of);
    let problems = Vec::from_iter(running.clone().filter_map(|it| log_problem(cluster, it)));
    let able = running.count() - problems.len();
    (able < needed && !problems.is_empty()).then(|| {
        let reason = format!("the quorum would need {needed} voters, and {able} could commit");
        explain(reason, problems)
    })
}

/// Returns how many voters can fail, whichever they are, without any loss.
pub fn failure_tolerance(cluster: &ClusterStatus) -> usize {
    let running = Vec::from_iter(voters(cluster).filter_map(status_of).map(|it| it.node));
    let needed = majority(voters(cluster).count());
    let is_tolerated = |failed: &[u64]| {
        shortfall(cluster, failed, needed, Standard::Persisting).is_none()
            && quorum_loss(cluster, failed).is_none()
            && service_loss(cluster, failed).is_none()
    };
    let counts = 1..=running.len().saturating_sub(needed);
    let tolerated =
        counts.take_while(|count| choices(&running, *count).iter().all(|it| is_tolerated(it)));
    tolerated.count()
}

/// Returns every way to choose `count` of the `nodes`.
fn choices(nodes: &[u64], count: usize) -> Vec<Vec<u64>> {
    match nodes {
        _ if count == 0 => vec![Vec::new()],
        [] => Vec::new(),
        [first, rest @ ..] => {
            let mut with_first = choices(rest, count - 1);
            for choice in &mut with_first {
                choice.push(*first);
            }
            [with_first, choices(rest, count)].concat()
        }
    }
}

fn voters(cluster: &ClusterStatus) -> impl Iterator<Item = &Member> + Clone {
    cluster.members.iter().filter(|it| it.is_voter)
}

fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

fn explain(reason: String, problems: impl IntoIterator<Item = String>) -> String {
    Vec::from_iter([reason].into_iter().chain(problems)).join("; ")
}

/// Returns how the majority would get worse without `stopped`. It must stay connected, and keep
/// each higher standard that it meets now.
fn quorum_loss(cluster: &ClusterStatus, stopped: &[u64]) -> Option<String> {
    let needed = majority(voters(cluster).count());
    let is_met = |standard| shortfall(cluster, &[], needed, standard).is_none();
    [Standard::Connected, Standard::Persisting, Standard::Quick]
        .into_iter()
        .filter(|standard| *standard == Standard::Connected || is_met(*standard))
        .find_map(|standard| shortfall(cluster, stopped, needed, standard))
}

/// Returns why fewer than `needed` voters would meet `standard` without `stopped`.
fn shortfall(
    cluster: &ClusterStatus,
    stopped: &[u64],
    needed: usize,
    standard: Standard,
) -> Option<String> {
    let (mut remaining, mut problems) = (Vec::new(), Vec::new());
    for member in voters(cluster).filter(|it| !stopped.contains(&it.node)) {
        match problem(cluster, member, standard) {
            Some(problem) => problems.push(problem),
            None => remaining.extend(status_of(member)),
        }
    }
    let reason = if remaining.len() < needed {
        format!(
            "the quorum needs {needed} of {} voters, and {} would remain",
            voters(cluster).count(),
            remaining.len()
        )
    } else if !are_linked(cluster, &remaining, needed, standard) {
        for from in &remaining {
            let links = remaining.iter();
            problems.extend(links.filter_map(|to| link_problem(cluster, from, to, standard)));
        }
        format!("the quorum needs {needed} voters that reach each other")
    } else {
        return None;
    };
    Some(explain(reason, problems))
}

/// Returns why the quorum cannot count on a voter.
fn problem(cluster: &ClusterStatus, member: &Member, standard: Standard) -> Option<String> {
    let node = member.node;
    let Some(status) = status_of(member) else {
        return Some(format!("{} is unreachable", name_of(cluster, node)));
    };
    let applied = statuses(cluster).map(|it| it.last_applied_index).max();
    let lag = applied.unwrap_or_default() - status.last_applied_index;
    let is_outdated = statuses(cluster).map(|it| it.term).max() > Some(status.term);
    let mut conditions = cluster.conditions.iter();
    if status.is_draining || conditions.any(|it| it.node == node && it.name == NODE_DRAINING.name) {
        Some(format!("{} is draining", name_of(cluster, node)))
    } else if is_outdated || lag > VOTER_LAG_MAX {
        Some(format!("{} has not caught up", name_of(cluster, node)))
    } else {
        log_problem(cluster, status).filter(|_| standard >= Standard::Persisting)
    }
}

/// Returns why a node may be unable to write its log.
pub fn log_problem(cluster: &ClusterStatus, status: &NodeStatus) -> Option<String> {
    if status.disk_bytes > 0 && status.disk_free_bytes < VOTER_FREE_BYTES_MIN {
        return Some(format!(
            "the metadata disk of {} is full",
            name_of(cluster, status.node)
        ));
    }
    let mut sicknesses = service::sicknesses(cluster, status.node);
    Some(
        sicknesses
            .find(|it| service::hinders_log(it))?
            .cause
            .clone(),
    )
}

fn link_problem(
    cluster: &ClusterStatus,
    from: &NodeStatus,
    to: &NodeStatus,
    standard: Standard,
) -> Option<String> {
    let link = link(from, to.node)?;
    if slow_links::is_slow(from, link) {
        return (standard >= Standard::Quick).then(|| slow_links::describe(cluster, from, link));
    }
    let (from, to, error) = (from.node, to.node, &link.error);
    (!error.is_empty()).then(|| {
        format!(
            "{} cannot connect to {}: {error}",
            name_of(cluster, from),
            name_of(cluster, to)
        )
    })
}

/// Returns whether `needed` of the `nodes` all reach each other, in both directions.
fn are_linked(
    cluster: &ClusterStatus,
    nodes: &[&NodeStatus],
    needed: usize,
    standard: Standard,
) -> bool {
    let [first, rest @ ..] = nodes else {
        return needed == 0;
    };
    let is_linked = |other: &&NodeStatus| {
        link_problem(cluster, first, other, standard).is_none()
            && link_problem(cluster, other, first, standard).is_none()
    };
    let linked = Vec::from_iter(rest.iter().copied().filter(is_linked));
    are_linked(cluster, &linked, needed.saturating_sub(1), standard)
        || are_linked(cluster, rest, needed, standard)
}

/// Returns why no node would serve as much without `stopped` as one does now.
fn service_loss(cluster: &ClusterStatus, stopped: &[u64]) -> Option<String> {
    let service = |status: &NodeStatus| service::of(cluster, status);
    let remaining = statuses(cluster).filter(|it| !stopped.contains(&it.node));
    let before = statuses(cluster).map(service).max()?;
    let after = remaining
        .clone()
        .map(service)
        .max()
        .unwrap_or(Service::Nothing);
    if after >= before {
        return None;
    }
    let reason = match after {
        Service::Pulls => "no other node accepts pushes",
        _ => "no other node serves clients",
    };
    let problems = remaining.map(
        |status| match service::worst_sickness(cluster, status.node) {
            Some(sickness) => sickness.cause.clone(),
            None => format!("{} is not ready yet", name_of(cluster, status.node)),
        },
    );
    Some(explain(reason.to_owned(), problems))
}

#[cfg(test)]
mod tests;
