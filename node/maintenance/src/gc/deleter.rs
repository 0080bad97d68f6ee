//! The deleter: deletes reclaimed objects from the store, then removes their records.
//!
//! Each turn first deletes the *new* objects, which became due since the previous turn. A *round*
//! goes through the whole queue, and so covers objects that an earlier process or another node left
//! and objects that the store refused to delete. Rounds back off while the store keeps refusing.
//! Failed deletes therefore block nothing and need not be remembered, however many there are.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use roadstead_cluster::garbage::ReclaimedObject;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{garbage, read};
use roadstead_proto::rpc::metadata::Forget;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::object::State;
use roadstead_storage::batch_delete::Attempt;
use roadstead_storage::{Backoff, ObjectKey};
use tokio::time::Instant;

use super::CollectionError;
use super::limits::{DELETE_BACKOFF_MAX, DELETE_BACKOFF_MIN};
use super::progress::{Phase, Progress};
use super::remover::{Removal, RemovalResult, Remover};
use super::worker::cursor::{Cursor, Turn};
use super::worker::{Run, Worker};

/// Works through the queue of reclaimed objects.
#[derive(Debug)]
pub(super) struct Deleter {
    pub(super) worker: Arc<Worker>,
    position: Position,
    remover: Remover,
}

impl Deleter {
    pub(super) fn new(worker: Arc<Worker>) -> Self {
        Self {
            worker,
            position: Position::default(),
            remover: Remover::default(),
        }
    }

    /// Deletes every object that is due, in as many turns as needed. Ends early if the store does
    /// not respond; the next call resumes after the objects that timed out.
    pub(super) async fn run_deletes(
        &mut self,
        run: Run,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        // An operator who requests a run has fixed the failure or wants to see it, so retry now.
        self.position.suspended_until = Instant::now();
        if self.position.round.is_some() {
            self.finish_round(run, progress).await?;
        }
        if !self.position.is_round_suspended() {
            self.remover.reset();
            self.position = Position::default();
            self.finish_round(run, progress).await?;
        }
        Ok(())
    }

    /// Deletes the objects reclaimed during a period of cluster time, ignoring the deletion delay.
    /// Stops at a batch that times out.
    pub(super) async fn delete_reclaimed(
        &mut self,
        run: Run,
        period: RangeInclusive<u64>,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        let mut next = (!period.is_empty()).then(|| Cursor {
            from: period.start().to_be_bytes().to_vec(),
            until_ms: *period.end(),
        });
        while let Some(cursor) = next {
            let outcome = self
                .delete_step(run, cursor, Attempt::Retry, progress)
                .await?;
            next = outcome.next.filter(|_| outcome.timed_out_after.is_none());
        }
        Ok(())
    }

    /// Runs turns until a round ends or is suspended.
    async fn finish_round(&mut self, run: Run, progress: &Progress) -> Result<(), CollectionError> {
        self.position.has_finished_round = false;
        while !(self.position.is_caught_up() || self.position.is_round_suspended()) {
            self.delete(run, progress).await?;
        }
        Ok(())
    }

    /// Runs one turn: deletes objects whose reading delay has passed and removes their records,
    /// first for new objects and then for a round if one is due. `progress` counts the completed
    /// work even if the turn fails.
    pub(super) async fn delete(
        &mut self,
        run: Run,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        progress.set_concurrent(Phase::Delete, true);
        let result = self.run_turn(run, progress).await;
        progress.set_concurrent(Phase::Delete, false);
        result
    }

    async fn run_turn(&mut self, run: Run, progress: &Progress) -> Result<(), CollectionError> {
        let turn = Turn::begin(run);
        loop {
            let Some(due_ms) = self.due_ms(run).await? else {
                // No object is old enough yet.
                self.position.has_finished_round = true;
                self.position.new = None;
                return Ok(());
            };
            let is_first = self.position.new.is_none();
            let cursor = self.position.next_new(due_ms);
            let until_ms = cursor.until_ms;
            let step = self.delete_step(run, cursor, Attempt::First, progress);
            let outcome = step.await?;
            if is_first {
                self.position.complete_ms = outcome.complete_ms;
            }
            if outcome.next.is_none() {
                self.position.end_new(until_ms);
            }
            if outcome.failures > 0 {
                self.position.record_refusal();
            }
            self.position.new = outcome.next;
            if self.position.new.is_none() || turn.is_over() {
                break;
            }
        }
        while self.position.is_round_due() && !self.position.is_round_suspended() {
            let Some(due_ms) = self.due_ms(run).await? else {
                return Ok(());
            };
            let cursor = Cursor::next(self.position.round.clone(), due_ms);
            let step = self.delete_step(run, cursor, Attempt::Retry, progress);
            let outcome = step.await?;
            self.position.record_step(outcome);
            if turn.is_over() {
                break;
            }
        }
        Ok(())
    }

