//! Admin calls for cluster status, membership and leadership.

pub(crate) mod backup;
mod differences;
pub(crate) mod recovery;
pub(crate) mod removal;

use roadstead_base::conditions;
use roadstead_base::error::{RegistryError, outcome, status, with_causes};
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::conditions::node_name;
use roadstead_cluster::{Members, Metadata};
use roadstead_config::flat_keys::HTPASSWD_HASHES;
use roadstead_proto::rpc::admin::{
    AddNodeResponse, ClusterStatus, Member, StateHash, TakeSnapshotResponse,
    TransferLeadershipResponse,
};
use roadstead_proto::rpc::metadata::RaiseFeatureLevel;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::peer::NodeReport;
use roadstead_proto::rpc::peer::change_request::Change;
use tonic::Status;

use crate::Tools;
use crate::limits::SNAPSHOT_TIME;

pub(crate) async fn show(tools: &Tools) -> Result<ClusterStatus, Status> {
    let members = tools.metadata.members().await;
    let members = members.map_err(|fault| status::of_metadata(fault.into()))?;
    Ok(cluster_status(members, &tools.metadata))
}

/// Evaluates what the members told this node, and removes what only peers may see.
pub fn cluster_status(members: Members, metadata: &Metadata) -> ClusterStatus {
    let levels = members
        .members
        .iter()
        .map(|member| member.feature_level_max);
    let mut status = ClusterStatus {
        name: members.name,
        cluster_id: members.settings.cluster_id,
        incarnation: members.settings.incarnation,
        feature_level: members.settings.feature_level,
        feature_level_max: levels.min().unwrap_or_default(),
        has_quorum: members.has_quorum,
        leader: members.leader.unwrap_or_default(),
        answered_by: metadata.identity().node,
        members: members.members.into_iter().map(member).collect(),
        ..ClusterStatus::default()
    };
    fill_in_relayed(&mut status.members);
    status.differences = differences::extract(&mut status.members);
    let found = conditions::Found(conditions::evaluate(&status));
    status.conditions = found.finish(&metadata.board().facts().current);
    // Different hashes do not prove a difference, so only their condition reports them.
    status
        .differences
        .retain(|difference| difference.setting != HTPASSWD_HASHES);
    for report in reports(&mut status.members) {
        report.conditions.clear();
        report.secrets_keys.clear();
    }
    status
}

fn reports(members: &mut [Member]) -> impl Iterator<Item = &mut NodeReport> {
    let statuses = members
        .iter_mut()
        .filter_map(|it| it.status.as_mut().or(it.relayed.as_mut()));
    statuses.filter_map(|it| it.report.as_deref_mut())
}

/// Gives each unreachable member the status that another member has relayed.
fn fill_in_relayed(members: &mut [Member]) {
    let relayed = Vec::from_iter(reports(members).flat_map(|it| std::mem::take(&mut it.relayed)));
    for member in members.iter_mut().filter(|it| it.status.is_none()) {
        member.relayed = relayed.iter().find(|it| it.node == member.node).cloned();
    }
}

fn member(member: roadstead_cluster::MemberStatus) -> Member {
    let (status, failure) = match member.status {
        Ok(status) => (Some(status), String::new()),
        Err(failure) => (None, failure),
    };
    Member {
        node: member.node,
        address: member.address,
        is_voter: member.is_voter,
        status,
        failure,
        relayed: None,
    }
}

pub(crate) async fn add(tools: &Tools, address: &str) -> Result<AddNodeResponse, Status> {
    tracing::info!(address, "node addition requested");
    let node = tools.metadata.add(address).await?;
    Ok(AddNodeResponse { node })
}

/// Requests a membership change from the leader.
pub(crate) async fn change(tools: &Tools, change: Change) -> Result<(), Status> {
    tracing::info!(?change, "membership change requested");
    tools.metadata.change(change).await
}

pub(crate) async fn transfer(
    tools: &Tools,
    node: u64,
) -> Result<TransferLeadershipResponse, Status> {
    change(tools, Change::Transfer(node)).await?;
    // A successful read proves that the new leader has established its term.
    tools.now_ms().await?;
    let members = tools.metadata.members().await;
    let members = members.map_err(|fault| status::of_metadata(fault.into()))?;
    let leader = members.leader.unwrap_or_default();
    Ok(TransferLeadershipResponse { leader })
}

pub(crate) async fn drain(tools: &Tools, node: u64) -> Result<(), Status> {
    tracing::info!(node, "node drain requested");
    tools.metadata.drain(node).await
}

pub(crate) async fn take_snapshot(tools: &Tools) -> Result<TakeSnapshotResponse, Status> {
    let index = tools.metadata.take_snapshot(SNAPSHOT_TIME).await;
    let index = index.map_err(status::of_metadata)?;
    Ok(TakeSnapshotResponse { index })
}

/// Raises the feature level irreversibly. Fails if any member does not support the level.
pub(crate) async fn raise_level(tools: &Tools, level: u64) -> Result<(), Status> {
    let raise = Action::RaiseFeatureLevel(RaiseFeatureLevel { level });
    let response = tools.metadata.propose(raise).await;
    if outcome(response.map_err(status::of_metadata)?).is_ok() {
        tracing::info!(level, "feature level raised");
        return Ok(());
    }
    let members = tools.metadata.members().await;
    let members = members.map_err(|fault| status::of_metadata(fault.into()))?;
    let current = members.settings.feature_level;
    if level < current {
        return Err(Status::failed_precondition(format!(
            "the feature level is {current} and cannot be lowered"
        )));
    }
    let below = members.members.iter();
    let below = below.filter(|member| member.feature_level_max < level);
    let below: Vec<_> = below
        .map(|member| node_name(member.node, &member.address))
        .collect();
    Err(Status::failed_precondition(format!(
        "not every member supports feature level {level}; upgrade {} first and check that \
         `cluster.featurelevel` allows it",
        below.join(", ")
    )))
}

pub(crate) fn set_log_level(tools: &Tools, filter: &str) -> Result<(), Status> {
    if filter.split(',').all(|part| part.trim().is_empty()) {
        // An empty filter would parse, and would suppress everything except errors.
        return Err(Status::invalid_argument(
            "the filter is empty; use `off` to disable logging or `info` for the default",
        ));
    }
    let set = tools.log_filter.set(filter);
    set.map_err(|error| {
        Status::invalid_argument(format!(
            "invalid log filter {filter:?}; expected a level such as debug or a filter such as \
             info,roadstead=debug: {}",
            with_causes(&error)
        ))
    })?;
    tracing::info!(filter, "log filter changed");
    Ok(())
}

pub(crate) async fn hash_state(tools: &Tools) -> Result<StateHash, Status> {
    let metadata = tools.metadata.clone();
    let hashed = spawn_blocking(move || metadata.hash_state()).await;
    let hashed = hashed.map_err(|error| status::of(&RegistryError::internal(error.to_string())))?;
    let (index, hash) = hashed.map_err(|fault| status::of_metadata(fault.into()))?;
    let hash = hash.to_string();
    Ok(StateHash { index, hash })
}
