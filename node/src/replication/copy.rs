//! Copies one image with its children, signatures and other referrers.
//!
//! The tag is written last, so it never names an image that is incomplete or not yet signed.

use std::collections::{BTreeMap, HashSet};

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, TryStreamExt};
use roadstead_proto::{Digest, Reference, Tag};

use super::Error;
use super::limits::{DEPTH_MAX, TRANSFERS_MAX};
use super::rule::{Outcome, Pair, Pass, Rule};
use super::site::{Site, absent_if_denied};
use crate::config::Direction;
use crate::error::RegistryError;
use crate::remote::{Document, Head, cosign_subject, cosign_tags};
use crate::runtime::lock;

/// The tag time of a write that replaces any other.
const FORCED: u64 = u64::MAX;

impl Pass<'_> {
    /// Copies a tag or an untagged manifest, if the rule selects it.
    pub(super) async fn copy(&mut self, pair: &Pair, reference: &Reference) -> Result<(), Error> {
        let copy = ImageCopy {
            rule: self.rule,
            pair,
            is_dry_run: self.is_dry_run,
            visited: HashSet::new(),
            bytes: 0,
            has_changes: false,
            has_conflict: false,
        };
        let result = copy.run(reference).boxed().await;
        self.note(pair.describe(reference), result).await
    }
}

struct ImageCopy<'a> {
    rule: &'a Rule,
    pair: &'a Pair,
    is_dry_run: bool,
    visited: HashSet<Digest>,
    bytes: u64,
    has_changes: bool,
    has_conflict: bool,
}

