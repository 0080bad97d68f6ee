//! Gives a new node its ID, by bootstrapping a cluster or joining one.
//!
//! Only the first of the sorted `members` bootstraps, and only after every other member has
//! reported that it is new and has the same list. A node whose data directory was wiped therefore
//! finds the cluster that knows its address, and cannot bootstrap a second one. All other nodes
//! wait for the cluster and join it.

use futures::future;
use roadstead_proto::rpc::peer::{IntroduceResponse, JoinRequest};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use crate::conditions::Board;
use crate::error::OpenError;
use crate::handle::Cluster;
use crate::identity::FIRST_NODE;
use crate::limits::{FORMATION_LOG_INTERVAL, FORMATION_POLL_INTERVAL, JOIN_TIME};
use crate::network::{LocalNode, calls};

/// The result of bootstrapping or joining.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Admission {
    pub(crate) node: u64,
    /// Empty on the bootstrapping node, because the cluster has no ID yet.
    pub(crate) cluster_id: String,
}

/// The next action after polling the members.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Bootstrap,
    /// Join through one of these addresses, which belong to cluster members.
    Join(Vec<String>),
    /// Wait, for this reason.
    Wait(String),
}

/// Waits until this node may bootstrap the cluster or has been admitted to it.
pub(crate) async fn find(
    local: &LocalNode,
    cluster: &Cluster,
    board: &Board,
) -> Result<Admission, OpenError> {
    let mut logged_at = None;
    loop {
        let peer_addresses = peer_addresses(local, cluster)?;
        if peer_addresses.is_empty() && local.members.is_empty() {
            let reason = format!(
                "neither `cluster.members` nor `cluster.join` is set; run `roadstead cluster add {}` \
                 on an existing member",
                local.address
            );
            board.facts().wait_reason = Some(reason.clone());
            pause(&mut logged_at, &reason).await;
            continue;
        }
        let responses = peer_addresses
            .iter()
            .map(|address| calls::introduce(address, local));
        let responses = future::join_all(responses).await;
        let polled: Vec<_> = peer_addresses
            .iter()
            .map(String::as_str)
            .zip(responses)
            .collect();
        let wait_reason = match step(local, &polled)? {
            Step::Bootstrap => match (&cluster.found_refusal, is_reachable(local).await?) {
                (Some(reason), _) => return Err(OpenError::Refused(reason.clone())),
                (None, false) => format!("this node is not yet reachable at {}", local.address),
                (None, true) => {
                    return Ok(Admission {
                        node: FIRST_NODE,
                        cluster_id: String::new(),
                    });
                }
            },
            Step::Join(addresses) => match join(local, &addresses).await {
                Ok(found) => return Ok(found),
                Err(status) if status.code() == Code::FailedPrecondition => {
                    return Err(OpenError::Refused(status.message().to_owned()));
                }
                Err(status) => format!(
                    "the cluster cannot admit this node yet: {}",
                    status.message()
                ),
            },
            Step::Wait(reason) => reason + &advice(cluster),
        };
        board.facts().wait_reason = Some(wait_reason.clone());
        pause(&mut logged_at, &wait_reason).await;
    }
}

/// Says how to reach a cluster whose members are not those that this node's configuration names.
fn advice(cluster: &Cluster) -> String {
    let change = match (&cluster.join, &cluster.found_refusal) {
        (Some(_), _) => "set `cluster.join` to",
        (None, Some(_)) => "replace `cluster.members` with a `cluster.join` that names",
        // The store is unused, so no cluster exists yet.
        (None, None) => return String::new(),
    };
    format!(
        "; if the cluster now runs on other nodes, as after a restore, {change} one of them, or run \
         `roadstead cluster add {}` there",
        cluster.address
    )
}

