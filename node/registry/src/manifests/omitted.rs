//! The platforms that a copy has left out of an index on purpose, unlike those that are lost.

use std::collections::BTreeMap;

use roadstead_base::error::RegistryError;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{deleted, read};
use roadstead_proto::platform::{self, Names};
use roadstead_proto::rpc::metadata::PutManifest;
use roadstead_proto::rpc::state::Manifest;
use roadstead_proto::{Digest, RepositoryName};
use roadstead_remote::Document;

use crate::limits::{OMITTED_MAX, OMITTING_INDEXES_MAX};
use crate::{Registry, StoredManifest};

/// The platforms of each manifest that an index omits, by digest.
pub(crate) type Omitted = BTreeMap<String, Names>;

/// Returns what an index still omits. A manifest that has arrived since does not count, even if it
/// was deleted afterwards.
pub fn of_row(view: &dyn View, repository: &str, index: &Manifest) -> Result<Omitted, Fault> {
    let mut omitted = Omitted::new();
    for (digest, names) in &index.omitted {
        if read::manifest(view, repository, digest)?.is_none()
            && deleted::of(view, repository, digest)?
                .is_none_or(|it| it.at_unix_ms <= index.pushed_at_unix_ms)
        {
            omitted.insert(digest.clone(), platform::split(names));
        }
    }
    Ok(omitted)
}

/// Like [`of_row`], for a manifest that may not exist.
pub(crate) fn of(view: &dyn View, repository: &str, digest: &str) -> Result<Omitted, Fault> {
    let row = read::manifest(view, repository, digest)?;
    of_row(view, repository, &row.unwrap_or_default())
}

pub fn names(omitted: &Omitted) -> Names {
    omitted.values().flatten().cloned().collect()
}

impl Registry {
    /// Returns the platforms that an index omits, once it has been read.
    pub fn omitted_platforms(
        &self,
        repository: &RepositoryName,
        index: &str,
    ) -> Result<Names, RegistryError> {
        let omitted = self.read_rows(|view| of(view, repository.as_str(), index))?;
        Ok(names(&omitted))
    }

    /// Parses a manifest that is to be copied, so that the copy may omit what it omits.
    pub fn document(
        &self,
        repository: &RepositoryName,
        stored: StoredManifest,
    ) -> Result<Document, RegistryError> {
        let mut document = stored.parse()?;
        if document.children().next().is_some() {
            document.omitted = self.omitted_platforms(repository, document.digest.as_str())?;
        }
        Ok(document)
    }

    /// Returns the platforms of an absent manifest, if an index omits it.
    pub fn omitted_as(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Names>, RegistryError> {
        let (repository, digest) = (repository.as_str(), digest.as_str());
        self.read_local(|view| {
            let indexes = keys::references(repository, digest);
            for key in view.keys(&indexes, &[], OMITTING_INDEXES_MAX)? {
                if let Some(names) = of(view, repository, &keys::last_part(&key))?.remove(digest) {
                    return Ok(Some(names));
                }
            }
            Ok(None)
        })
    }

    /// Lets the copy of an index lack the manifests of these platforms.
    pub(crate) fn allow_omission(
        put: &mut PutManifest,
        platforms: &Names,
    ) -> Result<(), RegistryError> {
        let entries = platform::unwanted_entries(&put.body, |name| !platforms.contains(name));
        for content in put.contents.iter().filter(|it| it.is_manifest) {
            if let Some(names) = entries.get(&content.digest.parse()?) {
                let names = platform::join(names);
                put.omitted.insert(content.digest.clone(), names);
            }
        }
        if put.omitted.len() > OMITTED_MAX {
            return Err(RegistryError::ManifestForbidden(format!(
                "cannot store only some platforms of an index: it omits more than {OMITTED_MAX} \
                 manifests"
            )));
        }
        Ok(())
    }
}
