//! Prevents content that the first import has not indexed yet from being reported as missing.

use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::content::import::state;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_distribution::import::{Importer, Tree};
use roadstead_proto::rpc::metadata::import_entry::Kind;
use roadstead_proto::rpc::state::Import;
use roadstead_proto::rpc::state::import::Phase;
use roadstead_proto::{Reference, RepositoryName};
use roadstead_remote::sites::sync::Topic;

use crate::Shared;
use crate::request::routes::Endpoint;

/// An import that was unfinished when a request arrived.
pub struct Importing<'a> {
    importer: &'a Importer,
    import: Import,
}

impl<'a> Importing<'a> {
    pub fn current(shared: &'a Shared) -> Result<Option<Self>, RegistryError> {
        let Some(importer) = &shared.importer else {
            return Ok(None);
        };
        let import = importer
            .metadata()
            .read_rows(|view| state(view))
            .map_err(RegistryError::metadata)?;
        let is_running = matches!(import.phase(), Phase::Images | Phase::Links);
        Ok(is_running.then_some(Self { importer, import }))
    }

    /// A node that replaces Distribution should get no traffic until it can serve every image.
    pub(crate) fn blocks_readiness(&self) -> bool {
        self.import.is_automatic && self.lacks_images()
    }

    fn lacks_images(&self) -> bool {
        self.import.phase() == Phase::Images
    }

    /// Once clients can delete, an entry that was imported may really be missing.
    fn was_imported(
        &self,
        repository: &RepositoryName,
        kind: Kind,
        name: &str,
    ) -> Result<bool, RegistryError> {
        let key = keys::import::mark(repository.as_str(), kind, name);
        let mark = self.importer.metadata().read_rows(|view| view.row(&key));
        Ok(!self.lacks_images() && mark.map_err(RegistryError::metadata)?.is_some())
    }

    fn tree(&self) -> Tree<'a> {
        self.importer.tree(&self.import)
    }

    /// Refuses listings, which would be incomplete, and deletes, which the import could undo.
    pub(crate) async fn admit(
        &self,
        endpoint: &Endpoint,
        method: &str,
    ) -> Result<(), RegistryError> {
        let repository = match (endpoint, method) {
            _ if !self.lacks_images() => return Ok(()),
            (Endpoint::Catalog | Endpoint::Changes, "GET" | "HEAD") => {
                return Err(RegistryError::Importing);
            }
            (Endpoint::Tags(name) | Endpoint::Referrers(name, _), "GET" | "HEAD")
            | (Endpoint::Sync(name, Topic::Listing), "GET")
            | (Endpoint::Blob(name, _) | Endpoint::Manifest(name, _), "DELETE") => name,
            _ => return Ok(()),
        };
        self.check_complete(repository).await
    }

    /// Fails with a retryable error if the import may still add images to a repository.
    #[boxed]
    pub async fn check_complete(&self, name: &RepositoryName) -> Result<(), RegistryError> {
        if !self.lacks_images() {
            return Ok(());
        }
        retry_if(self.tree().has_directory(name.as_str()).await)
    }

    /// Fails with a retryable error if `error` reports content as missing that exists in
    /// Distribution's storage tree.
    pub(crate) async fn confirm(
        &self,
        endpoint: &Endpoint,
        error: &RegistryError,
    ) -> Result<(), RegistryError> {
        use RegistryError as E;
        let tree = self.tree();
        retry_if(match (endpoint, error) {
            (Endpoint::Blob(name, digest), E::BlobUnknown(_)) => {
                tree.has_link(name.as_str(), Kind::Blob, digest.as_str())
                    .await
            }
            (Endpoint::Manifest(name, reference), E::ManifestUnknown(_)) => {
                let kind = match reference {
                    Reference::Tag(_) => Kind::Tag,
                    Reference::Digest(_) => Kind::Manifest,
                };
                let reference = reference.to_string();
                if self.was_imported(name, kind, &reference)? {
                    return Ok(());
                }
                tree.has_link(name.as_str(), kind, &reference).await
            }
            (Endpoint::Manifest(name, _), E::ManifestBlobsUnknown(_)) => {
                tree.has_directory(name.as_str()).await
            }
            _ => Ok(false),
        })
    }
}

fn retry_if(is_in_tree: roadstead_storage::Result<bool>) -> Result<(), RegistryError> {
    if is_in_tree.map_err(RegistryError::store)? {
        return Err(RegistryError::Importing);
    }
    Ok(())
}
