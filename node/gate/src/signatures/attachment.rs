//! Recognizes signatures, attestations, SBOMs and reports, which need no signature of their own.
//!
//! Whoever pushes chooses the subject, tags and media types, and some runtimes ignore them. The
//! content must therefore show that nothing can run: no runtime settings and no file system layers.
//!
//! The structures deny unknown fields because Go matches JSON keys without regard to case: a client
//! would read `Layers` in place of the `layers` that were checked.

use std::collections::BTreeMap;
use std::sync::Mutex;

use lru::LruCache;
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::mutex::lock;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::read;
use roadstead_cluster::scans::{self, Class};
use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_registry::Registry;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::sync::Semaphore;

use super::document::{TAR_HEADER_BYTES, is_archive, is_document, starts_like_text};
use super::limits::{
    ATTACHED_FILES_MAX, ATTACHMENT_BYTES_MAX, CACHE_ENTRIES, CONCURRENT_LARGE_FILES_MAX,
    ENVELOPE_BYTES_MAX, MANIFEST_BYTES_MAX,
};

/// Starts the config types of SOCI indexes, whose files are binary tables of a layer's contents.
const SOCI_INDEX: &str = "application/vnd.amazon.soci.index.";

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[expect(dead_code, reason = "unread fields are allowed keys")]
struct Manifest {
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
    manifests: Option<Vec<Descriptor>>,
    schema_version: IgnoredAny,
    media_type: Option<IgnoredAny>,
    artifact_type: Option<IgnoredAny>,
    subject: Option<IgnoredAny>,
    annotations: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[expect(dead_code, reason = "unread fields are allowed keys")]
struct Descriptor {
    digest: Digest,
    media_type: String,
    size: IgnoredAny,
    data: Option<IgnoredAny>,
    artifact_type: Option<IgnoredAny>,
    annotations: Option<IgnoredAny>,
}

/// Either `{}`, or the placeholder image configuration that cosign writes.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Config {
    config: BTreeMap<String, IgnoredAny>,
    rootfs: Option<RootFs>,
    architecture: IgnoredAny,
    os: IgnoredAny,
    created: IgnoredAny,
    history: IgnoredAny,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "unread fields are allowed keys")]
struct RootFs {
    diff_ids: Vec<Digest>,
    r#type: IgnoredAny,
}

/// Whether the request addresses the manifest as an attachment. An ordinary tag never does.
pub(crate) fn is_attached(
    registry: &Registry,
    repository: &str,
    reference: &Reference,
) -> Result<bool, RegistryError> {
    match reference {
        Reference::Tag(tag) => Ok(is_attachment_tag(tag.as_str())),
        Reference::Digest(digest) => registry.read_local(|view| {
            let row = read::manifest(view, repository, digest.as_str())?;
            if row.is_some_and(|row| !row.subject.is_empty()) {
                return Ok(true);
            }
            let prefix = keys::tags_of(repository, digest.as_str());
            let tags = view.keys(&prefix, &prefix.at("sha256-"), 1)?;
            Ok(tags
                .iter()
                .any(|key| is_attachment_tag(&keys::last_part(key))))
        }),
    }
}

/// Inspects the content of manifests, and caches the results.
#[derive(Debug)]
pub(crate) struct Inspector {
    results: Mutex<LruCache<Digest, bool>>,
    large_files: Semaphore,
}

impl Inspector {
    pub(crate) fn new() -> Self {
        Self {
            results: Mutex::new(LruCache::sparse(CACHE_ENTRIES)),
            large_files: Semaphore::new(CONCURRENT_LARGE_FILES_MAX),
        }
    }

    /// Whether the manifest holds only documents, or is an index of such manifests.
    pub(crate) async fn is_inert(
        &self,
        registry: &Registry,
        repository: &RepositoryName,
        digest: Digest,
    ) -> Result<bool, RegistryError> {
        let cached = lock(&self.results).get(&digest).copied();
        if let Some(is_inert) = cached {
            return Ok(is_inert);
        }
        match inspect(registry, repository, digest.clone(), &self.large_files).await {
            Ok(is_inert) => {
                lock(&self.results).put(digest, is_inert);
                Ok(is_inert)
            }
            Err(RegistryError::BlobUnknown(_) | RegistryError::ManifestUnknown(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

async fn inspect(
    registry: &Registry,
    repository: &RepositoryName,
    digest: Digest,
    large_files: &Semaphore,
) -> Result<bool, RegistryError> {
    let mut pending = vec![digest];
    let mut files = 0;
    while let Some(digest) = pending.pop() {
        let reference = Reference::Digest(digest);
        let stored = registry
            .manifest(repository, &reference, MANIFEST_BYTES_MAX)
            .await?;
        let Ok(manifest) = serde_json::from_slice::<Manifest>(&stored.body) else {
            return Ok(false);
        };
        let (layers, children) = (
            manifest.layers.unwrap_or_default(),
            manifest.manifests.unwrap_or_default(),
        );
        files += layers.len() + children.len();
        if files > ATTACHED_FILES_MAX {
            return Ok(false);
        }
        pending.extend(children.into_iter().map(|child| child.digest));
        let mut is_soci_index = false;
        if let Some(config) = manifest.config {
            is_soci_index = config.media_type.starts_with(SOCI_INDEX)
                && scans::classify(&stored.media_type, &stored.body) == Class::Inert;
            let (content, size) = registry
                .read_blob(repository, &config.digest, ENVELOPE_BYTES_MAX)
                .await?;
            if size > ENVELOPE_BYTES_MAX || !is_placeholder(&content, &layers) {
                return Ok(false);
            }
        }
        for layer in &layers {
            let is_harmless = if is_soci_index {
                let head = registry.read_blob(repository, &layer.digest, TAR_HEADER_BYTES as u64);
                !is_archive(&head.await?.0)
            } else {
                is_stored_document(registry, repository, &layer.digest, large_files).await?
            };
            if !is_harmless {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

fn is_placeholder(content: &[u8], layers: &[Descriptor]) -> bool {
    let Ok(config) = serde_json::from_slice::<Config>(content) else {
        return content.is_empty();
    };
    // A runtime reuses the layers that it already has by diff ID, without reading the blobs. A
    // merged signature has more layers than its config lists.
    let is_own = |id: &Digest| layers.iter().any(|layer| layer.digest == *id);
    config.config.is_empty()
        && config.rootfs.is_none_or(|rootfs| {
            rootfs.diff_ids.iter().all(is_own)
                && !layers
                    .iter()
                    .any(|layer| layer.media_type.contains(".image."))
        })
}

async fn is_stored_document(
    registry: &Registry,
    repository: &RepositoryName,
    digest: &Digest,
    large_files: &Semaphore,
) -> Result<bool, RegistryError> {
    let (mut content, size) = registry
        .read_blob(repository, digest, ENVELOPE_BYTES_MAX)
        .await?;
    let _slot = if size > ENVELOPE_BYTES_MAX {
        if size > ATTACHMENT_BYTES_MAX || !starts_like_text(&content) {
            return Ok(false);
        }
        let slot = large_files.acquire().await;
        (content, _) = registry
            .read_blob(repository, digest, ATTACHMENT_BYTES_MAX)
            .await?;
        slot.ok()
    } else {
        None
    };
    spawn_blocking(move || is_document(&content))
        .await
        .map_err(|error| RegistryError::Internal(error.into()))
}