    /// Returns the latest reclaim time of objects that may be deleted now. The delay is read for
    /// each step, so an increase takes effect immediately. Nothing is deleted until a node has set
    /// the delay.
    async fn due_ms(&self, run: Run) -> Result<Option<u64>, CollectionError> {
        let Some(delay_ms) = read::reading_delay_ms(&self.worker.check(run).await?) else {
            return Ok(None);
        };
        Ok(self.worker.now_ms().await?.checked_sub(delay_ms))
    }

    /// Deletes the next batch of reclaimed objects and removes their records.
    async fn delete_step(
        &mut self,
        run: Run,
        cursor: Cursor,
        attempt: Attempt,
        progress: &Progress,
    ) -> Result<StepResult, CollectionError> {
        let Cursor { from, until_ms } = cursor;
        let limit = self.worker.deletes_per_step();
        let query = |view: &dyn View| {
            let found = garbage::reclaimed(view, &from, until_ms, limit)?;
            let finished = finished_keys(view, &found.items)?;
            Ok((found, finished, read::now_ms(view)?))
        };
        let (found, finished, complete_ms) = self.worker.tools.metadata.read(query).await?;
        let objects = found.items;
        let mut outcome = StepResult {
            complete_ms,
            next: found.next.map(|from| Cursor { from, until_ms }),
            failures: 0,
            timed_out_after: None,
        };
        if objects.is_empty() {
            return Ok(outcome);
        }
        if run.is_dry {
            progress.count(|counts| {
                counts.objects += objects.len() as u64;
                counts.bytes += objects.iter().map(|object| object.size).sum::<u64>();
            });
            return Ok(outcome);
        }
        let attempted = objects.len();
        let step = self.worker.step(run, attempted).await?;
        let keys = objects.iter().map(|object| object.object_key.as_str());
        let started = Instant::now();
        let tools = &self.worker.tools;
        let results = self
            .remover
            .remove(tools, &step, keys, &finished, Removal::Everything, attempt)
            .await?;
        if results
            .iter()
            .all(|result| *result == RemovalResult::Unknown)
        {
            outcome.timed_out_after = Some(started.elapsed());
        }
        let removed = objects.into_iter().zip(results);
        let removed = removed
            .filter_map(|(object, result)| (result == RemovalResult::Removed).then_some(object));
        let (sizes, object_keys): (Vec<_>, Vec<_>) = removed
            .map(|object| (object.size, object.object_key))
            .unzip();
        let count = object_keys.len();
        outcome.failures = attempted - count;
        if count > 0 {
            // If this command is lost, the objects are deleted again, which is harmless.
            self.worker
                .propose(Action::Forget(Forget { object_keys }))
                .await?;
        }
        progress.count(|counts| {
            counts.objects += count as u64;
            counts.bytes += sizes.iter().sum::<u64>();
            counts.failures += outcome.failures as u64;
        });
        Ok(outcome)
    }
}

/// Returns the keys whose object was finished. The key of an abandoned upload has either a
/// checkpoint or no recorded size.
fn finished_keys(
    view: &dyn View,
    objects: &[ReclaimedObject],
) -> Result<HashSet<ObjectKey>, Fault> {
    let mut finished = HashSet::new();
    for object in objects {
        let state = garbage::object(view, &object.object_key)?.and_then(|row| row.state);
        if matches!(state, Some(State::Reclaimed(row)) if row.size > 0 && row.checkpoint.is_empty())
        {
            finished.extend(ObjectKey::parse(&object.object_key).ok());
        }
    }
    Ok(finished)
}

/// The result of one delete step.
#[derive(Debug)]
struct StepResult {
    // Every object reclaimed before this time was visible to the step.
    complete_ms: u64,
    next: Option<Cursor>,
    failures: usize,
    // How long the request took, if the store responded for none of the objects.
    timed_out_after: Option<Duration>,
}

