//! Fetches what the gate must read in a pull-through cache, which stores only what clients pull.

use std::sync::Mutex;

use lru::LruCache;
use roadstead_base::error::{RegistryError, with_causes};
use roadstead_base::runtime::mutex::lock;
use roadstead_cache::CachedRepository;
use roadstead_proto::{Digest, Manifest, Reference, RepositoryName};
use roadstead_registry::Registry;
use tokio::time::{Instant, timeout};

use super::discovery::{Candidates, Subjects, signature_tag};
use super::limits::{
    ATTACHED_FILES_MAX, ATTACHMENT_BYTES_MAX, CACHE_ENTRIES, ENVELOPE_BYTES_MAX,
    MANIFEST_BYTES_MAX, UPSTREAM_RETRY_DELAY, UPSTREAM_SUBJECTS_MAX, UPSTREAM_TIMEOUT,
};

/// When a fetch ended, and why it failed.
type Attempt = (Instant, Result<(), String>);

/// Remembers recent fetches, so that pulls of an unsigned image do not all reach the upstream.
#[derive(Debug)]
pub(crate) struct Fetcher(Mutex<LruCache<(RepositoryName, Digest), Attempt>>);

impl Fetcher {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(LruCache::sparse(CACHE_ENTRIES)))
    }

    pub(crate) async fn fetch(
        &self,
        registry: &Registry,
        cached: &CachedRepository,
        digest: Digest,
        is_attached: bool,
    ) -> Result<(), RegistryError> {
        let key = (cached.name().clone(), digest.clone());
        let last = lock(&self.0).get(&key).cloned();
        let result = match last {
            Some((at, result)) if at.elapsed() < UPSTREAM_RETRY_DELAY => result,
            _ => {
                let fetching = async {
                    if is_attached {
                        fetch_attachment(registry, cached, digest.clone()).await?;
                    }
                    fetch_signatures(registry, cached, digest.as_str()).await
                };
                let result = match timeout(UPSTREAM_TIMEOUT, Box::pin(fetching)).await {
                    Ok(result) => result.map_err(|error| with_causes(&error)),
                    Err(_) => Err("timed out fetching signatures".to_owned()),
                };
                lock(&self.0).put(key, (Instant::now(), result.clone()));
                result
            }
        };
        result.map_err(|cause| RegistryError::Unavailable {
            what: "the upstream registry",
            source: cause.into(),
        })
    }
}

/// Fetches the signatures of a manifest and of the cached indexes that contain it. Continues after
/// a failure, because any one signature may be enough.
async fn fetch_signatures(
    registry: &Registry,
    cached: &CachedRepository,
    digest: &str,
) -> Result<(), RegistryError> {
    let name = cached.name().as_str();
    let mut result = Ok(());
    let mut subjects = Subjects::new(registry, name, digest);
    for _ in 0..UPSTREAM_SUBJECTS_MAX {
        let Some(subject) = subjects.next().await? else {
            break;
        };
        // A SHA-512 digest is too long for a tag.
        if let Ok(tag) = signature_tag(&subject).parse() {
            result = result.and(allow_absent(
                cached.refresh_manifest(&Reference::Tag(tag)).await,
            ));
        }
        result = result.and(allow_absent(
            cached.refresh_referrers(&subject.parse()?).await,
        ));
    }
    registry.check_metadata().await?;
    let mut candidates = Candidates::new(registry, name, digest);
    while let Some(signature) = candidates.next().await? {
        let fetched = fetch_content(
            registry,
            cached,
            signature.digest.parse()?,
            ENVELOPE_BYTES_MAX,
        );
        result = result.and(allow_absent(fetched.await));
    }
    result
}

/// Fetches the files of an attachment, so that they can be inspected.
async fn fetch_attachment(
    registry: &Registry,
    cached: &CachedRepository,
    digest: Digest,
) -> Result<(), RegistryError> {
    allow_absent(fetch_content(registry, cached, digest, ATTACHMENT_BYTES_MAX).await)
}

async fn fetch_content(
    registry: &Registry,
    cached: &CachedRepository,
    digest: Digest,
    layer_bytes_max: u64,
) -> Result<(), RegistryError> {
    let mut pending = vec![digest];
    let mut budget = ATTACHED_FILES_MAX;
    while let Some(digest) = pending.pop() {
        let reference = Reference::Digest(digest);
        cached.refresh_manifest(&reference).await?;
        let stored = registry
            .manifest(cached.name(), &reference, MANIFEST_BYTES_MAX)
            .await?;
        let Ok(manifest) = Manifest::parse(&stored.body, None) else {
            continue;
        };
        if manifest
            .layers()
            .iter()
            .any(|layer| layer.size > layer_bytes_max)
        {
            continue;
        }
        let mut contents = manifest.requirements();
        contents.truncate(budget);
        budget -= contents.len();
        for content in contents {
            if content.is_manifest {
                pending.push(content.digest.clone());
            } else {
                cached.store_blob(content.digest).await?;
            }
        }
    }
    Ok(())
}

fn allow_absent<T>(result: Result<T, RegistryError>) -> Result<(), RegistryError> {
    use RegistryError as E;
    match result {
        Ok(_) | Err(E::ManifestUnknown(_) | E::BlobUnknown(_) | E::NameUnknown(_)) => Ok(()),
        Err(error) => Err(error),
    }
}
