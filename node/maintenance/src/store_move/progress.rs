//! The leader's view of how far a move is. It is derived from the metadata, so a new leader loses
//! nothing.

use roadstead_cluster::boxed;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};

use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::milliseconds;
use roadstead_proto::rpc::admin::MoveStatus;
use roadstead_proto::rpc::admin::move_status::Phase as Shown;
use roadstead_proto::rpc::state::StoreMove;
use roadstead_proto::rpc::state::store_move::Phase;
use tokio::time::Instant;

use super::limits::ERROR_SHOWN_MAX;
use super::{Error, Mover};

#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The ID and direction of the move that `seen` describes.
    subject: (u64, bool),
    pub(crate) seen: MoveStatus,
    pub(crate) running: Option<Running>,
}

/// A pass that is copying.
#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) started: Instant,
    /// `copied_bytes` when it started.
    pub(super) bytes_before: u64,
    /// What it has read, including parts of objects.
    pub(crate) bytes: Arc<AtomicU64>,
}

impl Mover {
    /// Returns the progress of `current`, and forgets that of any other move or direction.
    ///
    /// Pass only the state that the work uses. One that was read before an abort would erase the
    /// list of the images that the abort gave up.
    pub(crate) fn progress(&self, current: &StoreMove) -> MutexGuard<'_, Progress> {
        let (mut progress, subject) = (lock(&self.progress), subject(current));
        if progress.subject != subject {
            *progress = Progress {
                subject,
                ..Progress::default()
            };
        }
        progress
    }

    #[boxed]
    pub async fn status(&self) -> Result<MoveStatus, Error> {
        // With another `storage.next`, the operator asks about the next move.
        let is_earlier = |it: &StoreMove| {
            let is_finished = it.phase() == Phase::Ended && !it.is_returning;
            is_finished && self.configured.pair.is_some() && !self.serves_from_next()
        };
        let Some(current) = self.state().await?.filter(|it| !is_earlier(it)) else {
            return Ok(MoveStatus::default());
        };
        let phase = match (current.phase(), current.is_returning) {
            (Phase::Copying, false) if current.is_copied => Shown::Copied,
            (Phase::Copying, false) => Shown::Copying,
            (Phase::Switching, false) => Shown::Finishing,
            (Phase::Ended, false) => Shown::Finished,
            (Phase::Copying | Phase::Switching, true) => Shown::Aborting,
            (Phase::Ended, true) => Shown::Aborted,
        };
        let mut seen = lock(&self.progress).estimate(&current);
        if current.phase() == Phase::Ended {
            seen.error.clear();
        } else if seen.error.is_empty() {
            // A paused move runs no pass that would report these.
            let upload_error = || self.configured.pair.as_ref()?.upload_error();
            seen.error = self.guard.alarm().or_else(upload_error).unwrap_or_default();
        }
        Ok(MoveStatus {
            serves_from_next: self.serves_from_next(),
            phase: phase.into(),
            source: current.source,
            target: current.target,
            is_paused: current.is_paused,
            bytes_per_second_max: current.bytes_per_second,
            started_unix_ms: current.started_unix_ms,
            ended_unix_ms: current.ended_unix_ms,
            ..seen
        })
    }
}

fn subject(current: &StoreMove) -> (u64, bool) {
    (current.id, current.is_returning)
}

impl Progress {
    fn estimate(&self, current: &StoreMove) -> MoveStatus {
        if self.subject != subject(current) {
            return MoveStatus::default();
        }
        let mut status = self.seen.clone();
        let Some(running) = &self.running else {
            return status;
        };
        if running.started.elapsed() >= ERROR_SHOWN_MAX {
            status.error.clear();
        }
        let read = running.bytes.load(Ordering::Relaxed);
        let with_parts = running.bytes_before.saturating_add(read).min(status.bytes);
        status.copied_bytes = status.copied_bytes.max(with_parts);
        let elapsed_ms = milliseconds(running.started.elapsed()).max(1);
        status.bytes_per_second = read.saturating_mul(1_000) / elapsed_ms;
        let left = status.bytes.saturating_sub(status.copied_bytes);
        status.remaining_ms = left
            .saturating_mul(1_000)
            .checked_div(status.bytes_per_second);
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_move_and_direction_show_the_lost_blobs() {
        let state = |id, is_returning| StoreMove {
            id,
            is_returning,
            ..StoreMove::default()
        };
        let mut progress = Progress {
            subject: subject(&state(7, true)),
            ..Progress::default()
        };
        progress.seen.damaged = 2;
        let states = [state(7, false), state(8, true), state(7, true)];
        assert_eq!(states.map(|it| progress.estimate(&it).damaged), [0, 0, 2]);
    }
}
