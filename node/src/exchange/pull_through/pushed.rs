//! Tells pushed content from cached content under the same prefix.

use roadstead_cluster::metadata::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View, keys};
use roadstead_cluster::{Error, events, read};
use roadstead_proto::Tag;
use roadstead_proto::rpc::metadata::import_entry::Kind;

use super::limits::SCAN_ROWS;
use super::{Cache, CachedRepository};
use crate::base::agent::CACHE_AGENT;
use crate::base::error::RegistryError;

impl Cache {
    /// Returns a repository of the project `name` that an upstream of that name does not cover.
    pub(crate) fn uncovered_repository(&self, name: &str) -> Result<Option<String>, Error> {
        let start = format!("{name}/");
        self.0.transfers.metadata().read_local(|view| {
            if read::repository(view, name)?.is_some() {
                return Ok(Some(name.to_owned()));
            }
            let mut last = Some(start.clone());
            while let Some(after) = last.take() {
                let page = read::repositories(view, Some(&after), SCAN_ROWS)?;
                for repository in page.items {
                    if !repository.starts_with(&start) {
                        return Ok(None);
                    } else if self.0.config.is_local(&repository) {
                        return Ok(Some(repository));
                    }
                    last = Some(repository);
                }
            }
            Ok(None)
        })
    }
}

impl CachedRepository {
    /// Returns whether a tag was pushed here before the repository became a cache.
    pub(super) fn is_pushed(&self, tag: &Tag) -> Result<bool, RegistryError> {
        let name = self.name.as_str();
        let tag = tag.as_str();
        // Distribution can have filled only a cache that the file configures.
        let is_from_file = self.link().version.is_none();
        self.registry().read_local(|view| {
            let digest = read::tag(view, name, tag)?.unwrap_or_default().digest;
            let is_cached = read::manifest(view, name, &digest)?.is_none_or(|row| row.is_cached)
                || is_set_by_cache(view, name, tag)?
                || is_from_file && is_adopted(view, name, tag, &digest)?;
            Ok(!is_cached)
        })
    }
}

/// Returns whether the cache last set a tag. The upstream's tag can name an image that was pushed.
fn is_set_by_cache(view: &dyn View, repository: &str, tag: &str) -> Result<bool, Fault> {
    let change = events::tag_history(view, repository, tag, u64::MAX, 1)?.pop();
    let caller = change.and_then(|event| event.caller);
    Ok(caller.is_some_and(|caller| caller.address.is_empty() && caller.user_agent == CACHE_AGENT))
}

/// Returns whether the image of a tag comes from Distribution's tree.
fn is_adopted(view: &dyn View, repository: &str, tag: &str, digest: &str) -> Result<bool, Fault> {
    let mark = view.row(&keys::import::mark(repository, Kind::Tag, tag))?;
    Ok(mark.is_some_and(|mark| mark.digest == digest)
        || view.has(&keys::import::mark(repository, Kind::Manifest, digest))?)
}
