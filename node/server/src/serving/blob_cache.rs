//! Starts the blob cache, if the configuration enables it.

use std::sync::Mutex;

use roadstead_cluster::Metadata;
use roadstead_registry::blobs::blob_cache::{BlobCache, Volume, metrics, remove_copies};

use crate::Environment;
use crate::opening::directories::absolute;

pub(crate) fn start(environment: &Environment<'_>, metadata: &Metadata) -> BlobCache {
    let cache = open(environment, metadata);
    metrics::register(&environment.metrics, cache.clone());
    cache
}

fn open(environment: &Environment<'_>, metadata: &Metadata) -> BlobCache {
    let data = &environment.directories.metadata;
    let Some(settings) = environment.config.blob_cache() else {
        let former = data.join("blobcache");
        if former.is_dir()
            && let Err(error) = remove_copies(&former)
        {
            tracing::warn!(%error, "failed to remove the files of the disabled blob cache");
        }
        return BlobCache::default();
    };
    let directory = settings.directory.clone();
    let directory = absolute(&directory.unwrap_or_else(|| data.join("blobcache")));
    let (reserve, compaction) = (
        environment.config.storage.reserve,
        metadata.compaction_bytes(),
    );
    let volume = Volume {
        directory: directory.into(),
        settings: settings.clone(),
        metadata: data.clone(),
        metadata_needs: Mutex::new(Box::new(move |total| {
            reserve.of(total).saturating_add(compaction())
        })),
    };
    let cache = BlobCache::start(volume, metadata.clone(), environment.runtime.handle());
    let status = cache.status();
    tracing::info!(
        directory = status.directory,
        capacity = status.capacity,
        size = status.size,
        "blob cache opened"
    );
    cache
}
