//! Public methods of earlier releases. New code adds content through `Push`.

use bytes::Bytes;
use roadstead_proto::{Digest, MediaType, RepositoryName, Tag};

use super::upload::Uploads;
use super::{Provenance, Pushed, Registry};
use crate::base::error::RegistryError;

impl Registry {
    /// Returns the uploads in progress. The caller must call [`Self::check_push`] before it adds
    /// content through them.
    pub fn uploads(&self) -> &Uploads {
        &self.uploads
    }

    /// Links a blob of another repository (end-11). Returns `false` if there is none to link.
    pub async fn mount_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool, RegistryError> {
        self.push_copy()?.mount_blob(repository, digest, from).await
    }

    /// Stores a manifest and sets `tags` (end-7). If `expected` is set, the body must have that
    /// digest.
    pub async fn put_manifest(
        &self,
        repository: &RepositoryName,
        expected: Option<&Digest>,
        tags: &[Tag],
        declared: Option<&MediaType>,
        body: Bytes,
    ) -> Result<Pushed, RegistryError> {
        let push = self.push_copy()?;
        push.put_manifest(
            Provenance::Client,
            repository,
            expected,
            tags,
            declared,
            body,
        )
        .await
    }
}
