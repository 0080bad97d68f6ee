//! Proposes commands from any node. A follower forwards them to the leader.
//!
//! A command that gets no response is sent again. Its origin or its own preconditions ensure that
//! it takes effect once.

use crate::boxed;
use futures::FutureExt as _;
use prost::Message;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{ChangeSettings, Command, Origin, Response};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::Metadata;
use super::archive::is_acknowledged;
use super::group::{Leader, no_leader};
use crate::context::{RequestContext, Span};
use crate::error::Error;
use crate::limits::{
    COMMAND_BYTES_MAX, LIGHT_REMOVALS_MAX, RETRY_AFTER, STEP_PAUSE_FACTOR, STEP_PAUSE_MAX,
};
use crate::metadata::apply::command_level;
use crate::metadata::level;
use crate::outcome::{self, CommandError, FromOutcome};

impl Metadata {
    /// Proposes a command like [`Self::propose`], and returns its outcome as `T`. Use `()` if only
    /// success matters.
    ///
    /// # Errors
    /// [`CommandError`] if the proposal fails, the state machine refuses the command, or the
    /// outcome is not a `T`.
    pub async fn execute<T: FromOutcome>(&self, action: Action) -> Result<T, CommandError> {
        outcome::expect(self.propose(action).await?)
    }

    /// Checks that the cluster's feature level allows a command, as a dry run must.
    ///
    /// # Errors
    /// As [`Self::require_feature_level`].
    #[boxed]
    pub async fn require_level_of(&self, action: &Action) -> Result<(), Error> {
        self.require_feature_level(command_level::required_by(action))
            .await
    }

    /// Proposes a command and waits until it is applied. A refusal is returned as a response.
    ///
    /// The command takes effect at most once, despite retries and leader changes.
    ///
    /// # Errors
    /// - [`Error::TimedOut`]: the command may or may not be applied.
    /// - [`Error::TooLarge`], [`Error::FeatureLevel`] and [`Error::Superseded`]: it was not
    ///   proposed.
    /// - [`Error::Stopped`]: this node is stopping.
    /// - [`Error::Unarchived`]: it was applied, but a restore may not include it.
    ///
    /// # Cancel safety
    /// If the future is dropped, the command may or may not be applied.
    #[boxed]
    pub async fn propose(&self, action: Action) -> Result<Response, Error> {
        if is_acknowledged(&action) {
            self.check_owner()?;
        }
        self.require_level_of(&action).await?;
        // However many long operations a node runs, other commands wait for one of their steps. A
        // step that has waited too long goes ahead, so that a slow disk does not fail it.
        let mut turn = None;
        if is_step(&action) {
            let waiting = timeout(self.shared.proposal_timeout, self.shared.stepping.lock());
            turn = Box::pin(waiting).await.ok();
        }
        if let Some(resume) = turn.as_deref().copied().flatten() {
            Box::pin(sleep_until(resume)).await;
        }
        let started = Instant::now();
        let awaits_archive = self.archive().delays(&action);
        // Without type erasure, the compiler checks Raft's and tonic's futures again for each caller.
        let response = self.propose_with_retries(action).boxed().await;
        if let Some(mut resume) = turn {
            // Reads on a cluster wait for the log, so followers need time to catch up.
            let pause = (started.elapsed() * STEP_PAUSE_FACTOR).min(STEP_PAUSE_MAX);
            *resume = (!self.is_sole_voter()).then(|| Instant::now() + pause);
        }
        if let Some(observer) = self.shared.local.recorder.observer.get() {
            observer.proposal(started.elapsed());
        }
        if awaits_archive && response.is_ok() {
            self.archived().await?;
        }
        response
    }