/// Sleeps until the next poll, and periodically logs the reason for waiting.
pub(crate) async fn pause(logged_at: &mut Option<Instant>, wait_reason: &str) {
    if logged_at.is_none_or(|logged_at| logged_at.elapsed() >= FORMATION_LOG_INTERVAL) {
        *logged_at = Some(Instant::now());
        tracing::info!("waiting for the cluster: {wait_reason}");
    }
    sleep(FORMATION_POLL_INTERVAL).await;
}

/// Returns whether this node responds at its advertised address. Two nodes that advertise the same
/// address would otherwise both bootstrap.
async fn is_reachable(local: &LocalNode) -> Result<bool, OpenError> {
    match calls::introduce(&local.address, local).await {
        Ok(response) if response.instance == local.instance.to_string() => Ok(true),
        Ok(response) => Err(OpenError::Refused(format!(
            "`cluster.advertise` is {}, but another node (instance {}) responds at that address; \
             give each node a unique address",
            local.address, response.instance
        ))),
        Err(_) => Ok(false),
    }
}

/// Returns the addresses to poll: the node to join, or else all other members. An operator's
/// invitation overrides the configuration, which may name nodes that are gone.
fn peer_addresses(local: &LocalNode, cluster: &Cluster) -> Result<Vec<String>, OpenError> {
    if let Some(join) = local.invitation().or_else(|| cluster.join.clone()) {
        return Ok(vec![join]);
    }
    if local.members.is_empty() {
        return Ok(Vec::new());
    }
    if !local.members.contains(&local.address) {
        return Err(OpenError::Refused(format!(
            "`cluster.advertise` is {}, which is not listed in `cluster.members` ({})",
            local.address,
            local.members.join(", ")
        )));
    }
    let others = local.members.iter();
    let others = others.filter(|member| **member != local.address);
    Ok(others.cloned().collect())
}

fn step(
    local: &LocalNode,
    polled: &[(&str, Result<IntroduceResponse, Status>)],
) -> Result<Step, OpenError> {
    let mut silent = Vec::new();
    let mut in_cluster = Vec::new();
    let mut all_fresh = true;
    for (address, response) in polled {
        let Ok(response) = response else {
            silent.push(*address);
            continue;
        };
        check(local, address, response)?;
        if !response.cluster_id.is_empty() {
            in_cluster.push((*address).to_owned());
        }
        all_fresh &= response.node == 0;
    }
    let is_first = local.members.first() == Some(&local.address);
    Ok(if !in_cluster.is_empty() {
        Step::Join(in_cluster)
    } else if !silent.is_empty() {
        Step::Wait(format!("{} cannot be reached", silent.join(", ")))
    } else if is_first && all_fresh {
        Step::Bootstrap
    } else if local.members.is_empty() {
        Step::Wait("the node to join is not a cluster member yet".to_owned())
    } else {
        Step::Wait(format!(
            "{} has not bootstrapped it yet",
            local.members.first().map_or("nobody", String::as_str)
        ))
    })
}

/// Checks that a peer's configuration is compatible with this node's.
fn check(local: &LocalNode, address: &str, response: &IntroduceResponse) -> Result<(), OpenError> {
    let reason = if response.instance == local.instance.to_string() {
        format!(
            "{address} resolves to this node, whose `cluster.advertise` is {}; list each node \
             only once",
            local.address
        )
    } else if response.name != local.name {
        format!(
            "{address} belongs to cluster {:?}, but this node's `cluster.name` is {:?}",
            response.name, local.name
        )
    } else if response.node == 0
        && !local.members.is_empty()
        && !response.members.is_empty()
        && response.members != local.members
    {
        // Only nodes that could still bootstrap must agree. A member's list may predate a scale-up.
        format!(
            "`cluster.members` is {} on this node but {} at {address}; give every node the same \
             list, or add this node with `cluster.join`",
            local.members.join(", "),
            response.members.join(", ")
        )
    } else {
        return Ok(());
    };
    Err(OpenError::Refused(reason))
}

