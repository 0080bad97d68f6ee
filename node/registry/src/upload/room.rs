//! Refuses an upload as soon as it cannot fit into a quota. `apply` decides again at its commit.

use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::events::notices;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, Table, View};
use roadstead_cluster::{garbage, read, usage};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::{Digest, RepositoryName, UploadId};

use crate::Registry;
use crate::limits::REPEATED_LINKS_MAX;

/// What the quotas leave for the body of one request.
pub struct Room<'a> {
    registry: &'a Registry,
    name: &'a RepositoryName,
    upload: Option<UploadId>,
    /// Empty until the last request of an upload.
    digest: &'a str,
    /// The bytes that earlier requests have sent.
    offset: u64,
    /// The size up to which the blob may fit.
    allowed: u64,
}

impl Registry {
    /// Returns `None` if the repository has no quota.
    pub fn room<'a>(
        &'a self,
        name: &'a RepositoryName,
        upload: Option<UploadId>,
        digest: Option<&'a Digest>,
    ) -> Result<Option<Room<'a>>, RegistryError> {
        self.read_rows(|view| {
            let Some(allowed) = usage::headroom(view, name.as_str())? else {
                return Ok(None);
            };
            let row = upload
                .map(|id| read::upload(view, &id.to_string()))
                .transpose()?
                .flatten();
            Ok(Some(Room {
                registry: self,
                name,
                upload,
                digest: digest.map_or("", Digest::as_str),
                offset: row.map_or(0, |it| it.offset),
                allowed,
            }))
        })
    }
}

impl Room<'_> {
    /// Fails if a body of at least `bytes` cannot fit. `start` is its declared offset.
    #[boxed]
    pub async fn check(&mut self, start: Option<u64>, bytes: u64) -> Result<(), RegistryError> {
        // A repeated chunk adds nothing.
        let size = self
            .offset
            .min(start.unwrap_or(u64::MAX))
            .saturating_add(bytes);
        if size <= self.allowed {
            return Ok(());
        }
        let (metadata, name, digest) = (self.registry.metadata(), self.name.as_str(), self.digest);
        let query = |view: &dyn View| {
            let excess = usage::upload_excess(view, name, digest, size)?;
            let allowed = match (&excess, digest) {
                (Some(excess), "") => largest_repeat(view, name, &excess.prefix)?,
                (Some(_), _) => 0,
                (None, "") => usage::headroom(view, name)?.unwrap_or(u64::MAX),
                (None, _) => u64::MAX,
            };
            Ok((excess, allowed))
        };
        let excess;
        (excess, self.allowed) = Box::pin(metadata.read(query))
            .await
            .map_err(RegistryError::metadata)?;
        let Some(excess) = excess.filter(|_| size > self.allowed) else {
            return Ok(());
        };
        // The refusal stands even if no notice can be recorded.
        let _ = Box::pin(
            metadata.propose(Action::RecordNotice(notices::quota_exceeded(
                name, digest, &excess,
            ))),
        )
        .await;
        Err(roadstead_base::error::policy::quota_exceeded(&excess))
    }

    /// Frees what a refused upload has stored. If this fails, the upload expires.
    pub async fn discard(self) {
        if let Some(id) = self.upload {
            let _ = Box::pin(self.registry.cancel_upload(self.name, id)).await;
        }
    }
}

/// Returns the size of the largest blob that needs no room, and that a client would still upload:
/// a damaged one, or one of another repository under the quota.
fn largest_repeat(view: &dyn View, repository: &str, prefix: &str) -> Result<u64, Fault> {
    let mut largest = 0;
    for start in [keys::links(prefix).bytes(), format!("{prefix}/").as_bytes()] {
        let links = view.scan(Table::Links, start, &[], REPEATED_LINKS_MAX)?;
        if links.len() == REPEATED_LINKS_MAX {
            return Ok(usage::prefix(view, prefix)?.size);
        }
        for (key, _) in links {
            let digest = keys::last_part(&key);
            let blob = garbage::blob(view, &digest)?.unwrap_or_default();
            if blob.size > largest
                && (blob.damaged || !view.has(&keys::link(repository, &digest))?)
            {
                largest = blob.size;
            }
        }
    }
    Ok(largest)
}
