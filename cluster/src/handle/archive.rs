//! The metadata's side of the archive: reading applied entries and waiting until they are archived.
//!
//! The archiver itself is in the node, because this crate does not use the object store.

use crate::boxed;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use roadstead_proto::rpc::metadata::change_move::Change;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::peer::ArchiveStatus;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use super::Metadata;
use crate::clock::milliseconds;
use crate::error::{Error, Full};
use crate::metadata::Fault;

/// Connects the archiver to the operations that wait for it.
#[derive(Debug, Default)]
pub struct ArchiveProgress {
    /// Unset if this node does not archive.
    is_synchronous: OnceLock<bool>,
    state: watch::Sender<State>,
    requests: Notify,
    is_repair_requested: AtomicBool,
    is_compared: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    index: u64,
    /// Everything applied before this time is archived, or was another leader's responsibility.
    current_at: Option<Instant>,
    failures: u64,
    error: String,
    full: Option<Full>,
    /// Whether `error` is a fault of the archive, and not a change of leader.
    is_failing: bool,
}

impl ArchiveProgress {
    /// Makes [`Metadata::archived`] wait from now on, and proposals too if `is_synchronous`.
    pub fn enable(&self, is_synchronous: bool) {
        self.is_synchronous.get_or_init(|| is_synchronous);
        self.set_current(Instant::now());
    }

    /// Completes when an operation has asked for a flush.
    #[boxed]
    pub async fn requested(&self) {
        self.requests.notified().await;
    }

    /// Records that the archive can restore the log up to `index`.
    pub fn advance(&self, index: u64) {
        self.state.send_modify(|state| {
            state.index = index;
            state.error.clear();
        });
    }

    /// Sets the time from which lag is measured.
    pub fn set_current(&self, at: Instant) {
        self.state.send_modify(|state| state.current_at = Some(at));
    }

    /// Fails the operations that are waiting.
    pub fn fail(&self, error: String, full: Option<Full>) {
        self.state.send_modify(|state| {
            state.failures += 1;
            (state.error, state.full, state.is_failing) = (error, full, true);
        });
    }

    /// Like [`Self::fail`], for a node that has no leadership. Its status reports no error.
    pub fn interrupt(&self, reason: String) {
        self.state.send_modify(|state| {
            state.failures += 1;
            (state.error, state.full, state.is_failing) = (reason, None, false);
        });
    }

    /// Whether this node archives while it is the leader.
    pub fn is_enabled(&self) -> bool {
        self.is_synchronous.get().is_some()
    }

    /// Records that the archive was found not to be ahead of the metadata.
    pub fn set_compared(&self) {
        self.is_compared.store(true, Ordering::Release);
    }

    /// Whether the archiver has yet to compare the archive with the metadata.
    pub fn awaits_comparison(&self) -> bool {
        self.is_enabled() && !self.is_compared.load(Ordering::Acquire)
    }

    /// Asks the archiver to read the archive back and repair it.
    pub fn request_repair(&self) {
        self.is_repair_requested.store(true, Ordering::Release);
    }

    /// Whether a repair was requested since the last call.
    pub fn take_repair_request(&self) -> bool {
        self.is_repair_requested.swap(false, Ordering::AcqRel)
    }

    /// The last archived entry, if later entries are not durable.
    pub(super) fn durable_index(&self) -> Option<u64> {
        (self.is_synchronous.get() == Some(&true)).then(|| self.state.borrow().index)
    }

    /// Whether the proposer of `action` must wait for the archive.
    pub(super) fn delays(&self, action: &Action) -> bool {
        self.is_synchronous.get() == Some(&true) && is_acknowledged(action)
    }
}

