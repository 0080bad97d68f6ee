//! Removes a member: checks what would remain, moves its clients away while it still votes, and then
//! changes the membership.

use std::time::Duration;

use roadstead_base::conditions::members::{name_of, status_of};
use roadstead_base::conditions::tolerance::removal_objection;
use roadstead_base::error::Source;
use roadstead_base::net::traffic::Traffic;
use roadstead_proto::rpc::admin::ClusterStatus;
use roadstead_proto::rpc::peer::change_request::Change;
use roadstead_proto::rpc::peer::departures_client::DeparturesClient;
use roadstead_proto::rpc::peer::departures_server::Departures;
use roadstead_proto::rpc::peer::{WithdrawRequest, WithdrawResponse};
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::Tools;
use crate::limits::{
    WITHDRAW_CALL_TIMEOUT, WITHDRAW_POLL_INTERVAL, WITHDRAW_RELEASE_TIMEOUT,
    WITHDRAW_RENEWAL_INTERVAL, WITHDRAW_TIME_MAX,
};

pub(crate) async fn remove(tools: &Tools, node: u64) -> Result<(), Status> {
    let status = super::show(tools).await?;
    if let Some(reason) = removal_objection(&status, node) {
        return Err(Status::failed_precondition(format!(
            "{} must not be removed: {reason}; repair or remove the sick nodes first",
            name_of(&status, node)
        )));
    }
    let change = super::change(tools, Change::Remove(node));
    let mut members = status.members.iter();
    let reachable = members.find(|it| it.node == node && it.status.is_some());
    let Some(member) = reachable.filter(|_| leaves_a_quorum(&status, node)) else {
        return change.await;
    };
    let channel = tools.metadata.admin_channel(&member.address);
    let channel = channel.map_err(|error| Status::internal(error.to_string()))?;
    let mut client = DeparturesClient::new(channel);
    if let Err(error) = wait_for_clients(&mut client, node).await {
        // It has stopped, its release does not know the call, or clients ignore its readiness.
        tracing::warn!(node, %error, "cannot move clients away before the removal");
    }
    let keep_withdrawn = async {
        loop {
            sleep(WITHDRAW_RENEWAL_INTERVAL).await;
            // The node exits once it is removed.
            let _ = withdraw(&mut client, node).await;
        }
    };
    tokio::select! {
        changed = change => changed,
        never = keep_withdrawn => never,
    }
}

/// Returns whether the leader will accept the removal. Otherwise the node must keep its clients.
fn leaves_a_quorum(status: &ClusterStatus, node: u64) -> bool {
    let others = status
        .members
        .iter()
        .filter(|it| it.is_voter && it.node != node);
    status.has_quorum && others.clone().filter_map(status_of).count() > others.count() / 2
}

/// Returns whether the node's clients have left.
async fn withdraw(client: &mut DeparturesClient<Channel>, node: u64) -> Result<bool, Source> {
    let response = timeout(
        WITHDRAW_CALL_TIMEOUT,
        client.withdraw(WithdrawRequest { node }),
    );
    Ok(response.await??.get_ref().is_done)
}

async fn wait_for_clients(client: &mut DeparturesClient<Channel>, node: u64) -> Result<(), Source> {
    let deadline = Instant::now() + WITHDRAW_TIME_MAX;
    while Instant::now() < deadline {
        if withdraw(client, node).await? {
            return Ok(());
        }
        sleep(WITHDRAW_POLL_INTERVAL).await;
    }
    Err(format!("it still has clients after {WITHDRAW_TIME_MAX:?}").into())
}

/// The side of the member that is being removed.
#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) tools: Tools,
    pub(crate) traffic: Traffic,
    /// `cluster.drain.notice`
    pub(crate) notice: Duration,
}

#[tonic::async_trait]
impl Departures for Service {
    async fn withdraw(
        &self,
        request: Request<WithdrawRequest>,
    ) -> Result<Response<WithdrawResponse>, Status> {
        let (own, meant) = (self.tools.metadata.identity().node, request.get_ref().node);
        if own != meant {
            return Err(Status::failed_precondition(format!(
                "the request is for node {meant}, but this is node {own}"
            )));
        }
        let is_done = self.traffic.withdrawal().request(self.notice);
        self.traffic.set_route(self.traffic.route());
        if is_done {
            // Another node copies an upload that was not released.
            let _ = timeout(WITHDRAW_RELEASE_TIMEOUT, self.tools.uploads.release_all()).await;
        }
        Ok(Response::new(WithdrawResponse { is_done }))
    }
}
