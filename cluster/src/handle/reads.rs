//! Linearizable reads, and the fallback to local state during an outage.
//!
//! A read waits for a barrier: the leader returns a quorum-confirmed read index, which this node
//! must have applied. One barrier serves all readers that arrived before it began.

use crate::boxed;
use std::pin::pin;
use std::sync::MutexGuard;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use openraft::{ReadPolicy, ServerState};
use roadstead_crash::mistake;
use roadstead_proto::rpc::state::Settings;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::{Code, Status};

use super::group::{Leader, no_leader, until};
use super::rounds::{BarrierError, Rounds, run};
use super::{Metadata, passed, stopped};
use crate::context::Span;
use crate::error::Error;
use crate::limits::{READ_INDEX_TIMEOUT, REQUEST_TIMEOUT, RETRY_AFTER, SLOW_QUORUM_WAIT};
use crate::metadata::state::read;
use crate::metadata::{Fault, View};
use crate::mutex::lock;

/// The result of a read that may have fallen back to local state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seen<T> {
    /// The result of the query.
    pub found: T,
    /// Whether the read used local state because there was no quorum. The result may be as old as
    /// the outage.
    pub is_local: bool,
}

/// How the wait for a barrier ended.
enum Wait {
    Passed { now_ms: Option<u64> },
    Outage,
}

impl Metadata {
    /// Performs a linearizable read: waits until every write acknowledged before this call is
    /// applied on this node, then runs `query` on a snapshot of the state.
    ///
    /// `query` runs inline, so it must be limited to point reads and short scans.
    ///
    /// # Errors
    /// [`Error::Unavailable`] without a quorum, or [`Error::Fault`] if `query` fails.
    pub async fn read<T>(
        &self,
        query: impl FnOnce(&dyn View) -> Result<T, Fault>,
    ) -> Result<T, Error> {
        self.barrier().await?;
        Ok(self.state.view(query)?)
    }

    /// Reads this node's state without contacting the leader. The result may be stale.
    ///
    /// # Errors
    /// [`Error::Fault`] when `query` fails.
    pub fn read_local<T>(
        &self,
        query: impl FnOnce(&dyn View) -> Result<T, Fault>,
    ) -> Result<T, Error> {
        Ok(self.state.view(query)?)
    }

    /// Like [`Self::read_local`], without the cost of a snapshot. Each row may be from a later
    /// state than the one before.
    ///
    /// # Errors
    /// [`Error::Fault`] when `query` fails.
    pub fn read_rows<T>(
        &self,
        query: impl FnOnce(&dyn View) -> Result<T, Fault>,
    ) -> Result<T, Error> {
        Ok(self.state.rows(query)?)
    }

    /// Reads the replicated cluster settings. Returns the defaults before the cluster is
    /// bootstrapped.
    ///
    /// # Errors
    /// As [`Self::read`].
    #[boxed]
    pub async fn settings(&self) -> Result<Settings, Error> {
        let settings = self.read(|view| read::settings(view)).await?;
        Ok(settings.unwrap_or_default())
    }

    /// Reads immutable content. Works like [`Self::read`], but falls back to local state once there
    /// has been no quorum for `local_after`. A local result may be as old as the outage, so content
    /// that it lacks may still exist.
    ///
    /// # Errors
    /// As [`Self::read`]. A node that only lags behind the leader returns [`Error::Unavailable`]
    /// instead of falling back.
    pub async fn read_immutable<T>(
        &self,
        local_after: Duration,
        query: impl FnOnce(&dyn View) -> Result<T, Fault>,
    ) -> Result<Seen<T>, Error> {
        let (seen, _) = self.read_immutable_with_time(local_after, query).await?;
        Ok(seen)
    }

    /// Like [`Self::read_immutable`]. Also returns cluster time if the leader supplied it with the
    /// barrier, which saves the second barrier of [`Self::cluster_time`].
    ///
    /// # Errors
    /// As [`Self::read_immutable`].
    pub async fn read_immutable_with_time<T>(
        &self,
        local_after: Duration,
        query: impl FnOnce(&dyn View) -> Result<T, Fault>,
    ) -> Result<(Seen<T>, Option<u64>), Error> {
        let (is_local, now_ms) = match self.barrier_or_outage(local_after).await? {
            Wait::Passed { now_ms } => (false, now_ms),
            Wait::Outage => (true, None),
        };
        let found = self.state.view(query)?;
        Ok((Seen { found, is_local }, now_ms))
    }

