//! The `Replication` service.

use std::sync::Arc;

use roadstead_base::error::{status, with_causes};
use roadstead_base::integrity::ownership;
use roadstead_cluster::Metadata;
use roadstead_proto::rpc::replication::replication_server::Replication;
use roadstead_proto::rpc::replication::{
    Change, CheckReplicationRequest, Finding, ForgetReplicationRuleRequest,
    ForgetReplicationRuleResponse, ListReplicationRulesRequest, ListReplicationRulesResponse,
    ResumeReplicationRequest, ResumeReplicationResponse, RunReplicationRequest,
};
use roadstead_replication::{Replicator, Rule};
use tokio::sync::{mpsc, watch};
use tonic::{Request, Response, Status};

use crate::RpcResult;
use crate::events::{EventSender, Events, events, forward};
use crate::gateway::audit::arguments;

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) metadata: Metadata,
    pub(crate) replicator: Replicator,
    pub(crate) stopped: watch::Receiver<bool>,
}

impl Service {
    async fn rules(&self, name: &str) -> Result<Vec<Arc<Rule>>, Status> {
        // A rule may have been changed through another node.
        self.metadata
            .settings()
            .await
            .map_err(status::of_metadata)?;
        let rules = self.replicator.rules(name);
        if rules.is_empty() {
            return Err(Status::not_found(
                "no matching rule in this node's `replication.rules` or among the resources",
            ));
        }
        Ok(rules)
    }

    /// Returns the matching rules that are waiting to be resumed.
    async fn held_rules(&self, name: &str) -> Result<Vec<Arc<Rule>>, Status> {
        let settings = self.metadata.settings().await;
        if ownership::is_rehearsal(settings.map_err(status::of_metadata)?.incarnation) {
            let reason = ownership::Refusal::Rehearsal.to_string();
            return Err(Status::failed_precondition(reason));
        }
        let mut held = Vec::new();
        for rule in self.rules(name).await? {
            if rule.awaits_resume().map_err(status::of_metadata)? {
                held.push(rule);
            }
        }
        Ok(held)
    }
}

#[tonic::async_trait]
impl Replication for Service {
    async fn list_replication_rules(
        &self,
        request: Request<ListReplicationRulesRequest>,
    ) -> RpcResult<ListReplicationRulesResponse> {
        let mut rules = self
            .replicator
            .status()
            .await
            .map_err(status::of_metadata)?;
        for entry in &mut rules {
            if !request.get_ref().omit_warnings {
                let warnings = self.replicator.warnings(entry).await;
                entry.warnings = warnings.map_err(status::of_metadata)?;
            }
            for rule in self.replicator.rules(&entry.name) {
                let obstacle = rule.obstacle().await.map_err(status::of_metadata)?;
                entry.waiting = obstacle.unwrap_or_default();
                entry.awaits_resume = rule.awaits_resume().map_err(status::of_metadata)?;
            }
        }
        Ok(Response::new(ListReplicationRulesResponse { rules }))
    }

    type RunReplicationStream = Events<Change>;

    async fn run_replication(
        &self,
        request: Request<RunReplicationRequest>,
    ) -> RpcResult<Events<Change>> {
        let RunReplicationRequest { rule, dry_run } = request.into_inner();
        arguments(format!("rule={rule} dry_run={dry_run}"));
        let rules = self.rules(&rule).await?;
        if !dry_run && !self.metadata.status().is_leader {
            return Err(Status::failed_precondition(
                "replication runs on the leader, which has just changed; try again",
            ));
        }
        for rule in &rules {
            if !dry_run && let Some(reason) = rule.obstacle().await.map_err(status::of_metadata)? {
                let name = rule.name();
                return Err(Status::failed_precondition(format!(
                    "rule {name}: {reason}"
                )));
            }
        }
        Ok(Response::new(events(&self.stopped, |client| async move {
            for rule in rules {
                rule.remote.resume_logins();
                run(&rule, dry_run, &client).await;
            }
        })))
    }

    type CheckReplicationStream = Events<Finding>;

    async fn check_replication(
        &self,
        request: Request<CheckReplicationRequest>,
    ) -> RpcResult<Events<Finding>> {
        let rule = request.into_inner().rule;
        arguments(format!("rule={rule}"));
        let rules = self.rules(&rule).await?;
        Ok(Response::new(events(&self.stopped, |client| async move {
            for rule in rules {
                rule.remote.resume_logins();
                let (listener, findings) = mpsc::channel(1);
                if let (Err(error), ()) =
                    tokio::join!(Box::pin(rule.check(listener)), forward(findings, &client))
                {
                    let _ = client.send(Err(status::of_metadata(error))).await;
                }
            }
        })))
    }

    type ExplainReplicationResumeStream = Events<Change>;

    async fn explain_replication_resume(
        &self,
        request: Request<ResumeReplicationRequest>,
    ) -> RpcResult<Events<Change>> {
        let rules = self.held_rules(&request.into_inner().rule).await?;
        Ok(Response::new(events(&self.stopped, |client| async move {
            for rule in rules {
                preview(&rule, &client).await;
            }
        })))
    }

    async fn resume_replication(
        &self,
        request: Request<ResumeReplicationRequest>,
    ) -> RpcResult<ResumeReplicationResponse> {
        let name = request.into_inner().rule;
        arguments(format!("rule={name}"));
        let mut rules = Vec::new();
        for rule in self.held_rules(&name).await? {
            rule.resume().await.map_err(status::of_metadata)?;
            rules.push(rule.name().to_owned());
        }
        Ok(Response::new(ResumeReplicationResponse { rules }))
    }

    async fn forget_replication_rule(
        &self,
        request: Request<ForgetReplicationRuleRequest>,
    ) -> RpcResult<ForgetReplicationRuleResponse> {
        let rule = request.into_inner().rule;
        arguments(format!("rule={rule}"));
        if self.rules(&rule).await.is_ok() {
            return Err(Status::failed_precondition(
                "remove the rule from `replication.rules` first, or delete its resource",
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

/// Sends the changes that a rule would make, with the digests that they would replace.
async fn preview(rule: &Rule, client: &EventSender<Change>) {
    let (listener, mut changes) = mpsc::channel::<Change>(1);
    let forward = async move {
        while let Some(mut change) = changes.recv().await {
            change.current_digest = rule
                .current_digest(&change.target)
                .await
                .unwrap_or_default();
            if client.send(Ok(change)).await.is_err() {
                break;
            }
        }
    };
    let compare = rule.reconcile(true, Some(listener));
    if let (Err(error), ()) = tokio::join!(Box::pin(compare), forward) {
        let status = Status::unavailable(with_causes(&*error));
        let _ = client.send(Err(status)).await;
    }
}

async fn run(rule: &Rule, is_dry_run: bool, client: &EventSender<Change>) {
    let (listener, changes) = mpsc::channel(1);
    let (result, ()) = tokio::join!(
        Box::pin(rule.reconcile(is_dry_run, Some(listener))),
        forward(changes, client)
    );
    if let Err(error) = result {
        let status = Status::unavailable(with_causes(&*error));
        let _ = client.send(Err(status)).await;
    }
}
