//! Reads the creation time of images, for tags whose push time is unknown.

use chrono::DateTime;
use roadstead_base::error::RegistryError;
use roadstead_cluster::unix_ms;
use roadstead_proto::manifest::Content;
use roadstead_proto::{Digest, Manifest, Reference, RepositoryName};
use roadstead_registry::Registry;
use serde::Deserialize;

use crate::limits::{CONFIG_BYTES_MAX, CREATION_MANIFESTS_MAX, CREATION_MIN_UNIX_MS};

const ANNOTATION: &str = "org.opencontainers.image.created";

#[derive(Deserialize)]
struct Config {
    created: String,
}

fn parse(text: &str) -> Option<u64> {
    let time = u64::try_from(DateTime::parse_from_rfc3339(text).ok()?.timestamp_millis()).ok()?;
    (CREATION_MIN_UNIX_MS..=unix_ms())
        .contains(&time)
        .then_some(time)
}

/// The time in the image's config or annotations, or else in those of its first platforms.
pub(crate) async fn time(
    registry: &Registry,
    repository: &RepositoryName,
    digest: Digest,
) -> Result<Option<u64>, RegistryError> {
    let mut pending = vec![digest];
    for _ in 0..CREATION_MANIFESTS_MAX {
        let Some(reference) = pending.pop().map(Reference::Digest) else {
            break;
        };
        let stored = match registry.manifest(repository, &reference, u64::MAX).await {
            Err(RegistryError::ManifestUnknown(_)) => continue,
            stored => stored?,
        };
        let manifest = Manifest::parse(&stored.body, stored.media_type.parse().ok().as_ref())?;
        let mut time = None;
        match manifest.content {
            Content::Index { manifests } => {
                pending.extend(manifests.into_iter().rev().map(|it| it.digest));
            }
            // An annotation can be inherited from a base image, so the config takes precedence.
            Content::Image { config, .. } => {
                let read = registry.read_blob(repository, &config.digest, CONFIG_BYTES_MAX);
                let config = serde_json::from_slice::<Config>(&read.await?.0);
                time = config.ok().and_then(|it| parse(&it.created));
            }
        }
        let annotated = || parse(manifest.annotations.get(ANNOTATION)?);
        if let Some(time) = time.or_else(annotated) {
            return Ok(Some(time));
        }
    }
    Ok(None)
}