/// False for commands whose loss costs at most a retry. Pulls wait for some of them.
pub(super) fn is_acknowledged(action: &Action) -> bool {
    if let Action::ChangeMove(command) = action {
        // A restore takes the end of a move from the stores, one of which may have failed.
        let change = command.change.as_ref();
        return !matches!(
            change,
            Some(Change::Copied(_) | Change::Switch(_) | Change::End(_))
        );
    }
    !matches!(
        action,
        Action::BeginUpload(_)
            | Action::CheckpointUpload(_)
            | Action::ReleaseUpload(_)
            | Action::CancelUpload(_)
            | Action::RenewHold(_)
            | Action::RecordPulls(_)
            | Action::RecordTraffic(_)
            | Action::RecordSizes(_)
            | Action::LeaseScan(_)
            | Action::RenewScan(_)
            | Action::RecordUse(_)
            | Action::BackfillUsage(_)
            | Action::RecordSighting(_)
            | Action::MarkDamaged(_)
            | Action::Condemn(_)
            | Action::ForceCondemn(_)
            | Action::ForceExpireManifests(_)
            | Action::Forget(_)
            | Action::ExpireUploads(_)
            | Action::ExpireManifests(_)
            | Action::AdvanceCursor(_)
            | Action::AdvanceCursors(_)
            | Action::RecordDeliveries(_)
            | Action::RecordNotice(_)
            | Action::TrimEvents(_)
            | Action::EvictEvents(_)
            | Action::ExpireTrash(_)
            | Action::RecordScrub(_)
            | Action::RecordAdminCall(_)
    )
}

impl Metadata {
    /// Where the archiver reports its progress.
    pub fn archive(&self) -> &ArchiveProgress {
        &self.shared.archive
    }

    /// Requests a flush and waits until everything applied on this node is archived. Returns
    /// immediately if the archive is disabled.
    ///
    /// # Errors
    /// [`Error::Unarchived`] if the flush fails or times out, or this node is not the leader.
    #[boxed]
    pub async fn archived(&self) -> Result<(), Error> {
        let archive = self.archive();
        if archive.is_synchronous.get().is_none() {
            return Ok(());
        }
        let index = self.applied_index()?;
        let mut updates = archive.state.subscribe();
        let failures = updates.borrow().failures;
        archive.requests.notify_one();
        let limit = self.shared.proposal_timeout;
        let settled = updates.wait_for(|state| state.index >= index || state.failures > failures);
        let (reason, full) = match timeout(limit, settled).await {
            Ok(Ok(state)) if state.index >= index => return Ok(()),
            Ok(Ok(state)) => (state.error.clone(), state.full),
            _ => (format!("timed out after {limit:?}"), None),
        };
        Err(Error::Unarchived { reason, full })
    }

    /// The state of the archive. `None` unless this node is the leader and archives.
    pub fn archive_status(&self) -> Option<ArchiveStatus> {
        let is_synchronous = *self.archive().is_synchronous.get()?;
        let status = self.status();
        let state = self.archive().state.borrow();
        let since = state
            .current_at
            .filter(|_| state.index < status.last_applied_index);
        status.is_leader.then(|| ArchiveStatus {
            is_synchronous,
            index: state.index,
            lag_ms: since.map_or(0, |since| milliseconds(since.elapsed())),
            error: if state.is_failing {
                state.error.clone()
            } else {
                String::new()
            },
        })
    }

    /// The last applied entry. Unlike [`Self::status`], it includes every completed proposal.
    ///
    /// # Errors
    /// [`Error::Fault`] if the state cannot be read.
    pub fn applied_index(&self) -> Result<u64, Error> {
        let applied = self.state.applied();
        let (last, _) = applied.map_err(|error| Fault::Read(error.into()))?;
        Ok(last.map_or(0, |last| last.index))
    }

    /// Up to `count` consecutive applied entries from `first` on, encoded. The last one may cross
    /// `bytes_max`. Empty if `first` was purged or is not applied yet.
    ///
    /// # Errors
    /// [`Error::Fault`] if the log cannot be read.
    #[boxed]
    pub async fn applied_entries(
        &self,
        first: u64,
        count: u64,
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, Error> {
        let end = first.saturating_add(count).min(self.applied_index()? + 1);
        let log = self.log_files.clone();
        let read = spawn_blocking(move || log.encoded(first..end, bytes_max)).await;
        let read = read.map_err(|error| Error::Stopped(error.into()))?;
        Ok(read.map_err(|error| Fault::Read(error.into()))?)
    }
}
