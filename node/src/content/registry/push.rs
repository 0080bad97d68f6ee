//! Defines `Push`, the only way to add content to the registry.

use roadstead_proto::platform::Names;
use roadstead_proto::{RepositoryName, UploadId};

use super::Registry;
use super::upload::Uploads;
use crate::auth::Principal;
use crate::base::error::RegistryError;

/// Permission to add content. Obtaining it checks read-only mode, the ownership of the store and
/// free space, so a request is refused before its body is read.
#[derive(Clone, Copy)]
pub(crate) struct Push<'a> {
    pub(super) registry: &'a Registry,
    /// `None` for copies that an operator configured, to which repository classes do not apply.
    pub(super) client: Option<&'a Principal>,
    pub(super) omitted: Option<&'a Names>,
}

impl Registry {
    /// Begins a push by a client.
    pub(crate) fn push_as<'a>(&'a self, client: &'a Principal) -> Result<Push<'a>, RegistryError> {
        let client = Some(client);
        self.push_copy().map(|push| Push { client, ..push })
    }

    /// Begins a push by the cache or by a replication rule.
    pub(crate) fn push_copy(&self) -> Result<Push<'_>, RegistryError> {
        self.check_push()?;
        Ok(Push {
            registry: self,
            client: None,
            omitted: None,
        })
    }

    /// Returns the acknowledged offset of an upload (end-13).
    pub(crate) async fn upload_offset(
        &self,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<u64, RegistryError> {
        self.uploads.status(repository, id).await
    }

    /// Cancels an upload (end-14). This needs no free space.
    pub(crate) async fn cancel_upload(
        &self,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<(), RegistryError> {
        self.policy.check_write()?;
        self.uploads.cancel(repository, id).await
    }
}

impl<'a> Push<'a> {
    /// Lets an index lack the manifests of these platforms. Only a copy may do that.
    pub(crate) fn omitting(self, platforms: &'a Names) -> Self {
        let omitted = Some(platforms);
        Self { omitted, ..self }
    }

    /// Returns the handle that begins, continues and commits uploads.
    pub(crate) fn uploads(self) -> &'a Uploads {
        &self.registry.uploads
    }
}