impl ImageCopy<'_> {
    async fn run(mut self, reference: &Reference) -> Result<Outcome, Error> {
        let rule = self.rule;
        let _turn = rule.turn.lock().await;
        if self.is_selected(reference).await? {
            match reference {
                Reference::Tag(tag) => self.tag(tag, 0).await?,
                Reference::Digest(digest) => drop(self.manifest(digest, 0).await?),
            }
        }
        Ok(match (self.has_changes, self.has_conflict) {
            (true, _) => Outcome::Copied { bytes: self.bytes },
            (false, true) => Outcome::Kept,
            (false, false) => Outcome::Unchanged,
        })
    }

    /// Under a tag filter, an attachment is selected if its subject is at the target.
    async fn is_selected(&self, reference: &Reference) -> Result<bool, Error> {
        let subject = match reference {
            _ if !self.rule.config.filters_tags() => return Ok(true),
            Reference::Tag(tag) => match cosign_subject(tag.as_str()) {
                None => return Ok(self.rule.config.selects(tag)),
                subject => subject,
            },
            Reference::Digest(digest) => self
                .document(digest)
                .await?
                .and_then(|it| Some(it.manifest.subject?.digest)),
        };
        let Some(subject) = subject else {
            return Ok(false);
        };
        match self
            .rule
            .target()
            .resolve(&self.pair.target, &Reference::Digest(subject))
            .await
        {
            // The target may refuse the subject until it has this signature.
            Err(Error::Remote(error)) if error.is_forbidden() => Ok(true),
            found => Ok(absent_if_denied(found)?.is_some()),
        }
    }

    async fn at_target(&self, reference: &Reference) -> Result<Option<Head>, Error> {
        absent_if_denied(
            self.rule
                .target()
                .resolve(&self.pair.target, reference)
                .await,
        )
    }

    /// Prefers the local copy, because downloads count against rate limits.
    async fn document(&self, digest: &Digest) -> Result<Option<Document>, Error> {
        if self.rule.config.direction == Direction::Pull {
            let local = self.rule.local.manifest(&self.pair.target, digest).await?;
            if local.is_some() {
                return Ok(local);
            }
        }
        self.rule.source().manifest(&self.pair.source, digest).await
    }

    async fn tag(&mut self, tag: &Tag, depth: usize) -> Result<(), Error> {
        let reference = Reference::Tag(tag.clone());
        let Some(source) = self
            .rule
            .source()
            .resolve(&self.pair.source, &reference)
            .await?
        else {
            return Ok(());
        };
        // Each site maintains its own fallback tags.
        if source.is_fallback_index(tag) {
            return Ok(());
        }
        let time = source
            .tag_time
            .filter(|_| !self.rule.config.forces)
            .unwrap_or(FORCED);
        let target = self.at_target(&reference).await?;
        let is_current = target.as_ref().is_some_and(|it| it.digest == source.digest);
        if !is_current
            && target.is_some_and(|it| (it.tag_time, &it.digest) > (Some(time), &source.digest))
        {
            self.has_conflict = true;
            return Ok(());
        }
        let document = self.manifest(&source.digest, depth).await?;
        let document =
            document.ok_or_else(|| RegistryError::ManifestUnknown(source.digest.to_string()))?;
        if !is_current {
            self.put(&reference, &document, time).await?;
        }
        Ok(())
    }

    async fn put(
        &mut self,
        reference: &Reference,
        document: &Document,
        time: u64,
    ) -> Result<(), Error> {
        self.has_changes = true;
        if self.is_dry_run {
            return Ok(());
        }
        self.rule
            .target()
            .put_manifest(&self.pair.target, reference, document, time)
            .await
    }

    /// Returns `None` if the source lacks the manifest. The target decides whether it accepts an
    /// index without it.
    fn manifest<'a>(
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
            }
            Ok(Some(document))
        })
    }

    async fn store(&mut self, document: &Document, depth: usize) -> Result<(), Error> {
        let mut blobs = BTreeMap::new();
        for content in document.manifest.requirements() {
            if content.is_manifest {
                self.manifest(content.digest, depth + 1).await?;
            } else {
                blobs.insert(content.digest.clone(), content.is_optional);
            }
        }
        let reference = Reference::Digest(document.digest.clone());
        if self.at_target(&reference).await?.is_none() {
            self.bytes = self.bytes.saturating_add(self.blobs(&blobs).await?);
            self.put(&reference, document, FORCED).await?;
        }
        if !self.is_dry_run {
            for digest in blobs.into_keys() {
                lock(&self.rule.locations).put(digest, self.pair.target.clone());
            }
            self.rule
                .target()
                .list_referrer(&self.pair.target, document)
                .await?;
        }
        self.attachments(&document.digest, depth + 1).await
    }

    async fn attachments(&mut self, subject: &Digest, depth: usize) -> Result<(), Error> {
        let referrers = self
            .rule
            .source()
            .referrers(&self.pair.source, subject)
            .await?;
        for referrer in &referrers {
            self.manifest(referrer, depth).await?;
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

    async fn blobs(&self, blobs: &BTreeMap<Digest, bool>) -> Result<u64, Error> {
        let (mut running, mut bytes) = (FuturesUnordered::new(), 0_u64);
        for (digest, is_optional) in blobs {
            running.push(self.blob(digest, *is_optional));
            if running.len() == TRANSFERS_MAX {
                bytes = bytes.saturating_add(running.try_next().await?.unwrap_or(0));
            }
        }
        while !running.is_empty() {
            bytes = bytes.saturating_add(running.try_next().await?.unwrap_or(0));
        }
        Ok(bytes)
    }

    async fn blob(&self, digest: &Digest, is_optional: bool) -> Result<u64, Error> {
        let (rule, Pair { source, target, .. }) = (self.rule, self.pair);
        if absent_if_denied(rule.target().blob_size(target, digest).await)?.is_some() {
            return Ok(0);
        }
        let from = lock(&rule.locations)
            .get(digest)
            .filter(|from| *from != target)
            .cloned();
        // Checked before a mount, so that a digest gives no access to another repository.
        if from.is_some() || is_optional || self.is_dry_run {
            match rule.source().blob_size(source, digest).await? {
                None if is_optional => return Ok(0),
                None => return Err(RegistryError::BlobUnknown(digest.clone()).into()),
                Some(size) if self.is_dry_run => return Ok(size),
                Some(_) => {}
            }
        }
        let content = async move {
            let (size, chunks) = rule.source().read_blob(source, digest).await?;
            Ok::<_, Error>(match rule.bandwidth.clone() {
                Some(bandwidth) => (size, bandwidth.limit(chunks)),
                None => (size, chunks),
            })
        };
        let bytes = rule
            .target()
            .put_blob(target, digest, from.as_ref(), content.boxed())
            .await?;
        rule.counters.bytes.inc_by(bytes);
        Ok(bytes)
    }
}
