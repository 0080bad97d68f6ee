//! Tells operators where the registry's data is.

use roadstead_cluster::boxed;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::metadata::content::import;
use roadstead_proto::rpc::admin::StorePrefixes;
use roadstead_proto::rpc::state::store_move::Phase;
use roadstead_storage::path::DISTRIBUTION_PREFIX;
use roadstead_storage::path::distribution::Layout;

use super::{Error, Mover};

/// The prefix of everything that the registry writes to a store.
const OWN_PREFIX: &str = "roadstead/v1/";

impl Mover {
    /// Returns the parts of the stores that a backup of the blobs must include.
    #[boxed]
    pub async fn backup_prefixes(&self) -> Result<Vec<StorePrefixes>, Error> {
        let locations = match self.state().await? {
            Some(current) if current.phase() != Phase::Ended => {
                vec![current.source, current.target]
            }
            Some(ended) if self.serves_from_next() => vec![ended.target],
            _ => vec![self.configured.location.clone()],
        };
        let imported = self
            .metadata()
            .read_local(|view| import::state(view))?
            .prefix;
        Ok(locations
            .into_iter()
            .map(|location| StorePrefixes {
                prefixes: prefixes(&location, &imported),
                location,
            })
            .collect())
    }

    /// Returns the data directory, if it is on the file system of a store.
    #[boxed]
    pub async fn datadir_beside(&self, store: &str) -> Option<String> {
        let (scratch, store) = (self.metadata().scratch_directory(), store.to_owned());
        let compare = move || {
            let device = |path: &Path| Some(std::fs::metadata(path).ok()?.dev());
            let datadir = scratch.parent()?;
            (device(datadir)? == device(Path::new(&store))?).then(|| datadir.display().to_string())
        };
        // The store may be a mount that hangs.
        tokio::time::timeout(super::limits::MEMBER_TIMEOUT / 4, spawn_blocking(compare))
            .await
            .ok()?
            .ok()?
    }
}

fn prefixes(location: &str, imported: &str) -> Vec<String> {
    // Only the root of an Azure container has the names of Distribution 2.x, which start with a slash.
    let is_container = location.starts_with("azure://") && location.ends_with('/');
    let imported = match imported {
        "" => None,
        _ if is_container && imported == Layout::azure_v2().prefix() => {
            Some(format!("/{DISTRIBUTION_PREFIX}"))
        }
        _ => Some(imported.to_owned()),
    };
    [OWN_PREFIX.to_owned()]
        .into_iter()
        .chain(imported)
        .collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_names_of_azure_2_keep_their_slash_only_in_the_root_of_a_container() {
        let key = "azure-v2/docker/registry/v2/";
        for (location, name) in [
            ("azure://a/c/", "/docker/registry/v2/"),
            ("azure://a/c/root", key),
            ("s3://b/", key),
        ] {
            assert_eq!(super::prefixes(location, key), ["roadstead/v1/", name]);
        }
    }
}
