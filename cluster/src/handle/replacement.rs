//! `cluster.autoreplace`: an empty node takes the place of a silent member at the same address.
//!
//! The leader runs the steps that an operator would: it removes the member, then admits the
//! newcomer as a learner under a new ID. The newcomer repeats its request until that has happened,
//! so the leader stores no progress.

use std::fmt::Display;
use std::time::Duration;

use roadstead_proto::rpc::peer::{JoinRequest, JoinResponse};
use tonic::Status;

use super::Metadata;
use super::group::Leader;
use crate::metadata::state::read;
use crate::network::calls;

impl Metadata {
    /// Admits a node, and first removes the member at its address if `cluster.autoreplace` allows
    /// it. Requires that this node is the leader.
    ///
    /// # Errors
    /// As [`Self::admit`].
    pub(super) async fn admit_or_replace(
        &self,
        request: JoinRequest,
    ) -> Result<JoinResponse, Status> {
        let autoreplace = self.board().facts().autoreplace;
        let Some((old, required)) = self.predecessor(&request)?.zip(autoreplace) else {
            return self.admit_here(request).await;
        };
        self.check_silence(old, required)?;
        // The newcomer's call may time out sooner than the checks, so run them in a separate task.
        let metadata = self.clone();
        let replacing = async move { metadata.replace(old, required, request).await };
        let replaced = self.shared.runtime.spawn(replacing).await;
        replaced.map_err(|error| unavailable(&error))?
    }

    /// Returns the member that has the newcomer's address, if nothing else prevents its admission.
    fn predecessor(&self, request: &JoinRequest) -> Result<Option<u64>, Status> {
        let members = self.state.view(|view| read::members(view));
        let members = members.map_err(|fault| unavailable(&fault))?;
        let level = self.feature_level().map_err(|error| unavailable(&error))?;
        let is_known = members
            .iter()
            .any(|(_, it)| it.instance == request.instance);
        if is_known || request.feature_level_max < level {
            return Ok(None);
        }
        let mut current = members.iter().filter(|(_, it)| !it.removed);
        let found = current.find(|(_, it)| it.address == request.address);
        Ok(found.map(|(node, _)| *node))
    }

    /// Checks that a member has not responded for `required`, counting from this node's election.
    fn check_silence(&self, node: u64, required: Duration) -> Result<(), Status> {
        let term = self.term();
        if !matches!(self.leader(), Leader::Local) {
            return Err(Status::unavailable("the leader has changed"));
        }
        let tenure = self.shared.leadership.tenure(term);
        let silence = self.since_response(node).unwrap_or(tenure).min(tenure);
        if silence >= required {
            return Ok(());
        }
        Err(Status::unavailable(format!(
            "node {node} has this address and has been silent for {}s; `cluster.autoreplace` \
             replaces it after {required:?}, or run `roadstead cluster remove {node}`",
            silence.as_secs()
        )))
    }

    async fn replace(
        &self,
        old: u64,
        required: Duration,
        request: JoinRequest,
    ) -> Result<JoinResponse, Status> {
        let Ok(_replacing) = self.shared.replacing.try_lock() else {
            return Err(Status::unavailable("a replacement is in progress"));
        };
        // A node elsewhere that advertises the address by mistake must not evict a member.
        let found = calls::introduce(&request.address, &self.shared.local).await;
        if !found.is_ok_and(|found| found.instance == request.instance) {
            return Err(Status::unavailable(format!(
                "the leader does not reach this node at {}, so it cannot replace node {old}",
                request.address
            )));
        }
        // A removal that started without a quorum would take effect whenever one returns.
        self.barrier().await.map_err(|error| unavailable(&error))?;
        self.finish_change().await?;
        self.check_turn(old)?;
        self.check_silence(old, required)?;
        // The newcomer exits on any other status, but each of these conditions can pass.
        let removed = self.remove(old).await;
        removed.map_err(|status| Status::unavailable(status.message()))?;
        tracing::warn!(
            node = old,
            address = request.address,
            "silent member removed; an empty node at its address replaces it"
        );
        self.admit_here(request).await
    }

    /// Checks that every earlier newcomer is a voter. A learner can always be replaced, because
    /// that costs no vote.
    fn check_turn(&self, old: u64) -> Result<(), Status> {
        let voters = self.settled_voters();
        if voters.is_empty() {
            return Err(Status::unavailable("a membership change is in progress"));
        }
        let members = self.state.view(|view| read::members(view));
        let members = members.map_err(|fault| unavailable(&fault))?;
        let mut current = members.iter().filter(|(_, it)| !it.removed);
        match current.find(|(node, _)| !voters.contains(node)) {
            Some((learner, _)) if voters.contains(&old) => Err(Status::unavailable(format!(
                "{} must become a voter or be removed before {} is replaced",
                self.name_of(*learner),
                self.name_of(old)
            ))),
            _ => Ok(()),
        }
    }
}

fn unavailable(error: &impl Display) -> Status {
    Status::unavailable(error.to_string())
}
