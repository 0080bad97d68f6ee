//! Operations on the links of blobs: look up, mount and delete.

pub mod blob_cache;
pub(crate) mod blob_pulls;
pub mod cache_warming;
pub mod damage;
pub(crate) mod download;
pub mod object;
pub mod recheck;
pub(crate) mod transfer;

use roadstead_base::conditions::review;
use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::View;
use roadstead_cluster::read::{self, LinkedBlob};
use roadstead_cluster::{CommandError, Seen};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{DeleteBlob, MountBlob, RenewHold};
use roadstead_proto::{Digest, RepositoryName};

use crate::limits::MOUNT_SOURCES_MAX;
use crate::{Push, Registry, found_or, outage};

/// Returns whether a blob can be confirmed without renewing its hold or requiring another push.
fn needs_no_write(linked: &LinkedBlob) -> bool {
    linked.hold_until_ms.is_none() && !linked.blob.damaged
}

impl Registry {
    /// Looks up a repository's blob in the metadata. Also returns cluster time, if the read barrier
    /// supplied it.
    pub(crate) async fn linked_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(Seen<LinkedBlob>, Option<u64>), RegistryError> {
        let (name, text) = (repository.as_str(), digest.as_str());
        let query = |view: &dyn View| read::blob(view, name, text);
        let (seen, read_at_ms) = self
            .read_usable(query, |found| found.as_ref().is_some_and(needs_no_write))
            .await?;
        self.confirm_lookup(repository, text, seen.found.is_some())
            .await?;
        let seen = found_or(seen, || RegistryError::BlobUnknown(digest.clone()))?;
        Ok((seen, read_at_ms))
    }

    /// Returns the size of a blob (end-2, `HEAD`). A client may rely on a successful `HEAD` for one
    /// grace period, so this renews the hold if less than that remains.
    #[boxed]
    pub async fn stat_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<u64, RegistryError> {
        let (Seen { found, is_local }, read_at_ms) = self.linked_blob(repository, digest).await?;
        if found.blob.damaged && is_local {
            // Local state may be stale, and the blob may have been repaired since.
            return Err(outage());
        }
        if found.blob.damaged {
            // Report the blob as absent, so that clients push it again.
            return Err(RegistryError::BlobUnknown(digest.clone()));
        }
        if let Some(hold_until_ms) = found.hold_until_ms {
            if is_local {
                return Err(outage());
            }
            let (now_ms, grace_ms) = self.now_and_grace(read_at_ms).await?;
            let is_due = hold_until_ms.saturating_sub(now_ms) < grace_ms;
            if is_due && !self.renew_hold(repository, digest).await? {
                return Err(RegistryError::BlobUnknown(digest.clone()));
            }
        }
        Ok(found.blob.size)
    }

    /// Renews the hold of a blob, or resets the age of an unreferenced manifest. Returns `false` if
    /// it no longer exists.
    pub(crate) async fn renew_hold(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, RegistryError> {
        let digests = vec![digest.to_string()];
        let renew = RenewHold {
            repository: repository.to_string(),
            digests,
        };
        match self.metadata.execute(Action::RenewHold(renew)).await {
            Ok(()) => Ok(true),
            Err(error) if error.reason() == Some(Reason::BlobUnknown) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Removes a blob from a repository (end-10).
    #[boxed]
    pub async fn delete_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(), RegistryError> {
        self.policy.check_delete()?;
        let delete = DeleteBlob {
            repository: repository.to_string(),
            digest: digest.to_string(),
        };
        match self.metadata.execute(Action::DeleteBlob(delete)).await {
            Ok(()) => Ok(()),
            Err(error) if error.reason() == Some(Reason::BlobUnknown) => {
                Err(RegistryError::BlobUnknown(digest.clone()))
            }
            Err(CommandError::Refused(refusal)) if refusal.reason() == Reason::StillReferenced => {
                Err(RegistryError::StillReferenced {
                    digest: digest.clone(),
                    manifests: refusal.digests,
                })
            }
            Err(error) => Err(error.into()),
        }
    }
}

impl Push<'_> {
    /// Links a blob from another repository (end-11). Returns `false` if there is none to link, in
    /// which case the client uploads it.
    #[boxed]
    pub async fn mount_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool, RegistryError> {
        let metadata = &self.registry.metadata;
        let sources = match from {
            Some(from) => vec![from.to_string()],
            None => {
                let text = digest.as_str();
                let query = |view: &dyn View| read::holders_of_blob(view, text, MOUNT_SOURCES_MAX);
                metadata
                    .read(query)
                    .await
                    .map_err(RegistryError::metadata)?
            }
        };
        self.registry.check_metadata().await?;
        for from in sources {
            // The target may be outside the scope of the block list.
            if self
                .registry
                .pull_rules
                .is_blocked(&from.parse()?, digest)?
                || review::has_content(metadata, &from, digest.as_str())?
            {
                continue;
            }
            let mount = MountBlob {
                repository: repository.to_string(),
                from,
                digest: digest.to_string(),
            };
            match metadata.execute(Action::MountBlob(mount)).await {
                Ok(()) => return Ok(true),
                Err(error) if error.reason() == Some(Reason::BlobUnknown) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(false)
    }
}