async fn join(local: &LocalNode, addresses: &[String]) -> Result<Admission, Status> {
    let mut last = Status::unavailable("no member to contact");
    for address in addresses {
        let request = JoinRequest {
            name: local.name.clone(),
            instance: local.instance.to_string(),
            address: local.address.clone(),
            feature_level_max: local.feature_level_max,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            is_forwarded: false,
        };
        match calls::join(address, local, request, local.allow(JOIN_TIME)).await {
            Ok(joined) => {
                return Ok(Admission {
                    node: joined.node,
                    cluster_id: joined.cluster_id,
                });
            }
            Err(status) if status.code() == Code::FailedPrecondition => return Err(status),
            Err(status) => last = status,
        }
    }
    Err(last)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    const MEMBERS: [&str; 3] = ["a:1", "b:1", "c:1"];

    fn local(address: &str) -> LocalNode {
        let members = MEMBERS.map(str::to_owned).to_vec();
        LocalNode::new("c".to_owned(), Uuid::nil(), address.to_owned(), members)
    }

    fn response(node: u64, cluster_id: &str) -> IntroduceResponse {
        IntroduceResponse {
            name: "c".to_owned(),
            instance: Uuid::from_u128(7).to_string(),
            node,
            cluster_id: cluster_id.to_owned(),
            members: MEMBERS.map(str::to_owned).to_vec(),
            ..IntroduceResponse::default()
        }
    }

    fn silent() -> Result<IntroduceResponse, Status> {
        Err(Status::unavailable("nobody there"))
    }

    #[test]
    fn first_member_bootstraps_when_all_others_are_new() {
        let fresh = || Ok(response(0, ""));
        let first = local("a:1");
        let found = step(&first, &[("b:1", fresh()), ("c:1", fresh())]);
        assert_eq!(found.unwrap(), Step::Bootstrap);
        for polled in [
            [("b:1", fresh()), ("c:1", silent())],
            [("b:1", fresh()), ("c:1", Ok(response(3, "")))],
        ] {
            let waits = step(&first, &polled).unwrap();
            assert!(matches!(waits, Step::Wait(_)), "{waits:?}");
        }
        let second = local("b:1");
        let waits = step(&second, &[("a:1", fresh()), ("c:1", fresh())]).unwrap();
        assert_eq!(
            waits,
            Step::Wait("a:1 has not bootstrapped it yet".to_owned())
        );
    }

    #[test]
    fn new_node_joins_members_that_started_with_a_shorter_list() {
        let next = |cluster_id| {
            let mut member = response(2, cluster_id);
            member.members.remove(0);
            step(&local("a:1"), &[("b:1", Ok(member))]).unwrap()
        };
        assert_eq!(next("x"), Step::Join(vec!["b:1".to_owned()]));
        // The member is still starting. The new node sorts first, but must not bootstrap.
        assert!(matches!(next(""), Step::Wait(_)));
    }

    #[test]
    fn wiped_first_member_joins_its_existing_cluster() {
        let polled = [("b:1", Ok(response(2, "x"))), ("c:1", silent())];
        let joins = step(&local("a:1"), &polled).unwrap();
        assert_eq!(joins, Step::Join(vec!["b:1".to_owned()]));
    }

    #[test]
    fn rejects_a_mismatched_configuration_and_names_the_difference() {
        let own = local("a:1");
        let mut cases = Vec::new();
        let mut other = response(0, "");
        other.members.pop();
        cases.push((other, "a:1, b:1 at b:1"));
        let mut other = response(0, "");
        other.name = "d".to_owned();
        cases.push((other, "\"d\""));
        let mut other = response(0, "");
        other.instance = Uuid::nil().to_string();
        cases.push((other, "resolves to this node"));
        for (other, expected) in cases {
            let refused = step(&own, &[("b:1", Ok(other))]).expect_err(expected);
            assert!(refused.to_string().contains(expected), "{refused}");
        }
    }
}
