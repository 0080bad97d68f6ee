//! Defines `Push`, the only way to add content to the registry.

use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_proto::platform::Names;
use roadstead_proto::{RepositoryName, UploadId};

use crate::Registry;
use crate::upload::Uploads;

/// Permission to add content. Obtaining it checks read-only mode, the ownership of the store and
/// free space, so a request is refused before its body is read.
#[derive(Clone, Copy)]
pub struct Push<'a> {
    pub(crate) registry: &'a Registry,
    /// `None` for copies that an operator configured, to which repository classes do not apply.
    pub(crate) client: Option<&'a Principal>,
    pub(crate) omitted: Option<&'a Names>,
}

impl Registry {
    /// Begins a push by a client.
    pub fn push_as<'a>(&'a self, client: &'a Principal) -> Result<Push<'a>, RegistryError> {
        let client = Some(client);
        self.push_copy().map(|push| Push { client, ..push })
    }

    /// Begins a push by the cache or by a replication rule.
    pub fn push_copy(&self) -> Result<Push<'_>, RegistryError> {
        self.check_push()?;
        Ok(Push {
            registry: self,
            client: None,
            omitted: None,
        })
    }

    /// Returns the acknowledged offset of an upload (end-13).
    #[boxed]
    pub async fn upload_offset(
        &self,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<u64, RegistryError> {
        self.uploads.status(repository, id).await
    }

    /// Cancels an upload (end-14). This needs no free space.
    #[boxed]
    pub async fn cancel_upload(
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
    pub fn omitting(self, platforms: &'a Names) -> Self {
        let omitted = Some(platforms);
        Self { omitted, ..self }
    }

    /// Returns the handle that begins, continues and commits uploads.
    pub fn uploads(self) -> &'a Uploads {
        &self.registry.uploads
    }
}
