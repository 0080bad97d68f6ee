//! Copies a manifest by digest, after its blobs and children and before its attachments.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, TryStreamExt};
use roadstead_cluster::image;
use roadstead_proto::{Digest, Reference};

use super::ImageCopy;
use crate::base::error::RegistryError;
use crate::base::image::{Role, Step, Walk};
use crate::base::mutex::lock;
use crate::base::remote_registry::history::Attachment;
use crate::base::remote_registry::sites::TagTimes;
use crate::base::remote_registry::{Blob, Document, Head};
use crate::config::Direction;
use crate::content::registry::damage::damaged_blobs;
use crate::exchange::replication::Error;
use crate::exchange::replication::copier::Pair;
use crate::exchange::replication::limits::{TRANSFERS_MAX, UPLOAD_ATTEMPTS_MAX};
use crate::exchange::replication::site::absent_if_denied;

impl ImageCopy<'_> {
    /// Prefers the local copy, because downloads count against rate limits.
    pub(in crate::exchange::replication) async fn document(
        &self,
        digest: &Digest,
    ) -> Result<Option<Document>, Error> {
        if let Some(rule) = self.copier.rule_that(Direction::Pull) {
            let local = rule.local.manifest(&self.pair.target, digest).await?;
            if local.is_some() {
                return Ok(local);
            }
        }
        self.copier.source.manifest(&self.pair.source, digest).await
    }

    /// Returns `None` if the source lacks the manifest. The target decides whether it accepts an
    /// index without one of its children.
    pub(super) fn manifest(
        &mut self,
        digest: &Digest,
        depth: usize,
    ) -> BoxFuture<'_, Result<Option<Document>, Error>> {
        Box::pin(self.follow(Walk::new(Reference::Digest(digest.clone()), depth)))
    }

    /// Copies all that a walk reaches, and returns its root.
    pub(super) async fn follow(&mut self, mut walk: Walk) -> Result<Option<Document>, Error> {
        let mut root = None;
        while let Some(step) = walk.next() {
            match step {
                Step::Read(link) => match &link.reference {
                    Reference::Tag(tag) => self.tag(tag, link.depth).boxed().await?,
                    Reference::Digest(digest) if self.visited.contains(digest) => {
                        if link.role == Role::Root {
                            return self.document(digest).await;
                        }
                    }
                    Reference::Digest(digest) => {
                        if let Some(document) = self.document(digest).await? {
                            self.visited.insert(digest.clone());
                            walk.enter(link, document)?;
                        }
                    }
                },
                Step::Store(link, document) => {
                    self.store(&document).await?;
                    self.attach(&mut walk, &document.digest, link.depth).await?;
                    if link.role == Role::Root {
                        root = Some(document);
                    }
                }
                Step::Finish(link) => {
                    if let Reference::Digest(digest) = link.reference {
                        self.completed.insert(digest);
                    }
                }
            }
        }
        Ok(root)
    }

    async fn store(&mut self, document: &Document) -> Result<(), Error> {
        let blobs = BTreeMap::from_iter(document.blobs());
        let reference = Reference::Digest(document.digest.clone());
        let target = self.at_target(&reference).await?;
        if let (None, Some(subject)) = (&target, &document.manifest.subject) {
            let referrer = Attachment::referrer(&document.digest, &subject.digest);
            if self.leaves_out(referrer).boxed().await? {
                return Ok(());
            }
        }
        if self.copier.checks_blobs || target.as_ref().is_none_or(Head::is_damaged) {
            let bytes = self.blobs(&blobs).await?;
            self.bytes = self.bytes.saturating_add(bytes);
            self.has_repairs |= target.is_some() && bytes > 0;
        }
        if target.is_none() {
            self.put(&reference, document, TagTimes::FORCED).await?;
        } else if document.manifest.subject.is_some() {
            self.record_rule(&reference, &document.digest, TagTimes::FORCED)
                .await?;
        }
        if !self.is_dry_run {
            for digest in blobs.into_keys() {
                lock(&self.copier.memory.locations).put(digest.clone(), self.pair.target.clone());
            }
            self.copier
                .target
                .list_referrer(&self.pair.target, document)
                .await?;
        }
        Ok(())
    }

    /// Downloads the blobs that the source of a push rule has lost, given that the target has the
    /// image. A pull rule cannot write to its source.
    pub(super) async fn repair_source(&mut self, source: &Head) -> Result<(), Error> {
        let Some(rule) = self.copier.rule_that(Direction::Push) else {
            return Ok(());
        };
        let context = source.is_damaged().then(|| rule.local.repair_context());
        let (Some(Some(context)), pair) = (context, self.pair) else {
            return Ok(());
        };
        let damaged = rule.local.read(|view| {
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
                context.clone().scope(restored).await?;
            }
            self.bytes = self.bytes.saturating_add(size);
            self.has_repairs = true;
        }
        Ok(())
    }

    pub(super) async fn attach(
        &mut self,
        walk: &mut Walk,
        subject: &Digest,
        depth: usize,
    ) -> Result<(), Error> {
        let referrers = self
            .copier
            .source
            .referrers(&self.pair.source, subject)
            .await?;

        if let Some(rule) = self.copier.rule_that(Direction::Pull)
            && rule.config.deletes
        {
            let local = rule.local.referrers(&self.pair.target, subject).await?;
            self.stale
                .extend(local.into_iter().filter(|it| !referrers.contains(it)));
        }
        let tags = self.pair.tags.as_ref();
        let may_exist = |tag: &_| tags.is_none_or(|tags| tags.contains(tag));
        walk.attach(subject, depth, referrers, may_exist);
        Ok(())
    }

    pub(super) async fn blobs(&self, blobs: &BTreeMap<&Digest, Blob>) -> Result<u64, Error> {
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

    async fn blob(&self, digest: &Digest, declared: Blob) -> Result<u64, Error> {
        let Blob { size, is_optional } = declared;
        let (copier, Pair { source, target, .. }) = (self.copier, self.pair);
        if absent_if_denied(copier.target.has_intact_blob(target, digest).await)? {
            return Ok(0);
        }
        let from = lock(&copier.memory.locations)
            .get(digest)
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
