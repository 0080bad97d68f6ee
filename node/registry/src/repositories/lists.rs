//! Lists tags, repositories and referrers.

use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::View;
use roadstead_cluster::read::{self, NamedManifest, Page};
use roadstead_proto::{Digest, RepositoryName};

use crate::Registry;

impl Registry {
    /// Lists at most `limit` tags after `last` (end-8).
    #[boxed]
    pub async fn tags(
        &self,
        repository: &RepositoryName,
        last: Option<&str>,
        limit: usize,
    ) -> Result<Page<String>, RegistryError> {
        let name = repository.as_str();
        let query = |view: &dyn View| read::tags(view, name, last, limit);
        let found = self
            .metadata
            .read(query)
            .await
            .map_err(RegistryError::metadata)?;
        self.confirm_listing(repository).await?;
        found.ok_or_else(|| RegistryError::NameUnknown(repository.clone()))
    }

    /// Lists at most `limit` repositories after `last`.
    #[boxed]
    pub async fn catalog(
        &self,
        last: Option<&str>,
        limit: usize,
    ) -> Result<Page<String>, RegistryError> {
        let query = |view: &dyn View| read::repositories(view, last, limit);
        let page = self.metadata.read(query).await;
        let page = page.map_err(RegistryError::metadata)?;
        let confirmed = self.metadata.confirm_registry().await;
        confirmed.map_err(RegistryError::metadata)?;
        Ok(page)
    }

    /// Lists at most `limit` manifests after `last` whose subject is `subject` (end-12).
    #[boxed]
    pub async fn referrers(
        &self,
        repository: &RepositoryName,
        subject: &Digest,
        last: Option<&str>,
        limit: usize,
    ) -> Result<Page<NamedManifest>, RegistryError> {
        let (name, subject) = (repository.as_str(), subject.as_str());
        let query = |view: &dyn View| read::referrers(view, name, subject, last, limit);
        let page = self.metadata.read(query).await;
        let page = page.map_err(RegistryError::metadata)?;
        self.confirm_listing(repository).await?;
        Ok(page)
    }
}
