//! Tells pushed content from cached content under the same prefix.

use roadstead_base::error::RegistryError;
use roadstead_base::net::agent::CACHE_AGENT;
use roadstead_cluster::metadata::content::import;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Error, events, read};
use roadstead_proto::Tag;
use roadstead_proto::rpc::metadata::import_entry::Kind;
use roadstead_storage::Error as StoreError;
use roadstead_storage::path::distribution::Layout;
use tokio::time::timeout_at;

use crate::limits::SCAN_ROWS;
use crate::{Cache, CachedRepository};

impl Cache {
    /// Returns a repository of the project `name` that an upstream of that name does not cover.
    pub fn uncovered_repository(&self, name: &str) -> Result<Option<String>, Error> {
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

/// Where the value of a tag comes from.
enum Origin {
    Cache,
    Import(Layout),
    Push,
}

impl CachedRepository {
    /// Returns whether a tag was pushed, here or to Distribution, before the repository became a cache.
    pub(crate) async fn is_pushed(&self, tag: &Tag) -> Result<bool, RegistryError> {
        let name = self.name.as_str();
        let origin = self
            .registry()
            .read_local(|view| origin(view, name, tag.as_str()))?;
        Ok(match origin {
            Origin::Cache => false,
            Origin::Import(layout) => !Box::pin(self.was_mirror(&layout)).await,
            Origin::Push => true,
        })
    }

    /// Returns whether Distribution filled the imported tree as a cache. In doubt, it did not.
    async fn was_mirror(&self, layout: &Layout) -> bool {
        let check = || async move {
            match self
                .registry()
                .store()
                .size(&layout.scheduler_state()?)
                .await
            {
                Err(StoreError::NotFound { .. }) => Ok(false),
                size => size.map(|_| true),
            }
        };
        let checked = timeout_at(self.deadline, self.state.was_mirror.get_or_try_init(check));
        matches!(checked.await, Ok(Ok(true)))
    }
}

fn origin(view: &dyn View, repository: &str, tag: &str) -> Result<Origin, Fault> {
    let digest = read::tag(view, repository, tag)?.unwrap_or_default().digest;
    if read::manifest(view, repository, &digest)?.is_none_or(|row| row.is_cached) {
        return Ok(Origin::Cache);
    }
    // The upstream's tag can name an image that was pushed. An import leaves no event.
    let change = events::tag_history(view, repository, tag, u64::MAX, 1)?.pop();
    let caller = change
        .filter(|event| event.digest == digest)
        .and_then(|event| event.caller);
    Ok(match caller {
        Some(it) if it.address.is_empty() && it.user_agent == CACHE_AGENT => Origin::Cache,
        None if is_adopted(view, repository, tag, &digest)? => {
            Origin::Import(Layout::at(&import::state(view)?.prefix))
        }
        _ => Origin::Push,
    })
}

/// Returns whether the image of a tag comes from Distribution's tree.
fn is_adopted(view: &dyn View, repository: &str, tag: &str, digest: &str) -> Result<bool, Fault> {
    let mark = view.row(&keys::import::mark(repository, Kind::Tag, tag))?;
    Ok(mark.is_some_and(|mark| mark.digest == digest)
        || view.has(&keys::import::mark(repository, Kind::Manifest, digest))?)
}
