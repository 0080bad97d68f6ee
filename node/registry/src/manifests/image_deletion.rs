//! Deletes images as units: each with its tags, platforms, signatures and other attachments.

mod limits;
mod reference;

use roadstead_base::conditions::review;
use roadstead_base::error::{OperationError, RegistryError};
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::boxed;
use roadstead_cluster::image::{self, Deletion, Obstacle};
use roadstead_cluster::metadata::View;
use roadstead_cluster::{Metadata, read, trash};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{ApplyRetention, Removal};
use roadstead_proto::rpc::policy::RetentionTotals;
use roadstead_proto::rpc::state::InUseImage;
use roadstead_proto::rpc::state::trash_record::Cause;

use self::limits::{IMAGES_MAX, TAGS_NAMED_MAX, TAGS_PER_COMMAND};
pub use self::reference::{ShortDigest, Target, Version};
use crate::{WriteAccess, finish_deletion};

/// Returns the ID of a retention run or image deletion that begins now, or 0 if there is no trash.
#[boxed]
pub async fn new_run(metadata: &Metadata) -> Result<u64, roadstead_cluster::Error> {
    let has_trash = trash::period_ms(&metadata.settings().await?) > 0;
    Ok(if has_trash {
        metadata.cluster_time().await?.max(1)
    } else {
        0
    })
}

/// Returns the ID of the image deletion that has moved a manifest to the trash.
#[boxed]
pub async fn run_of(
    metadata: &Metadata,
    repository: &str,
    digest: &str,
) -> Result<Option<u64>, roadstead_cluster::Error> {
    let record = metadata.read(|view| trash::removal_of(view, repository, digest));
    let record = record.await?.filter(|it| it.cause() == Cause::Request);
    Ok(record.map(|it| it.run).filter(|run| *run > 0))
}

/// The deletion of one image.
#[derive(Debug)]
pub struct Planned {
    pub deletion: Deletion,
    /// The sources that run the image, with their workloads.
    pub users: Vec<(String, InUseImage)>,
}

impl Planned {
    /// Returns the names of the sources that run the image.
    pub fn sources(&self) -> Vec<String> {
        self.users.iter().map(|it| it.0.clone()).collect()
    }

    /// Returns the first few of the image's tags.
    pub fn tags(&self) -> Vec<String> {
        self.deletion
            .tags
            .iter()
            .take(TAGS_NAMED_MAX)
            .map(|it| it.tag.clone())
            .collect()
    }
}

/// The deletion of images in one repository. It has not changed anything yet.
#[derive(Debug)]
pub struct Plan {
    repository: RepositoryName,
    pub images: Vec<Planned>,
}

impl Plan {
    /// Plans a deletion. `may_unsign` allows deleting a signature of an immutable image.
    #[boxed]
    pub async fn new(
        metadata: &Metadata,
        repository: &RepositoryName,
        versions: &[Version],
        may_unsign: bool,
    ) -> Result<Self, OperationError> {
        if !(1..=IMAGES_MAX).contains(&versions.len()) {
            return Err(OperationError::Invalid(format!(
                "select from 1 to {IMAGES_MAX} images"
            )));
        }
        let mut digests = Vec::new();
        for version in versions {
            let digest = version.resolve(metadata, repository).await?;
            review::check_removal(metadata, repository.as_str(), Some(&digest))?;
            digests.push(digest);
        }
        let (metadata, name) = (metadata.clone(), repository.to_string());
        let query = move |view: &dyn View| {
            let deletions = match image::plan_deletion(view, &name, &digests, may_unsign)? {
                Ok(deletions) => deletions,
                Err(obstacle) => return Ok(Err(obstacle)),
            };
            let mut images = Vec::new();
            for deletion in deletions {
                let users = image::users(view, &name, &deletion.digest)?;
                images.push(Planned { deletion, users });
            }
            Ok(Ok(images))
        };
        let planned = spawn_blocking(move || metadata.read_local(query)).await??;
        let images = planned.map_err(|obstacle| match obstacle {
            Obstacle::Immutable(refusal) => RegistryError::from(refusal).into(),
            Obstacle::Contained { digest, index } => OperationError::Conflict(format!(
                "{digest} is part of the index {index}; delete that index instead"
            )),
        })?;
        let repository = repository.clone();
        Ok(Self { repository, images })
    }

    /// Returns the bytes by which the repository shrinks.
    pub fn size(&self) -> u64 {
        self.images.iter().map(|image| image.deletion.size).sum()
    }

    pub fn is_in_use(&self) -> bool {
        self.images.iter().any(|image| !image.users.is_empty())
    }

    /// Fails if an image is in use. `option` names the setting with which the caller overrides this.
    pub fn check_unused(&self, option: &str) -> Result<(), OperationError> {
        match self.images.iter().find(|image| !image.users.is_empty()) {
            Some(image) => Err(OperationError::Conflict(format!(
                "{}@{} is in use by {}; pass `{option}` to delete it anyway",
                self.repository,
                image.deletion.digest,
                image.sources().join(", ")
            ))),
            None => Ok(()),
        }
    }

    /// Deletes the images, and returns the ID with which they can be restored.
    #[boxed]
    pub async fn execute(
        &self,
        _: WriteAccess,
        metadata: &Metadata,
    ) -> Result<u64, OperationError> {
        let (repository, mut run) = (self.repository.as_str(), new_run(metadata).await?);
        for Planned { deletion, .. } in &self.images {
            let digest = &deletion.digest;
            let remove = |removals: Vec<Removal>| {
                metadata.execute::<RetentionTotals>(Action::ApplyRetention(ApplyRetention {
                    revision: 0,
                    repository: repository.to_owned(),
                    removals,
                    run,
                    requested: digest.clone(),
                    project_versions: Vec::new(),
                }))
            };
            let mut batches = deletion.tags.chunks(TAGS_PER_COMMAND);
            let last = batches.next_back().unwrap_or_default();
            for batch in batches {
                remove(batch.to_vec()).await?;
            }
            remove([last, &deletion.parts].concat()).await?;
            finish_deletion(metadata, repository, digest).await?;
            if metadata
                .read(|view| read::manifest(view, repository, digest))
                .await?
                .is_some()
            {
                return Err(OperationError::Conflict(format!(
                    "{digest} was tagged or added to an index during its deletion, and was kept"
                )));
            }
            // If a concurrent request came first, one ID must restore what both have deleted.
            run = run_of(metadata, repository, digest).await?.unwrap_or(run);
            tracing::info!(repository, digest, run, "image deleted");
        }
        Ok(run)
    }
}
