//! Deletes from the store what was reclaimed, and forgets what is gone.
//!
//! What has become due since the last turn goes first. Everything else, which is what an earlier
//! life or another node has left, and what the store has refused, is gone through in rounds, which
//! come less often the longer the store refuses something. So refused deletes hold up nothing, and
//! nobody has to remember them, however many there are.

use std::ops::RangeInclusive;
use std::time::Duration;

use roadstead_cluster::metadata::View;
use roadstead_cluster::{garbage, read};
use roadstead_proto::rpc::metadata::Forget;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_storage::batch_delete::{Attempt, BatchDeleter};
use roadstead_storage::{Error as StoreError, ObjectKey};
use tokio::time::Instant;

use super::CollectionError;
use super::limits::{COLLECTION_REPEAT, DELETE_BACKOFF_MAX, DELETE_BACKOFF_MIN, DELETED_PER_STEP};
use super::progress::{Phase, Progress};
use super::scanner::{Pass, Place, Run, Turn};
use super::throttle::Step;
use crate::error::with_causes;
use crate::integrity::divergence;

/// How far a worker has gone through the queue of reclaimed objects.
#[derive(Debug)]
pub(super) struct Deletes {
    // What was reclaimed then or later has not been tried yet. `None` until the first turn.
    new_from_ms: Option<u64>,
    // When the first step of such turns looked, all that was reclaimed before that time was there.
    complete_ms: u64,
    // Where the next turn goes on behind that, if the last one did not come to its end.
    new: Option<Place>,
    // The same for the round that is under way, and when the next one begins.
    round: Option<Place>,
    round_at: Instant,
    // Between two rounds; nothing as long as the store refuses nothing.
    backoff: Duration,
    // Since the last round has ended.
    is_refused: bool,
    has_gone_round: bool,
    batches: BatchDeleter,
    // Until then no round goes on, since the store did not answer a step of one.
    rests_until: Instant,
    // When it was last said that deletes fail.
    said: Option<Instant>,
}

impl Default for Deletes {
    fn default() -> Self {
        let now = Instant::now();
        Self {
            new_from_ms: None,
            new: None,
            complete_ms: 0,
            round: None,
            round_at: now,
            backoff: Duration::ZERO,
            is_refused: false,
            has_gone_round: false,
            batches: BatchDeleter::default(),
            rests_until: now,
            said: None,
        }
    }
}

impl Deletes {
    /// Whether all that was due has been tried.
    pub(super) fn is_through(&self) -> bool {
        self.has_gone_round && self.new.is_none()
    }

    /// Whether the store did not answer, and is asked for nothing but what is new for a while.
    fn is_round_resting(&self) -> bool {
        Instant::now() < self.rests_until
    }

    /// Where the next step of what is new begins. The first turn leaves all to a round.
    fn next_new(&mut self, due_ms: u64) -> Place {
        let new_from_ms = *self.new_from_ms.get_or_insert(due_ms + 1);
        let first = Place {
            from: new_from_ms.to_be_bytes().to_vec(),
            until_ms: due_ms,
        };
        Place::next(self.new.clone().or(Some(first)), due_ms)
    }

    /// All that is new was tried, up to that time. A command gets its time before it is applied:
    /// what it reclaims may come to lie before what was looked at by then, and is still new.
    fn end_new(&mut self, until_ms: u64) {
        self.new_from_ms = Some(self.complete_ms.min(until_ms + 1));
    }

    /// The store has refused something new, of which the next round will be.
    fn note_refusal(&mut self) {
        if self.backoff.is_zero() {
            self.backoff = DELETE_BACKOFF_MIN;
            self.round_at = self.round_at.min(Instant::now() + DELETE_BACKOFF_MIN);
        }
    }

    fn is_round_due(&self) -> bool {
        self.round.is_some() || Instant::now() >= self.round_at
    }

    /// Takes in what a step of a round came to.
    fn go_on(&mut self, tried: Tried) {
        self.is_refused |= tried.failures > 0;
        if let Some(took) = tried.silence {
            // The store may be slow, and is waited for longer the next time. Or just these objects
            // are stuck, and so what is new has the time in between.
            self.rests_until = Instant::now() + took.max(DELETE_BACKOFF_MIN);
        }
        if tried.next.is_none() {
            self.end_round();
        }
        self.round = tried.next;
    }

    /// There is a round now and then though nothing was refused: what waits does not depend on what
    /// this worker remembers.
    fn end_round(&mut self) {
        self.has_gone_round = true;
        let rest;
        (self.backoff, rest) = if std::mem::take(&mut self.is_refused) {
            let backoff = (self.backoff * 2).clamp(DELETE_BACKOFF_MIN, DELETE_BACKOFF_MAX);
            (backoff, backoff)
        } else {
            (Duration::ZERO, DELETE_BACKOFF_MAX)
        };
        self.round_at = Instant::now() + rest;
    }

