//! Use cases for whole repositories: listing and deletion.

mod lists;
pub(crate) mod repository_actor;
mod visibility;
mod write_order;

use roadstead_cluster::boxed;
use std::time::Duration;

use roadstead_base::conditions::review;
use roadstead_base::error::{RegistryError, Source};
use roadstead_base::runtime::leader::LeaderWorker;
use roadstead_cluster::{Metadata, garbage, read};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{self as command, ContinueDeletion, DeleteRepository};
use roadstead_proto::rpc::state::Repository;

use crate::limits::{DELETIONS_RESUMED, DELETIONS_SCAN_INTERVAL};
use crate::{WriteAccess, finish_deletion};

/// Lists up to `limit` repositories after `last`, including those being deleted.
#[boxed]
pub async fn list(
    metadata: &Metadata,
    last: &str,
    limit: usize,
) -> Result<Vec<(String, Repository)>, RegistryError> {
    let from = garbage::after(last);
    let found = metadata.read(|view| garbage::repositories(view, &from, limit));
    let page = found.await.map_err(RegistryError::metadata)?;
    confirm_overview(metadata).await?;
    Ok(page.items)
}

/// Waits until nothing that was read for an operator's listing can be lost. A full store is the
/// exception, because the operator needs these listings to choose what to delete.
#[boxed]
pub async fn confirm_overview(metadata: &Metadata) -> Result<(), RegistryError> {
    match metadata.confirm_registry().await {
        Err(roadstead_cluster::Error::Unarchived { full: Some(_), .. }) => Ok(()),
        confirmed => confirmed.map_err(RegistryError::metadata),
    }
}

async fn find(
    metadata: &Metadata,
    name: &RepositoryName,
) -> Result<Option<Repository>, RegistryError> {
    let row = metadata.read(|view| garbage::repository(view, name.as_str()));
    row.await.map_err(RegistryError::metadata)
}

/// A repository deletion in progress. If it is dropped, [`DeletionResumer`] completes it.
pub struct Deletion {
    metadata: Metadata,
    name: RepositoryName,
    before: Repository,
}

impl Deletion {
    /// Starts the deletion, or joins one in progress. The repository then reads as absent. With
    /// `purge`, its content skips the trash.
    #[boxed]
    pub async fn begin(
        _: WriteAccess,
        metadata: Metadata,
        name: RepositoryName,
        purge: bool,
    ) -> Result<Self, RegistryError> {
        let Some(before) = find(&metadata, &name).await? else {
            let confirmed = metadata.confirm_repository(name.as_str()).await;
            confirmed.map_err(RegistryError::metadata)?;
            return Err(RegistryError::NameUnknown(name));
        };
        if !before.deleting {
            review::check_removal(&metadata, name.as_str(), None)?;
            tracing::info!(repository = %name, "deleting repository");
            let repository = name.to_string();
            let action = Action::DeleteRepository(DeleteRepository { repository, purge });
            // An unknown repository means that a concurrent deletion finished first.
            if let Err(error) = metadata.execute::<()>(action).await
                && error.reason() != Some(Reason::RepositoryUnknown)
            {
                return Err(error.into());
            }
        }
        Ok(Self {
            metadata,
            name,
            before,
        })
    }

    /// Deletes the content in bounded steps, reporting what remains before each one.
    pub async fn finish(self, remaining: impl Fn(&Repository)) -> Result<(), RegistryError> {
        remaining(&self.before);
        loop {
            let step = ContinueDeletion {
                repository: self.name.to_string(),
                digest: String::new(),
            };
            let progress: command::Deletion = self
                .metadata
                .execute(Action::ContinueDeletion(step))
                .await?;
            if progress.is_finished {
                return Ok(());
            }
            let row = find(&self.metadata, &self.name).await?;
            remaining(&row.unwrap_or_default());
        }
    }
}

/// Completes repository and manifest deletions that a restart or an outage interrupted.
pub struct DeletionResumer {
    metadata: Metadata,
    /// Deletions found by the previous step. One that is still there is considered interrupted.
    seen: Option<Vec<(String, String)>>,
}

impl DeletionResumer {
    pub fn new(metadata: Metadata) -> Self {
        Self {
            metadata,
            seen: None,
        }
    }
}

impl LeaderWorker for DeletionResumer {
    const NAME: &'static str = "deletions";
    const HAS_LONG_STEPS: bool = true;

    fn elected(&mut self) {
        self.seen = None;
    }

    async fn step(&mut self) -> Result<Duration, Source> {
        let found = self
            .metadata
            .read(|view| read::deletions(view, DELETIONS_RESUMED));
        let found = found.await?;
        for deletion @ (repository, digest) in &found {
            if self
                .seen
                .as_ref()
                .is_none_or(|seen| seen.contains(deletion))
            {
                tracing::info!(%repository, %digest, "resuming interrupted deletion");
                finish_deletion(&self.metadata, repository, digest).await?;
            }
        }
        self.seen = Some(found);
        Ok(DELETIONS_SCAN_INTERVAL)
    }
}
