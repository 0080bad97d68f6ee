//! Copies manifests by digest: each after its blobs and children, and then their attachments.

use std::collections::HashSet;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use roadstead_base::runtime::mutex::lock;
use roadstead_config::Direction;
use roadstead_proto::digest_tag::cosign_tags;
use roadstead_proto::{Digest, Reference};
use roadstead_remote::Document;
use roadstead_remote::image::TooDeep;
use roadstead_remote::image::limits::DEPTH_MAX;
use roadstead_remote::sites::TagTimes;
use roadstead_remote::sites::history::Attachment;
use roadstead_remote::sites::listing::Entry;

use super::ImageCopy;
use crate::Error;
use crate::limits::PARTS_AT_ONCE;

/// Runs the steps for the parts of one image concurrently.
pub(super) async fn all<'a, T: Send + 'a>(
    steps: Vec<BoxFuture<'a, Result<T, Error>>>,
) -> Result<Vec<T>, Error> {
    stream::iter(steps)
        .buffer_unordered(PARTS_AT_ONCE)
        .boxed()
        .try_collect()
        .await
}

impl ImageCopy<'_> {
    /// Prefers the local copy, because downloads count against rate limits.
    pub(crate) async fn document(&self, digest: &Digest) -> Result<Option<Document>, Error> {
        if let Some(rule) = self.copier.rule_that(Direction::Pull)
            && self.target_has(digest).await?
            && let Some(local) = rule.local.manifest(&self.pair.target, digest).await?
        {
            return Ok(Some(local));
        }
        self.copier.source.manifest(&self.pair.source, digest).await
    }

    /// Copies a manifest with all that belongs to it. Returns it, if it had to be read.
    pub(super) async fn image(
        &self,
        digest: &Digest,
        times: TagTimes,
    ) -> Result<Option<Document>, Error> {
        let document = self.store(digest, 0, Some(times)).await?;
        if lock(&self.arrived.manifests).contains_key(digest) {
            self.attach(vec![digest.clone()], 0).await?;
        }
        Ok(document)
    }

    /// Stores a manifest after its children, unless the source lacks it. The target decides whether it
    /// accepts an index without one of them. Returns the manifest, if it had to be read.
    pub(super) fn store<'a>(
        &'a self,
        digest: &'a Digest,
        depth: usize,
        times: Option<TagTimes>,
    ) -> BoxFuture<'a, Result<Option<Document>, Error>> {
        Box::pin(async move {
            let name = Reference::Digest(digest.clone());
            let _turn = self
                .copier
                .traffic
                .turns
                .take(self.pair.describe(&name))
                .await;
            if lock(&self.arrived.manifests).contains_key(digest) {
                return Ok(None);
            } else if depth > DEPTH_MAX {
                return Err(TooDeep.into());
            }
            let listed = self.listed.and_then(|it| it.source.manifest(digest));
            let agrees = self
                .listed
                .is_some_and(|it| it.agrees(&name, self.puller()) == Some(true));
            let (children, document) = match listed {
                // Only the index itself names the platform of each child.
                Some(Entry { details, .. })
                    if agrees
                        && (details.children.is_empty() || self.copier.platforms().is_empty()) =>
                {
                    (details.children.clone(), None)
                }
                _ => match self.document(digest).await? {
                    Some(mut document) => {
                        let skipped = self.omit_platforms(&mut document).await?;
                        let children = document.children().filter(|it| !skipped.contains(it));
                        (children.cloned().collect(), Some(document))
                    }
                    None => return Ok(None),
                },
            };
            all(Vec::from_iter(
                children.iter().map(|it| self.store(it, depth + 1, times)),
            ))
            .await?;
            let push = listed.map_or(times.and_then(|it| it.push), |it| it.time);
            let is_stored = match &document {
                Some(document) => self.write(document, push).boxed().await?,
                None => true,
            };
            if is_stored {
                lock(&self.arrived.manifests).insert(digest.clone(), children);
            }
            Ok(document.filter(|_| is_stored))
        })
    }

    /// Returns `false` for a referrer that has been deleted.
    async fn write(&self, document: &Document, push: Option<u64>) -> Result<bool, Error> {
        let (name, times) = (
            Reference::Digest(document.digest.clone()),
            TagTimes {
                push,
                ..TagTimes::FORCED
            },
        );
        let listed = self
            .listed
            .map(|it| &it.target)
            .filter(|it| it.is_complete());
        let target = match listed {
            Some(listing) => listing.entries.get(&name).cloned(),
            None => self.at_target(&name).await?.map(|it| Entry::of(&name, &it)),
        };
        if let (None, Some(subject)) = (&target, &document.manifest.subject)
            && listed.is_none_or(|it| it.deletions.contains_key(&name))
            && self
                .leaves_out(Attachment::referrer(&document.digest, &subject.digest))
                .boxed()
                .await?
        {
            return Ok(false);
        }
        if target.is_some() {
            self.repair_source(document).await?;
        }
        if self.copier.checks_blobs || target.as_ref().is_none_or(|it| it.details.is_damaged) {
            let bytes = self.blobs(document).await?;
            lock(&self.findings).has_repairs |= target.is_some() && bytes > 0;
        }
        if target.is_none() {
            self.put(&name, document, times).await?;
        } else if document.manifest.subject.is_some() {
            self.record_rule(&name, &document.digest, times).await?;
        }
        self.note_blobs(document);
        Ok(true)
    }

    /// Copies the attachments of stored manifests and of their children, level by level.
    pub(super) async fn attach(&self, mut pending: Vec<Digest>, first: usize) -> Result<(), Error> {
        let mut seen = HashSet::new();
        for depth in first + 1.. {
            let mut subjects = Vec::new();
            while let Some(digest) = pending.pop() {
                if seen.insert(digest.clone()) {
                    let stored = lock(&self.arrived.manifests);
                    let children = stored.get(&digest).into_iter().flatten();
                    pending.extend(children.filter(|it| stored.contains_key(it)).cloned());
                    subjects.push(digest);
                }
            }
            if subjects.is_empty() {
                break;
            }
            let steps = Vec::from_iter(
                subjects
                    .iter()
                    .map(|it| self.attachments(it, depth).boxed()),
            );
            pending = all(steps).await?.concat();
        }
        Ok(())
    }

    /// Returns the attachments of one manifest that are at the target afterwards.
    async fn attachments(&self, subject: &Digest, depth: usize) -> Result<Vec<Digest>, Error> {
        let (copier, pair) = (self.copier, self.pair);
        let mut referrers = match self.listed.and_then(|it| it.referrers(subject)) {
            Some(listed) => listed,
            None => self.ask_for_referrers(subject).await?,
        };
        let store = |digest| async move {
            Ok(self
                .store(digest, depth, None)
                .await?
                .map(|it| it.descriptor()))
        };
        let stored = all(Vec::from_iter(referrers.iter().map(|it| store(it).boxed()))).await?;
        let stored = Vec::from_iter(stored.into_iter().flatten());
        if !stored.is_empty() && !copier.is_dry_run {
            copier
                .target
                .list_referrers(&pair.target, subject, stored)
                .await?;
        }
        referrers.retain(|it| lock(&self.arrived.manifests).contains_key(it));
        let mut tags = cosign_tags(subject.as_str());
        tags.retain(|tag| pair.tags.as_ref().is_none_or(|tags| tags.contains(tag)));
        let lists = all(Vec::from_iter(
            tags.iter().map(|it| self.list(it, depth).boxed()),
        ))
        .await?;
        referrers.extend(lists.into_iter().flatten());
        Ok(referrers)
    }

    async fn ask_for_referrers(&self, subject: &Digest) -> Result<Vec<Digest>, Error> {
        let referrers = self
            .copier
            .source
            .referrers(&self.pair.source, subject)
            .await?;
        if let Some(rule) = self.copier.rule_that(Direction::Pull)
            && rule.config.deletes
        {
            let local = rule.local.referrers(&self.pair.target, subject).await?;
            let listed = HashSet::<&Digest>::from_iter(&referrers);
            let stale = local.iter().filter(|it| !listed.contains(it));
            lock(&self.findings)
                .stale
                .extend(stale.map(|it| Attachment::referrer(it, subject)));
        }
        Ok(referrers)
    }
}