/// The deleter's position in the queue of reclaimed objects, and the timing of its rounds.
#[derive(Debug)]
struct Position {
    // Objects reclaimed at or after this time have not been tried yet. `None` before the first
    // turn.
    new_from_ms: Option<u64>,
    // Every object reclaimed before this time was visible when the current pass over new objects
    // began.
    complete_ms: u64,
    // Where the pass over new objects resumes, if the last turn did not finish it.
    new: Option<Cursor>,
    // Where the current round resumes, and when the next one starts.
    round: Option<Cursor>,
    round_at: Instant,
    // The number of consecutive rounds that were scheduled early, because the store refused deletes.
    retries: u32,
    // Whether a delete has failed since the last round ended.
    has_failures: bool,
    has_finished_round: bool,
    // Rounds are suspended until this time, because the store did not respond to a step of one.
    suspended_until: Instant,
}

impl Default for Position {
    fn default() -> Self {
        let now = Instant::now();
        Self {
            new_from_ms: None,
            new: None,
            complete_ms: 0,
            round: None,
            round_at: now,
            retries: 0,
            has_failures: false,
            has_finished_round: false,
            suspended_until: now,
        }
    }
}

impl Position {
    /// Returns whether every object that was due has been tried.
    fn is_caught_up(&self) -> bool {
        self.has_finished_round && self.new.is_none()
    }

    /// Returns whether rounds are suspended because the store did not respond. New objects are
    /// still deleted.
    fn is_round_suspended(&self) -> bool {
        Instant::now() < self.suspended_until
    }

    /// Returns the cursor for the next step over new objects. The first turn treats nothing as new
    /// and leaves the whole queue to a round.
    fn next_new(&mut self, due_ms: u64) -> Cursor {
        let new_from_ms = *self.new_from_ms.get_or_insert(due_ms + 1);
        let first = Cursor {
            from: new_from_ms.to_be_bytes().to_vec(),
            until_ms: due_ms,
        };
        Cursor::next(self.new.clone().or(Some(first)), due_ms)
    }

    /// Records that all new objects up to `until_ms` were tried. A command is timestamped before it
    /// is applied, so it may still insert objects behind the cursor. Those must remain new.
    fn end_new(&mut self, until_ms: u64) {
        self.new_from_ms = Some(self.complete_ms.min(until_ms + 1));
    }

    /// Schedules an early round after the store refused to delete a new object.
    fn record_refusal(&mut self) {
        if self.retries == 0 {
            let delay = self.next_retry();
            self.round_at = self.round_at.min(Instant::now() + delay);
        }
    }

    fn next_retry(&mut self) -> Duration {
        let delay = Backoff::new(DELETE_BACKOFF_MIN, DELETE_BACKOFF_MAX).delay(self.retries);
        self.retries = self.retries.saturating_add(1);
        delay
    }

    fn is_round_due(&self) -> bool {
        self.round.is_some() || Instant::now() >= self.round_at
    }

    /// Records the result of one step of a round.
    fn record_step(&mut self, outcome: StepResult) {
        self.has_failures |= outcome.failures > 0;
        if let Some(elapsed) = outcome.timed_out_after {
            // If the store is slow, the next attempt has a longer timeout. If only these objects
            // are stuck, the pause leaves time for new objects.
            self.suspended_until = Instant::now() + elapsed.max(DELETE_BACKOFF_MIN);
        }
        if outcome.next.is_none() {
            self.end_round();
        }
        self.round = outcome.next;
    }

    /// Schedules the next round. Rounds recur even without failures, so that no deletion depends on
    /// this worker's memory.
    fn end_round(&mut self) {
        self.has_finished_round = true;
        let delay = if std::mem::take(&mut self.has_failures) {
            self.next_retry()
        } else {
            self.retries = 0;
            DELETE_BACKOFF_MAX
        };
        self.round_at = Instant::now() + delay;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// Completes a round of one step in which the store refused `failures` objects.
    fn finish_round(position: &mut Position, failures: usize) {
        let outcome = StepResult {
            complete_ms: 0,
            next: None,
            failures,
            timed_out_after: None,
        };
        position.record_step(outcome);
    }

    #[tokio::test(start_paused = true)]
    async fn rounds_back_off_while_the_store_refuses_deletes() {
        let mut position = Position::default();
        finish_round(&mut position, 0);
        position.record_refusal();
        let mut expected = DELETE_BACKOFF_MIN;
        for _ in 0..20 {
            let delay = position.round_at - Instant::now();
            assert!(delay.abs_diff(expected) <= expected / 3, "{delay:?}");
            advance(delay).await;
            assert!(position.is_round_due());
            finish_round(&mut position, 1);
            expected = (expected * 2).min(DELETE_BACKOFF_MAX);
        }
        finish_round(&mut position, 0);
        position.record_refusal();
        let soon = position.round_at - Instant::now();
        assert!(
            soon < DELETE_BACKOFF_MIN * 3 / 2,
            "the backoff restarts after a clean round"
        );
    }
}