    /// Whether it is time to say that deletes fail, which is said from time to time.
    fn is_to_be_said(&mut self) -> bool {
        let now = Instant::now();
        let is_due = |said: Instant| now.duration_since(said) >= COLLECTION_REPEAT;
        let is_due = self.said.is_none_or(is_due);
        if is_due {
            self.said = Some(now);
        }
        is_due
    }
}

/// What a step came to.
#[derive(Debug)]
struct Tried {
    // All that was reclaimed before that time was there when it looked.
    complete_ms: u64,
    next: Option<Place>,
    failures: usize,
    // How long the store took, if it answered for none of the objects.
    silence: Option<Duration>,
}

/// What became of a key that was to be removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Gone,
    Refused,
    /// The store did not say.
    Unknown,
}

/// What goes of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    /// The object and any unfinished write.
    Everything,
    /// Any unfinished write. An object stays.
    Unfinished,
}

impl Pass {
    /// Goes through all that waits, in as many turns as that takes. It ends early where the store
    /// does not answer, and the next one goes on behind that.
    ///
    /// # Errors
    /// [`CollectionError`].
    pub async fn run_deletes(
        &mut self,
        run: Run,
        progress: &Progress,
    ) -> Result<(), CollectionError> {
        // Whoever asks for a run has mended what failed, or wants to hear of it.
        self.deletes.rests_until = Instant::now();
        if self.deletes.round.is_some() {
            self.go_round(run, progress).await?;
        }
        if !self.deletes.is_round_resting() {
            self.deletes.batches.reset_timeout();
            self.deletes = Deletes {
                batches: std::mem::take(&mut self.deletes.batches),
                ..Deletes::default()
            };
            self.go_round(run, progress).await?;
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
        let mut next = (!period.is_empty()).then(|| Place {
            from: period.start().to_be_bytes().to_vec(),
            until_ms: *period.end(),
        });
        while let Some(place) = next {
            let tried = self
                .delete_step(run, place, Attempt::Retry, progress)
                .await?;
            next = tried.next.filter(|_| tried.silence.is_none());
        }
        Ok(())
    }

    /// Takes turns until a round has ended, or rests.
    async fn go_round(&mut self, run: Run, progress: &Progress) -> Result<(), CollectionError> {
        self.deletes.has_gone_round = false;
        while !(self.deletes.is_through() || self.deletes.is_round_resting()) {
            self.delete(run, progress).await?;
        }
        Ok(())
    }

    /// Deletes reclaimed objects after the reading delay, and forgets those that are gone: a turn
    /// of what is new, and one of a round. What was done is counted in `progress`, also when it
    /// ends early.
    ///
    /// # Errors
    /// [`CollectionError`]; what was begun goes on with the next turn.
    pub async fn delete(&mut self, run: Run, progress: &Progress) -> Result<(), CollectionError> {
        progress.set_beside(Phase::Delete, true);
        let ended = self.turns(run, progress).await;
        progress.set_beside(Phase::Delete, false);
        ended
    }

    async fn turns(&mut self, run: Run, progress: &Progress) -> Result<(), CollectionError> {
        let turn = Turn::begin(run);
        loop {
            let Some(due_ms) = self.due_ms(run).await? else {
                // Nothing is old enough.
                self.deletes.has_gone_round = true;
                self.deletes.new = None;
                return Ok(());
            };
            let is_first = self.deletes.new.is_none();
            let place = self.deletes.next_new(due_ms);
            let until_ms = place.until_ms;
            let step = self.delete_step(run, place, Attempt::First, progress);
            let tried = step.await?;
            if is_first {
                self.deletes.complete_ms = tried.complete_ms;
            }
            if tried.next.is_none() {
                self.deletes.end_new(until_ms);
            }
            if tried.failures > 0 {
                self.deletes.note_refusal();
            }
            self.deletes.new = tried.next;
            if self.deletes.new.is_none() || turn.is_over() {
                break;
            }
        }
        while self.deletes.is_round_due() && !self.deletes.is_round_resting() {
            let Some(due_ms) = self.due_ms(run).await? else {
                return Ok(());
            };
            let place = Place::next(self.deletes.round.clone(), due_ms);
            let step = self.delete_step(run, place, Attempt::Retry, progress);
            let tried = step.await?;
            self.deletes.go_on(tried);
            if turn.is_over() {
                break;
            }
        }
        Ok(())
    }

    /// What was reclaimed by then may be deleted now. It is asked each time: a delay that was made
    /// longer counts from now. Until some node has set one, nothing is deleted.
    async fn due_ms(&self, run: Run) -> Result<Option<u64>, CollectionError> {
        let Some(delay_ms) = read::reading_delay_ms(&self.check(run).await?) else {
            return Ok(None);
        };
        Ok(self.now_ms().await?.checked_sub(delay_ms))
    }

    pub(super) fn deletes_per_step(&self) -> usize {
        self.throttle.batch(DELETED_PER_STEP)
    }

    /// Deletes what comes next.
    async fn delete_step(
        &mut self,
        run: Run,
        place: Place,
        attempt: Attempt,
        progress: &Progress,
    ) -> Result<Tried, CollectionError> {
        let Place { from, until_ms } = place;
        let limit = self.deletes_per_step();
        let look = |view: &dyn View| {
            let found = garbage::reclaimed(view, &from, until_ms, limit)?;
            Ok((found, read::now_ms(view)?))
        };
        let (found, complete_ms) = self.tools.metadata.read(look).await?;
        let objects = found.items;
        let mut tried = Tried {
            complete_ms,
            next: found.next.map(|from| Place { from, until_ms }),
            failures: 0,
            silence: None,
        };
        if objects.is_empty() {
            return Ok(tried);
        }
        if run.is_dry {
            progress.count(|counts| {
                counts.objects += objects.len() as u64;
                counts.bytes += objects.iter().map(|object| object.size).sum::<u64>();
            });
            return Ok(tried);
        }
        let tried_count = objects.len();
        let step = self.step(run, tried_count).await?;
        let keys = objects.iter().map(|object| object.object_key.as_str());
        let began = Instant::now();
        let fates = self
            .remove(&step, keys, Removal::Everything, attempt)
            .await?;
        if fates.iter().all(|fate| *fate == Fate::Unknown) {
            tried.silence = Some(began.elapsed());
        }
        let gone = objects.into_iter().zip(fates);
        let gone = gone.filter_map(|(object, fate)| (fate == Fate::Gone).then_some(object));
        let (sizes, object_keys): (Vec<_>, Vec<_>) =
            gone.map(|object| (object.size, object.object_key)).unzip();
        let count = object_keys.len();
        tried.failures = tried_count - count;
        if count > 0 {
            // Until this is applied they are deleted again, which does no harm.
            self.propose(Action::Forget(Forget { object_keys })).await?;
        }
        progress.count(|counts| {
            counts.objects += count as u64;
            counts.bytes += sizes.iter().sum::<u64>();
            counts.failures += tried.failures as u64;
        });
        Ok(tried)
    }

    /// Removes in this step what nothing names from the store, if that is still the cluster's and
    /// nobody else's.
    pub(super) async fn remove(
        &mut self,
        _step: &Step,
        keys: impl Iterator<Item = &str>,
        removal: Removal,
        attempt: Attempt,
    ) -> Result<Vec<Fate>, CollectionError> {
        let keys: Vec<Option<ObjectKey>> = keys.map(|key| key.parse().ok()).collect();
        let valid: Vec<ObjectKey> = keys.iter().flatten().cloned().collect();
        // The archived state must not refer to deleted objects. On a full store, however, deleting
        // is the only way to make space for the archive.
        match self.tools.metadata.archived().await {
            Ok(()) | Err(roadstead_cluster::Error::Unarchived { is_full: true, .. }) => {}
            Err(error) => return Err(error.into()),
        }
        divergence::allow_delete(&self.tools.guard).await?;
        let results = match removal {
            Removal::Everything => {
                let store = self.tools.store.as_ref();
                self.deletes.batches.delete(store, &valid, attempt).await
            }
            Removal::Unfinished => self.tools.store.discard_unfinished(&valid).await,
        };
        let mut results = results.into_iter();
        let (mut fates, mut refused) = (Vec::with_capacity(keys.len()), None);
        for key in keys {
            // A key that no driver takes was never deleted, and stays for somebody to look at.
            let result = key.and_then(|_key| results.next());
            fates.push(match &result {
                Some(Ok(())) => Fate::Gone,
                Some(result) if is_silence(result) => Fate::Unknown,
                _ => Fate::Refused,
            });
            refused = refused.or(result.and_then(Result::err));
        }
        if let Some(error) = refused
            && self.deletes.is_to_be_said()
        {
            let count = fates.iter().filter(|fate| **fate != Fate::Gone).count();
            let error = with_causes(&error);
            tracing::warn!(error, count, "failed to delete objects; will retry");
        }
        Ok(fates)
    }
}

fn is_silence(result: &Result<(), StoreError>) -> bool {
    result.as_ref().is_err_and(StoreError::is_transient)
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// A round of one step, in which the store has refused `failures` objects.
    fn go_round(deletes: &mut Deletes, failures: usize) {
        let tried = Tried {
            complete_ms: 0,
            next: None,
            failures,
            silence: None,
        };
        deletes.go_on(tried);
    }

    #[tokio::test(start_paused = true)]
    async fn rounds_come_less_often_while_the_store_refuses() {
        let mut deletes = Deletes::default();
        go_round(&mut deletes, 0);
        deletes.note_refusal();
        let mut expected = DELETE_BACKOFF_MIN;
        for _ in 0..20 {
            assert_eq!(deletes.round_at - Instant::now(), expected);
            advance(expected).await;
            assert!(deletes.is_round_due());
            go_round(&mut deletes, 1);
            expected = (expected * 2).min(DELETE_BACKOFF_MAX);
        }
        go_round(&mut deletes, 0);
        deletes.note_refusal();
        let soon = deletes.round_at - Instant::now();
        assert_eq!(
            soon, DELETE_BACKOFF_MIN,
            "what is refused for the first time"
        );
    }
}