    async fn propose_with_retries(&self, action: Action) -> Result<Response, Error> {
        let serial = needs_origin(&action).then(|| self.shared.serials.next());
        let origin = serial.as_ref().map(|serial| Origin {
            node: self.shared.identity.node,
            boot: self.boot(),
            serial: serial.number(),
            lowest_outstanding: serial.lowest_outstanding(),
        });
        let context = RequestContext::current();
        let caller = context.caller.map(|caller| Box::new((*caller).clone()));
        // The leader of a cluster below the floor may lack the batch call.
        let is_batched = self.feature_level()? >= level::FLOOR && context.trace.is_none();
        let step_items = if is_step(&action) {
            self.items_per_step()
        } else {
            0
        };
        let command = Command {
            now_ms: 0,
            unix_ms: 0,
            origin,
            caller,
            step_items: step_items as u32,
            action: Some(action),
        };
        let bytes = command.encoded_len();
        if bytes > COMMAND_BYTES_MAX {
            return Err(Error::TooLarge {
                bytes,
                bytes_max: COMMAND_BYTES_MAX,
            });
        }
        let limit = self.shared.proposal_timeout;
        let deadline = Instant::now() + limit;
        let mut was_sent = false;
        loop {
            let attempt = match self.leader() {
                Leader::Local => {
                    let span = Span::child("raft commit");
                    span.end(self.propose_here(command.clone()).await)
                }
                Leader::Remote(leader) => {
                    was_sent = true;
                    let left = deadline.saturating_duration_since(Instant::now());
                    let (calls, command) = (&self.shared.calls, command.clone());
                    let response = if is_batched {
                        let request = std::pin::pin!(calls.propose_batched(&leader, command, left));
                        self.unless_replaced(leader.0, request).await
                    } else {
                        let request = Box::pin(calls.propose(&leader, command, left));
                        self.unless_replaced(leader.0, request).await
                    };
                    response.map_err(|status| Error::Unavailable(status.into()))
                }
                Leader::Unknown => Err(no_leader()),
            };
            match attempt {
                Err(error @ Error::Unavailable(_)) => {
                    if Instant::now() + RETRY_AFTER >= deadline {
                        return Err(if was_sent {
                            Error::TimedOut(limit)
                        } else {
                            error
                        });
                    }
                }
                response => return response,
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Persists cluster time if this node is the leader. The next term resumes from the last
    /// persisted value, so time that is not persisted delays every pending deadline. A failure is
    /// only logged.
    pub(super) async fn persist_time(&self) {
        if !self.status().is_leader {
            return;
        }
        // Every command carries the time, and this one changes nothing else.
        let nothing = Action::ChangeSettings(ChangeSettings::default());
        if let Err(error) = self.propose(nothing).await {
            tracing::warn!(%error, "failed to persist cluster time");
        }
    }
}

/// Returns whether a command is a step of an operation whose length a client determines.
fn is_step(action: &Action) -> bool {
    match action {
        Action::ApplyRetention(plan) => plan.removals.len() > LIGHT_REMOVALS_MAX,
        Action::DeleteRepository(_)
        | Action::ContinueDeletion(_)
        | Action::RestoreTrash(_)
        | Action::PurgeTrash(_)
        | Action::RenewTrash(_)
        | Action::ExpireTrash(_)
        | Action::RequestScans(_) => true,
        _ => false,
    }
}

/// Returns whether a command needs an origin to be deduplicated. Upload and garbage collection
/// commands are idempotent. So are the startup commands, which have no boot number yet.
fn needs_origin(action: &Action) -> bool {
    match action {
        Action::FoundCluster(_)
        | Action::AdmitNode(_)
        | Action::RemoveNode(_)
        | Action::RestoreCluster(_)
        | Action::ConfirmVerified(_)
        | Action::StartNode(_)
        | Action::ConfirmMarker(_)
        | Action::BeginUpload(_)
        | Action::CheckpointUpload(_)
        | Action::ReleaseUpload(_)
        | Action::ClaimUpload(_)
        | Action::CommitUpload(_)
        | Action::CancelUpload(_)
        | Action::RenewHold(_)
        | Action::MarkDamaged(_)
        | Action::ContinueDeletion(_)
        | Action::Condemn(_)
        | Action::ForceCondemn(_)
        | Action::ForceExpireManifests(_)
        | Action::Forget(_)
        | Action::ExpireUploads(_)
        | Action::ExpireManifests(_)
        | Action::OpenCursor(_)
        | Action::AdvanceCursor(_)
        | Action::AdvanceCursors(_)
        | Action::RecordPulls(_)
        | Action::RecordTraffic(_)
        | Action::RecordSizes(_)
        | Action::RecordUse(_)
        | Action::RecordPush(_)
        | Action::BackfillUsage(_)
        | Action::RecordSighting(_)
        | Action::AdvanceImport(_)
        | Action::ImportEntries(_)
        | Action::ReleaseImported(_)
        | Action::EvictEvents(_)
        | Action::ExpireTrash(_)
        | Action::RecordScrub(_)
        | Action::TrimEvents(_) => false,
        Action::ChangeSettings(_)
        | Action::RaiseFeatureLevel(_)
        | Action::MountBlob(_)
        | Action::DeleteBlob(_)
        | Action::DeleteLastBlob(_)
        | Action::PutManifest(_)
        | Action::DeleteManifest(_)
        | Action::DeleteTag(_)
        | Action::DeleteRepository(_)
        | Action::SetDescription(_)
        | Action::SetPolicy(_)
        | Action::ApplyRetention(_)
        | Action::ChangeMove(_)
        | Action::CreateRobot(_)
        | Action::RotateRobot(_)
        | Action::RevokeRobot(_)
        | Action::PublishSigningKey(_)
        | Action::ChangeAccount(_)
        | Action::ChangeResources(_)
        | Action::DeleteCursor(_)
        | Action::RecordDeliveries(_)
        | Action::RecordNotice(_)
        | Action::RecordAdminCall(_)
        | Action::RestoreTrash(_)
        | Action::RenewTrash(_)
        | Action::AcceptRestore(_)
        | Action::CopyAccounts(_)
        | Action::ChangePair(_)
        | Action::RecordComparison(_)
        | Action::RecordRefusal(_)
        | Action::LeaseScan(_)
        | Action::RenewScan(_)
        | Action::FinishScan(_)
        | Action::RequestScans(_)
        | Action::PurgeTrash(_)
        | Action::ChangeInUse(_)
        | Action::SetTag(_) => true,
    }
}
