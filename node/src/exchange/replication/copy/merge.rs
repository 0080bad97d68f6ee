//! Merges cosign's signature and attestation tags.
//!
//! Cosign keeps all signatures of an image as the layers of one manifest. If two sites sign the
//! same image, replacing one manifest with the other would lose a signature.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use roadstead_proto::{Algorithm, Reference, RepositoryName, Tag};
use serde_json::Value;

use super::{ImageCopy, is_replica};
use crate::base::remote_registry::{Document, Head, cosign_subject};
use crate::config::Direction;
use crate::exchange::replication::Error;
use crate::exchange::replication::copier::Conflict;
use crate::exchange::replication::site::Site;

/// A manifest's layers by their JSON text, which includes the signature.
pub(in crate::exchange::replication) fn layers(document: &Document) -> BTreeMap<String, Value> {
    let manifest: Value = serde_json::from_slice(&document.body).unwrap_or_default();
    let layers = manifest["layers"].as_array().into_iter().flatten();
    layers.map(|it| (it.to_string(), it.clone())).collect()
}

/// Returns `base` with other layers. The gate refuses a signature whose config names a layer that
/// it lacks, so after a removal the target gets an empty config.
pub(in crate::exchange::replication) async fn with_layers(
    target: &dyn Site,
    name: &RepositoryName,
    base: &Document,
    wanted: BTreeMap<String, Value>,
) -> Result<Document, Error> {
    const EMPTY: &[u8] = b"{}";
    let has_all = layers(base).keys().all(|it| wanted.contains_key(it));
    let document = base.with_layers(wanted.into_values().collect())?;
    if has_all {
        return Ok(document);
    }
    let digest = Algorithm::Sha256.digest(EMPTY);
    let chunks = stream::iter([Ok(Bytes::from_static(EMPTY))]).boxed();
    let content = async move { Ok((EMPTY.len() as u64, chunks)) };
    target
        .put_blob(name, &digest, None, content.boxed())
        .await?;
    Ok(document.with_config(&digest, EMPTY.len())?)
}

impl ImageCopy<'_> {
    /// Returns `false` if the target has no signature of its own, so that the usual rule applies.
    pub(super) async fn merge(
        &mut self,
        tag: &Tag,
        source: &Head,
        target: &Head,
        is_target_newer: bool,
        depth: usize,
    ) -> Result<bool, Error> {
        let (copier, pair) = (self.copier, self.pair);
        let is_list = cosign_subject(tag.as_str()).is_some() && !tag.as_str().ends_with(".sbom");
        // An outdated copy must not bring back a signature that was removed.
        let is_outdated = is_target_newer && is_replica(source) == Some(true);
        if !is_list || copier.rule.is_some_and(|it| it.config.forces) || is_outdated {
            return Ok(false);
        }
        let follows_source = copier.rule_that(Direction::Pull).is_some()
            || copier.options.conflict == Conflict::KeepPushed;
        let earlier = match copier.rule_that(Direction::Push) {
            Some(rule) => rule.history(&pair.source, tag)?.digests,
            None if follows_source && is_replica(target) == Some(true) => return Ok(false),
            None => Vec::new(),
        };
        if earlier.contains(&target.digest) {
            return Ok(false);
        }
        let (Some(ours), Some(theirs)) = (
            self.document(&source.digest).await?,
            copier.target.manifest(&pair.target, &target.digest).await?,
        ) else {
            return Ok(false);
        };
        let (current, existing) = (layers(&ours), layers(&theirs));
        let mut merged = existing.clone();
        // What the source once had and no longer has was removed on purpose.
        for digest in &earlier {
            if let Some(document) = self.document(digest).await? {
                let removed = layers(&document);
                merged.retain(|layer, _| !removed.contains_key(layer));
            }
        }
        merged.extend(current.clone());
        if merged == current {
            return Ok(false);
        } else if merged == existing {
            return Ok(true);
        }
        self.required(&source.digest, depth).await?;
        // Both sites choose the same base, so that concurrent merges have the same digest.
        let base = if ours.digest > theirs.digest {
            &ours
        } else {
            &theirs
        };
        let document = match copier.options.is_dry_run {
            true => base.with_layers(merged.into_values().collect())?,
            false => with_layers(copier.target, &pair.target, base, merged).await?,
        };
        self.put(&Reference::Tag(tag.clone()), &document, None)
            .await?;
        Ok(true)
    }
}
