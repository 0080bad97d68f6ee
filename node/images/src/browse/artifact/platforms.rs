//! The platform of a manifest, which an index or the image's config names.

use futures::{StreamExt, stream};
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_proto::{Digest, RepositoryName};
use roadstead_remote::image::Platform;

use super::document::Document;
use crate::browse::Browser;
use crate::browse::limits::{PAGE_MAX, PARENTS_MAX, STORE_READS, STORE_TIMEOUT};

/// Where the platform of a manifest is found.
#[derive(Debug, Default)]
pub(crate) struct Source {
    /// The name in an index.
    listed: Option<String>,
    config: Option<(RepositoryName, Digest)>,
}

/// Returns the first indexes that list a manifest.
pub(crate) fn indexes(
    view: &dyn View,
    repository: &str,
    digest: &str,
) -> Result<Vec<String>, Fault> {
    let found = view.keys(&keys::references(repository, digest), &[], PARENTS_MAX)?;
    Ok(found.iter().map(|key| keys::last_part(key)).collect())
}

impl Source {
    pub(crate) fn of(view: &dyn View, repository: &str, digest: &str) -> Result<Self, Fault> {
        for index in indexes(view, repository, digest)? {
            let listed = Document::brief(view, repository, &index)?.platform_of(digest);
            if listed.is_some() {
                let config = None;
                return Ok(Self { listed, config });
            }
        }
        let config = Document::brief(view, repository, digest)?.config;
        Ok(Self {
            listed: None,
            config: repository.parse().ok().zip(config.map(|it| it.digest)),
        })
    }
}

impl Browser {
    /// Returns the platform of each source. Those in configs are unknown once the store times out.
    pub(crate) async fn resolve_platforms(&self, sources: &[Source]) -> Vec<Option<String>> {
        let mut names = Vec::from_iter(sources.iter().map(|source| source.listed.clone()));
        for (sources, names) in sources.chunks(PAGE_MAX).zip(names.chunks_mut(PAGE_MAX)) {
            let reads = sources.iter().zip(names).map(|(source, name)| async move {
                if let Some((repository, config)) = &source.config {
                    *name = self.platform(repository, config).await;
                }
            });
            let reads = stream::iter(Vec::from_iter(reads)).buffer_unordered(STORE_READS);
            let reads = tokio::time::timeout(STORE_TIMEOUT, reads.collect::<()>());
            if reads.await.is_err() {
                tracing::warn!("timed out reading platforms");
                break;
            }
        }
        names
    }

    pub(crate) async fn platform(&self, name: &RepositoryName, config: &Digest) -> Option<String> {
        let key = (name.to_string(), config.to_string());
        if let Some(cached) = self.platforms.lock().await.get(&key) {
            return cached.clone();
        }
        let parsed = self.read_config::<Platform>(name, config).await.ok()?;
        let platform = parsed.and_then(|platform| platform.name());
        self.platforms.lock().await.put(key, platform.clone());
        platform
    }
}
