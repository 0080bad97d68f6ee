//! The `Replication` service.

use roadstead_cluster::Metadata;
use roadstead_proto::rpc::replication::replication_server::Replication;
use roadstead_proto::rpc::replication::{
    Change, ForgetReplicationRuleRequest, ForgetReplicationRuleResponse,
    ListReplicationRulesRequest, ListReplicationRulesResponse, RunReplicationRequest,
};
use tokio::sync::{mpsc, watch};
use tonic::{Request, Response, Status};

use super::audit::arguments;
use super::events::{Events, Teller, events};
use super::{Answer, status};
use crate::error::with_causes;
use crate::replication::{Replicator, Rule};

#[derive(Debug)]
pub(super) struct Service {
    pub(super) metadata: Metadata,
    pub(super) replicator: Replicator,
    pub(super) stopped: watch::Receiver<bool>,
}

#[tonic::async_trait]
impl Replication for Service {
    async fn list_replication_rules(
        &self,
        _request: Request<ListReplicationRulesRequest>,
    ) -> Answer<ListReplicationRulesResponse> {
        let rules = self
            .replicator
            .status()
            .await
            .map_err(status::of_metadata)?;
        Ok(Response::new(ListReplicationRulesResponse { rules }))
    }

    type RunReplicationStream = Events<Change>;

    async fn run_replication(
        &self,
        request: Request<RunReplicationRequest>,
    ) -> Answer<Events<Change>> {
        let RunReplicationRequest { rule, dry_run } = request.into_inner();
        arguments(format!("rule={rule} dry_run={dry_run}"));
        let rules = self.replicator.rules(&rule);
        if rules.is_empty() {
            return Err(Status::not_found(
                "no matching rule in this node's `replication.rules`",
            ));
        } else if !dry_run && !self.metadata.status().is_leader {
            return Err(Status::failed_precondition(
                "replication runs on the leader; find it with `roadstead cluster status` and pass \
                 its address to --address",
            ));
        }
        Ok(Response::new(events(&self.stopped, |client| async move {
            for rule in rules {
                run(&rule, dry_run, &client).await;
            }
        })))
    }

    async fn forget_replication_rule(
        &self,
        request: Request<ForgetReplicationRuleRequest>,
    ) -> Answer<ForgetReplicationRuleResponse> {
        let rule = request.into_inner().rule;
        arguments(format!("rule={rule}"));
        if !self.replicator.rules(&rule).is_empty() {
            return Err(Status::failed_precondition(
                "remove the rule from `replication.rules` first",
            ));
        } else if !self
            .replicator
            .forget(&rule)
            .await
            .map_err(status::of_metadata)?
        {
            return Err(Status::not_found(format!(
                "replication rule {rule:?} not found"
            )));
        }
        Ok(Response::new(ForgetReplicationRuleResponse {}))
    }
}

async fn run(rule: &Rule, is_dry_run: bool, client: &Teller<Change>) {
    let (listener, mut changes) = mpsc::channel(1);
    let forward = async move {
        while let Some(change) = changes.recv().await
            && client.send(Ok(change)).await.is_ok()
        {}
    };
    let (result, ()) = tokio::join!(
        Box::pin(rule.reconcile(is_dry_run, Some(listener))),
        forward
    );
    if let Err(error) = result {
        let status = Status::unavailable(with_causes(&*error));
        let _ = client.send(Err(status)).await;
    }
}