    /// Waits for a barrier, or until there has been no quorum for `local_after`.
    async fn barrier_or_outage(&self, mut local_after: Duration) -> Result<Wait, Error> {
        // Followers confirm the leader only between flushes. If all disks are slow, the quorum is
        // absent nearly all the time, but never for `local_after` without a break.
        if self.shared.local.recorder.slow_flushes() >= local_after {
            local_after = local_after.min(SLOW_QUORUM_WAIT);
        }
        let (began, request_timeout) = (Instant::now(), self.allow(REQUEST_TIMEOUT));
        let mut barrier = pin!(self.barrier());
        loop {
            let since = match self.outage_of(local_after)? {
                // The barrier task keeps retrying, and clears the outage when it reaches a quorum.
                Some((_, true)) => return Ok(Wait::Outage),
                Some((since, false)) => since,
                None if began.elapsed() < local_after => began,
                // The first request for a read index may not have timed out yet.
                None => {
                    let latest =
                        began + (request_timeout + RETRY_AFTER).saturating_sub(local_after);
                    latest.min(self.rounds().requested_at.unwrap_or_else(Instant::now))
                }
            };
            match timeout_at(since + local_after, &mut barrier).await {
                Ok(Ok(now_ms)) => return Ok(Wait::Passed { now_ms }),
                Ok(Err(error @ (Error::Stopped(_) | Error::Removed(_)))) => return Err(error),
                Ok(Err(error)) if self.outage_of(local_after)?.is_none() => return Err(error),
                Err(_elapsed)
                    if began.elapsed() > request_timeout
                        && self.outage_of(local_after)?.is_none() =>
                {
                    return Err(Error::Unavailable(
                        "this node is lagging behind the leader".into(),
                    ));
                }
                Ok(Err(_)) => barrier.set(self.barrier()),
                Err(_elapsed) => {}
            }
        }
    }

    /// Returns the start of the current outage, if any, and whether it has lasted for
    /// `local_after`.
    fn outage_of(&self, local_after: Duration) -> Result<Option<(Instant, bool)>, Error> {
        if self.shared.local.is_removed() {
            return Err(self.shared.local.exclusion());
        }
        if let Err(fatal) = self.raft.metrics().borrow_watched().running_state.clone() {
            return Err(stopped(fatal));
        }
        let since = self.rounds().outage_start(local_after);
        Ok(since.map(|since| (since, since.elapsed() >= local_after)))
    }

    /// Returns whether a read that has waited since `began` is probably only delayed, by a slow link
    /// or an election: reads passed until shortly before, and a majority of the voters responds.
    pub fn is_read_delayed(&self, began: Instant) -> bool {
        let passed_at = self.rounds().passed_at;
        passed_at.is_some_and(|at| at + self.allow(REQUEST_TIMEOUT) >= began)
            && self.has_heard_from_majority(began)
    }

    /// Returns the leader's current cluster time.
    ///
    /// # Errors
    /// As [`Self::read`].
    #[boxed]
    pub async fn cluster_time(&self) -> Result<u64, Error> {
        match self.barrier().await? {
            Some(now_ms) => Ok(now_ms),
            None => self.clock_here(self.term()),
        }
    }

    /// Waits until the local state contains every write acknowledged before this call. Returns the
    /// leader's cluster time, or `None` if no read index was needed.
    pub(super) async fn barrier(&self) -> Result<Option<u64>, Error> {
        // Inject this fault only on voters. A joining node needs the barrier to catch up and start.
        let is_mistaken =
            mistake("reads-without-barrier") && self.is_voter(self.shared.identity.node);
        if self.is_alone() || is_mistaken {
            return Ok(None);
        }
        if let Some(now_ms) = passed::take() {
            return Ok(Some(now_ms));
        }
        let _span = Span::child("raft read barrier");
        let round = self.join_round();
        let limit = self.shared.proposal_timeout;
        match timeout(limit, round).await {
            Ok(Ok(result)) => Ok(Some(result.inspect(|now_ms| passed::note(*now_ms))?)),
            Ok(Err(_)) => Err(Error::Stopped("the read barrier task has stopped".into())),
            // This reader arrived while an earlier round was still failing to reach a quorum.
            Err(elapsed) => Err(Error::Unavailable(elapsed.into())),
        }
    }

    /// Adds a reader to the next round, and starts the rounds if none is running.
    fn join_round(&self) -> oneshot::Receiver<Result<u64, BarrierError>> {
        let (passed, is_first) = self.rounds().join();
        if is_first {
            let metadata = self.clone();
            let rounds = async move { run(&metadata.shared.rounds, || metadata.round()).await };
            self.shared.runtime.spawn(rounds);
        }
        passed
    }

