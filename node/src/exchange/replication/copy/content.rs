//! Copies a manifest by digest, after its blobs and children and before its attachments.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, TryStreamExt};
use roadstead_cluster::image;
use roadstead_proto::{Digest, Reference};

use super::ImageCopy;
use crate::base::error::RegistryError;
use crate::base::mutex::lock;
use crate::base::remote_registry::sites::TagTimes;
use crate::base::remote_registry::{Document, Head, cosign_tags, declared_sizes};
use crate::config::Direction;
use crate::content::registry::damage::damaged_blobs;
use crate::exchange::replication::Error;
use crate::exchange::replication::copier::Pair;
use crate::exchange::replication::limits::{DEPTH_MAX, TRANSFERS_MAX, UPLOAD_ATTEMPTS_MAX};
use crate::exchange::replication::site::{Site, absent_if_denied};

/// What a manifest says about one of its blobs.
#[derive(Clone, Copy)]
struct Declared {
    size: u64,
    is_optional: bool,
}

impl ImageCopy<'_> {
    /// Prefers the local copy, because downloads count against rate limits.
    pub(super) async fn document(&self, digest: &Digest) -> Result<Option<Document>, Error> {
        if let Some(rule) = self.copier.rule_that(Direction::Pull) {
            let local = rule.local.manifest(&self.pair.target, digest).await?;
            if local.is_some() {
                return Ok(local);
            }
        }
        self.copier.source.manifest(&self.pair.source, digest).await
    }

    /// Returns `None` if the source lacks the manifest. The target decides whether it accepts an
    /// index without it.
    pub(super) fn manifest<'a>(
        &'a mut self,
        digest: &'a Digest,
        depth: usize,
    ) -> BoxFuture<'a, Result<Option<Document>, Error>> {
        Box::pin(async move {
            if depth > DEPTH_MAX {
                return Err(Error::TooDeep);
            }
            let Some(document) = self.document(digest).await? else {
                return Ok(None);
            };
            if self.visited.insert(digest.clone()) {
                self.store(&document, depth).await?;
                self.completed.insert(digest.clone());
            }
            Ok(Some(document))
        })
    }

    async fn store(&mut self, document: &Document, depth: usize) -> Result<(), Error> {
        let sizes: BTreeMap<_, _> = declared_sizes(&document.manifest).collect();
        let mut blobs = BTreeMap::new();
        for content in document.manifest.requirements() {
            if content.is_manifest {
                self.manifest(content.digest, depth + 1).await?;
            } else {
                let declared = Declared {
                    size: sizes.get(content.digest).copied().unwrap_or_default(),
                    is_optional: content.is_optional,
                };
                blobs.insert(content.digest.clone(), declared);
            }
        }
        let reference = Reference::Digest(document.digest.clone());
        let target = self.at_target(&reference).await?;
        if self.copier.checks_blobs || target.as_ref().is_none_or(Head::is_damaged) {
            let bytes = self.blobs(&blobs).await?;
            self.bytes = self.bytes.saturating_add(bytes);
            self.has_repairs |= target.is_some() && bytes > 0;
        }
        if target.is_none() {
            self.put(&reference, document, Some(TagTimes::FORCED))
                .await?;
        }
        if !self.is_dry_run {
            for digest in blobs.into_keys() {
                lock(&self.copier.memory.locations).put(digest, self.pair.target.clone());
            }
            self.copier
                .target
                .list_referrer(&self.pair.target, document)
                .await?;
        }
        self.attachments(&document.digest, depth + 1).await
    }

    /// Downloads the blobs that the source of a push rule has lost, given that the target has the
    /// image. A pull rule cannot write to its source.
    pub(super) async fn repair_source(&mut self, source: &Head) -> Result<(), Error> {
        let Some(rule) = self.copier.rule_that(Direction::Push) else {
            return Ok(());
        };
        let (registry, pair) = (&rule.local.registry, self.pair);
        if !source.is_damaged() || registry.check_push().is_err() {
            return Ok(());
        }
        let damaged = registry.read_local(|view| {
            let name = pair.source.as_str();
            let image = image::find(view, name, source.digest.as_str())?;
            damaged_blobs(view, name, &image.map(|it| it.members).unwrap_or_default())
        })?;
        for digest in damaged {
            let digest: Digest = digest.parse().map_err(RegistryError::from)?;
            if !rule.target().has_intact_blob(&pair.target, &digest).await? {
                let source = "the rule's target has no intact copy either".into();
                return Err(RegistryError::BlobDamaged { digest, source }.into());
            }
            let size = rule.recorded_size(&digest)?;
            if !self.is_dry_run {
                let restored = Box::pin(rule.restore_blob(&pair.source, &pair.target, &digest));
                rule.local.repair_context().scope(restored).await?;
            }
            self.bytes = self.bytes.saturating_add(size);
            self.has_repairs = true;
        }
        Ok(())
    }

    pub(super) async fn attachments(
        &mut self,
        subject: &Digest,
        depth: usize,
    ) -> Result<(), Error> {
        let referrers = self
            .copier
            .source
            .referrers(&self.pair.source, subject)
            .await?;
        for referrer in &referrers {
            self.manifest(referrer, depth).await?;
        }
        if let Some(rule) = self.copier.rule_that(Direction::Pull)
            && rule.config.deletes
        {
            let local = rule.local.referrers(&self.pair.target, subject).await?;
            self.stale
                .extend(local.into_iter().filter(|it| !referrers.contains(it)));
        }
        for tag in cosign_tags(subject) {
            if self
                .pair
                .tags
                .as_ref()
                .is_none_or(|tags| tags.contains(&tag))
            {
                self.tag(&tag, depth).await?;
            }
        }
        Ok(())
    }

    async fn blobs(&self, blobs: &BTreeMap<Digest, Declared>) -> Result<u64, Error> {
        let (mut running, mut bytes) = (FuturesUnordered::new(), 0_u64);
        for (digest, declared) in blobs {
            running.push(self.blob(digest, *declared));
            if running.len() == TRANSFERS_MAX {
                bytes = bytes.saturating_add(running.try_next().await?.unwrap_or(0));
            }
        }
        while !running.is_empty() {
            bytes = bytes.saturating_add(running.try_next().await?.unwrap_or(0));
        }
        Ok(bytes)
    }

    async fn blob(&self, digest: &Digest, declared: Declared) -> Result<u64, Error> {
        let Declared { size, is_optional } = declared;
        let (copier, Pair { source, target, .. }) = (self.copier, self.pair);
        if absent_if_denied(copier.target.has_intact_blob(target, digest).await)? {
            return Ok(0);
        }
        let from = lock(&copier.memory.locations)
            .get(digest)
            .filter(|_| !copier.options.is_same_site)
            .or(copier.options.is_same_site.then_some(source))
            .filter(|from| *from != target)
            .cloned();
        // Checked before a mount, so that a digest gives no access to another repository.
        if from.is_some() || is_optional || self.is_dry_run {
            match copier.source.has_blob(source, digest).await? {
                false if is_optional => return Ok(0),
                false => return Err(RegistryError::BlobUnknown(digest.clone()).into()),
                true if self.is_dry_run => return Ok(size),
                true => {}
            }
        }
        let mut attempts = 1;
        let bytes = loop {
            let content = async move {
                let (size, chunks) = copier.source.read_blob(source, digest, size).await?;
                Ok::<_, Error>(match copier.rule.and_then(|it| it.bandwidth.clone()) {
                    Some(bandwidth) => (size, bandwidth.limit(chunks)),
                    None => (size, chunks),
                })
            };
            let put = copier
                .target
                .put_blob(target, digest, from.as_ref(), content.boxed());
            match put.await {
                // The client sends the next attempt in smaller, resumable chunks.
                Err(Error::Remote(error))
                    if error.is_interruption()
                        && copier.rule_that(Direction::Pull).is_none()
                        && attempts < UPLOAD_ATTEMPTS_MAX =>
                {
                    attempts += 1;
                }
                result => break result?,
            }
        };
        if let Some(rule) = copier.rule {
            rule.counters.bytes.inc_by(bytes);
        }
        Ok(bytes)
    }
}
