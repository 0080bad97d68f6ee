//! Keeps reads from revealing writes that could still be lost.
//!
//! With a synchronous archive, a command is applied before it is durable. A client that saw its
//! effect would skip its retry. A read is therefore confirmed after it was made: if an unarchived
//! command may have affected it, it waits for the archive. Other reads do not wait, so a store that
//! rejects writes does not stop pulls.

use crate::boxed;
use std::collections::HashMap;

use futures::FutureExt as _;
use prost::Message;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::raft::Entry;
use roadstead_proto::rpc::raft::entry::Payload;

use super::Metadata;
use super::archive::is_acknowledged;
use crate::error::Error;
use crate::limits::{UNARCHIVED_NAMES_MAX, UNARCHIVED_SCAN_BYTES};
use crate::metadata::Fault;

/// The part of the registry that a read depends on.
#[derive(Clone, Copy, Debug)]
enum Scope<'a> {
    /// The presence of a tag or digest in a repository.
    Found(&'a str, &'a str),
    Repository(&'a str),
    Registry,
}

/// For each scope, the last log entry that changed it. Reads fill it from the log on demand.
#[derive(Debug, Default)]
pub(super) struct Changes {
    scanned: u64,
    /// The last change of any scope.
    latest: u64,
    /// The last change that counts for every scope.
    unscoped: u64,
    /// By repository and by the tag or digest that was added. The empty name is any change.
    names: HashMap<(String, String), u64>,
}

impl Changes {
    fn record(&mut self, index: u64, action: &Action) {
        let (repository, added): (_, Vec<&String>) = match action {
            Action::PutManifest(put) => {
                let names = put.tags.iter().chain([&put.digest]);
                (&put.repository, names.collect())
            }
            Action::SetTag(set) => (&set.repository, vec![&set.tag]),
            Action::CommitUpload(commit) => (&commit.repository, vec![&commit.digest]),
            Action::MountBlob(mount) => (&mount.repository, vec![&mount.digest]),
            Action::DeleteTag(delete) => (&delete.repository, Vec::new()),
            Action::DeleteManifest(delete) => (&delete.repository, Vec::new()),
            Action::DeleteBlob(delete) | Action::DeleteLastBlob(delete) => {
                (&delete.repository, Vec::new())
            }
            Action::DeleteRepository(delete) => (&delete.repository, Vec::new()),
            Action::ContinueDeletion(step) => (&step.repository, Vec::new()),
            Action::ApplyRetention(apply) => (&apply.repository, Vec::new()),
            Action::FinishScan(finish) => match &finish.lease {
                Some(lease) => (&lease.repository, Vec::new()),
                None => return,
            },
            Action::PurgeTrash(purge) => (&purge.repository, Vec::new()),
            action if !is_acknowledged(action) || leaves_content(action) => return,
            _ => return self.record_unscoped(index),
        };
        if self.names.len() + added.len() >= UNARCHIVED_NAMES_MAX {
            return self.record_unscoped(index);
        }
        self.latest = index;
        for name in added.into_iter().cloned().chain([String::new()]) {
            self.names.insert((repository.clone(), name), index);
        }
    }

    fn record_unscoped(&mut self, index: u64) {
        (self.latest, self.unscoped) = (index, index);
        self.names.clear();
    }

    fn last(&self, scope: Scope<'_>) -> u64 {
        let (repository, name) = match scope {
            Scope::Found(repository, name) => (repository, name),
            Scope::Repository(repository) => (repository, ""),
            Scope::Registry => return self.latest,
        };
        let named = self.names.get(&(repository.to_owned(), name.to_owned()));
        named.map_or(self.unscoped, |index| *index)
    }
}

/// Whether a command changes no repository. An unlisted command delays every read.
fn leaves_content(action: &Action) -> bool {
    matches!(
        action,
        Action::StartNode(_)
            | Action::ConfirmVerified(_)
            | Action::ChangeSettings(_)
            | Action::RaiseFeatureLevel(_)
            | Action::ClaimUpload(_)
            | Action::RequestScans(_)
            | Action::ChangeMove(_)
            | Action::OpenCursor(_)
            | Action::DeleteCursor(_)
            | Action::SetDescription(_)
            | Action::SetPolicy(_)
            | Action::CreateRobot(_)
            | Action::RotateRobot(_)
            | Action::RevokeRobot(_)
            | Action::PublishSigningKey(_)
            | Action::ChangeAccount(_)
            | Action::ChangeInUse(_)
            | Action::ChangeResources(_)
    )
}

impl Metadata {
    /// Confirms a completed read that found the tag or digest `name` in `repository`.
    ///
    /// # Errors
    /// [`Error::Unarchived`] or [`Error::Superseded`]. The result must then not be revealed.
    #[boxed]
    pub async fn confirm_found(&self, repository: &str, name: &str) -> Result<(), Error> {
        self.confirm(Scope::Found(repository, name)).await
    }

    /// Confirms a completed read that listed `repository`, or found something absent from it.
    ///
    /// # Errors
    /// As [`Self::confirm_found`].
    #[boxed]
    pub async fn confirm_repository(&self, repository: &str) -> Result<(), Error> {
        self.confirm(Scope::Repository(repository)).await
    }

    /// Confirms a completed read of any content.
    ///
    /// # Errors
    /// As [`Self::confirm_found`].
    #[boxed]
    pub async fn confirm_registry(&self) -> Result<(), Error> {
        self.confirm(Scope::Registry).await
    }

    async fn confirm(&self, scope: Scope<'_>) -> Result<(), Error> {
        self.check_owner()?;
        match self.archive().durable_index() {
            // Boxed, because every pull carries this future and few nodes take this path.
            Some(archived) => self.wait_if_changed(scope, archived).boxed().await,
            None => Ok(()),
        }
    }

    async fn wait_if_changed(&self, scope: Scope<'_>, archived: u64) -> Result<(), Error> {
        let applied = self.applied_index()?;
        if applied <= archived {
            return Ok(());
        }
        // At 0, the archiver has not found the end of the archive yet.
        if archived == 0 || self.last_change(scope, archived, applied).await? > archived {
            self.archived().await?;
        }
        Ok(())
    }

    async fn last_change(
        &self,
        scope: Scope<'_>,
        archived: u64,
        applied: u64,
    ) -> Result<u64, Error> {
        let mut changes = self.shared.changes.lock().await;
        if changes.scanned < applied {
            changes.names.retain(|_, index| *index > archived);
            changes.scanned = changes.scanned.max(archived);
        }
        while changes.scanned < applied {
            let (first, count) = (changes.scanned + 1, applied - changes.scanned);
            let entries = self.applied_entries(first, count, UNARCHIVED_SCAN_BYTES);
            let entries = entries.await?;
            if entries.is_empty() {
                // The log was purged.
                changes.record_unscoped(applied);
                changes.scanned = applied;
            }
            for (index, entry) in (first..).zip(entries) {
                let entry = Entry::decode(entry).map_err(|error| Fault::Read(error.into()))?;
                if let Some(Payload::Command(command)) = &entry.payload
                    && let Some(action) = &command.action
                {
                    changes.record(index, action);
                }
                changes.scanned = index;
            }
        }
        Ok(changes.last(scope))
    }
}