    fn rounds(&self) -> MutexGuard<'_, Rounds> {
        lock(&self.shared.rounds)
    }

    async fn round(&self) -> Result<u64, BarrierError> {
        let limit = self.shared.proposal_timeout;
        let (deadline, request_timeout) = (Instant::now() + limit, self.allow(REQUEST_TIMEOUT));
        loop {
            if let Err(fatal) = &self.raft.metrics().borrow_watched().running_state {
                return Err(BarrierError::Stopped(fatal.to_string()));
            }
            if self.shared.local.is_removed() {
                return Err(match self.shared.local.exclusion() {
                    Error::Stopped(reason) => BarrierError::Stopped(reason.to_string()),
                    _ => BarrierError::Removed(self.shared.identity.node),
                });
            }
            self.rounds().requested_at = Some(Instant::now());
            let attempt = match self.leader() {
                Leader::Local => self.read_index_here().await,
                Leader::Remote(leader) => {
                    let request = pin!(self.shared.calls.read_index(&leader, request_timeout));
                    let result = self.unless_replaced(leader.0, request).await;
                    let response = result.map(|response| (response.index, response.now_ms));
                    response.map_err(|status| match status.code() {
                        // The leader has a quorum, but has not applied all committed entries yet.
                        Code::Aborted => Error::TimedOut(request_timeout),
                        _ => Error::Unavailable(status.into()),
                    })
                }
                Leader::Unknown => Err(no_leader()),
            };
            self.rounds()
                .finish_request(attempt.as_ref().is_err_and(is_outage));
            match attempt {
                Ok((index, now_ms)) => {
                    return match timeout_at(deadline, self.applied(index)).await {
                        Ok(Ok(())) => Ok(now_ms),
                        Ok(Err(error)) => Err(BarrierError::Stopped(reason_of(&error))),
                        // This node lags behind the leader.
                        Err(_elapsed) => Err(BarrierError::TimedOut(limit)),
                    };
                }
                Err(Error::Stopped(source)) => {
                    return Err(BarrierError::Stopped(source.to_string()));
                }
                Err(error) if Instant::now() + RETRY_AFTER >= deadline => {
                    return Err(BarrierError::Unavailable(reason_of(&error)));
                }
                Err(_) => sleep(RETRY_AFTER).await,
            }
        }
    }

    /// Waits until the entry at `index` is applied.
    async fn applied(&self, index: u64) -> Result<(), Error> {
        until(self.raft.data_metrics(), |metrics| {
            let applied = metrics.last_applied?;
            (applied.index >= index).then_some(())
        })
        .await
    }

    /// Returns the index that a read starting now must wait for, and cluster time. Requires that
    /// this node is the leader.
    pub(crate) async fn read_index_here(&self) -> Result<(u64, u64), Error> {
        let (term, limit) = (self.term(), self.allow(READ_INDEX_TIMEOUT));
        let deadline = Instant::now() + limit;
        let confirmed = self.raft.get_read_log_id(ReadPolicy::ReadIndex);
        let confirmed = match timeout_at(deadline, confirmed).await {
            Ok(confirmed) => confirmed,
            Err(elapsed) => return Err(Error::Unavailable(elapsed.into())),
        };
        let (read, _) = confirmed.map_err(|error| match error {
            RaftError::Fatal(fatal) => stopped(fatal),
            RaftError::APIError(error) => Error::Unavailable(error.into()),
        })?;
        // The clock resumes from the state at the start of the term, so that state must be applied
        // here.
        match timeout_at(deadline, self.applied(read.index())).await {
            Ok(applied) => applied?,
            Err(_elapsed) => return Err(Error::TimedOut(limit)),
        }
        if !self.has_own_entry(term) {
            return Err(Error::Unavailable("the leader has changed".into()));
        }
        Ok((read.index(), self.clock_here(term)?))
    }

    /// Returns whether this node is the only voter, is the leader, and has applied the first entry
    /// of its term. Every acknowledged write is then applied locally, so a read needs no barrier.
    pub(super) fn is_alone(&self) -> bool {
        let term = {
            let metrics = self.raft.server_metrics();
            let server = metrics.borrow_watched();
            if server.state != ServerState::Leader || !self.is_sole_voter_in(&server) {
                return false;
            }
            server.vote.leader_id.term
        };
        self.has_own_entry(term)
    }
}

/// Returns whether an attempt failed because this node cannot reach a quorum. A rejected request or
/// a lagging leader is not an outage.
fn is_outage(error: &Error) -> bool {
    let Error::Unavailable(source) = error else {
        return false;
    };
    let status = source.downcast_ref::<Status>();
    status.is_none_or(|status| {
        matches!(
            status.code(),
            Code::Unavailable | Code::DeadlineExceeded | Code::Unknown | Code::Cancelled
        )
    })
}

/// Returns the error's cause if it has one. The caller wraps it in a new error, which would repeat
/// the outer message.
fn reason_of(error: &Error) -> String {
    let source = std::error::Error::source(error);
    source.map_or_else(|| error.to_string(), ToString::to_string)
}
