//! Removes or keeps what the upstream has deleted.
//!
//! Nothing records that a kept tag is gone. Each node learns that from the upstream, so a tag that
//! returns needs no repair.

use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_cluster::{image, read};
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::{Digest, Reference, Tag};
use roadstead_remote::optional;
use tokio::time::timeout;

use crate::limits::GONE_CHECK_TIMEOUT;
use crate::{CacheError, CachedRepository};

impl CachedRepository {
    /// Returns whether `keepdeleted` covers an image, or an attachment of `subject`. A signature
    /// that was deleted without its image is revoked, and is not kept.
    pub(crate) async fn keeps_deleted(&self, subject: Option<Digest>) -> Result<bool, CacheError> {
        match subject {
            Some(subject) if self.upstream().keeps_deleted => {
                self.is_gone(&Reference::Digest(subject)).await
            }
            _ => Ok(self.upstream().keeps_deleted),
        }
    }

    /// Returns whether only `keepdeleted` keeps a stored tag, if the upstream confirms that quickly.
    #[boxed]
    pub async fn is_kept(&self, tag: &Tag) -> bool {
        if !self.upstream().keeps_deleted || self.is_pushed(tag).await.unwrap_or(true) {
            return false;
        }
        let reference = Reference::Tag(tag.clone());
        let is_gone = timeout(GONE_CHECK_TIMEOUT, Box::pin(self.is_gone(&reference)));
        matches!(is_gone.await, Ok(Ok(true)))
    }

    async fn is_gone(&self, reference: &Reference) -> Result<bool, CacheError> {
        let (client, name) = self.origin()?;
        // `HEAD` comes first, because a successful `GET` would count as a pull.
        let head = optional(client.resolve(&name, reference).await)?;
        Ok(head.is_none() && client.confirms_absence(&name, reference, None).await?)
    }

    /// Removes a tag or manifest that the upstream has deleted, unless it was pushed here.
    pub(crate) async fn forget_if_deleted(
        &self,
        reference: &Reference,
        digest: &str,
    ) -> Result<(), CacheError> {
        let (client, name) = self.origin()?;
        let row = self
            .state
            .transfers
            .metadata()
            .read_local(|view| read::manifest(view, self.name.as_str(), digest));
        let is_cached = row
            .map_err(RegistryError::metadata)?
            .is_some_and(|row| row.is_cached);
        // An image in use outlives its upstream, and the pull gate needs its signatures.
        let is_needed = self
            .registry()
            .read_local(|view| image::belongs_to_used(view, self.name.as_str(), digest))?;
        if is_cached && !is_needed && client.confirms_absence(&name, reference, None).await? {
            match self
                .registry()
                .delete_copy(&self.name, reference, Cause::CacheEviction, None)
                .await
            {
                // An image that is in use or immutable outlives its upstream.
                Ok(()) | Err(RegistryError::Denied(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}
