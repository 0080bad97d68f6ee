//! Copies one image with its children, signatures and other referrers.
//!
//! The tag is written last, so it never names an image that is incomplete or not yet signed.

mod attachments;
mod content;

use std::collections::HashSet;

use futures::FutureExt;
use roadstead_proto::digest_tag::{cosign_subject, is_attachment_tag, referrers_subject};
use roadstead_proto::{Digest, Reference, Tag};

use super::Error;
use super::copier::{Conflict, Copier, Outcome, Pair, site_has};
use super::delete::Item;
use super::pass::Pass;
use super::site::absent_if_denied;
use crate::base::error::RegistryError;
use crate::base::image::Walk;
use crate::base::mutex::lock;
use crate::base::remote_registry::history::Attachment;
use crate::base::remote_registry::sites::{Question, TagTimes};
use crate::base::remote_registry::{Document, Head};
use crate::config::Direction;

/// What to copy.
pub(super) struct Request<'a> {
    pub(super) reference: &'a Reference,
    /// Digests that the tag has had. They are copied even if it has moved on.
    pub(super) earlier: &'a [Digest],
    /// Whether to look for new referrers of an unchanged tag where that takes more requests.
    pub(super) is_thorough: bool,
}

impl<'a> Request<'a> {
    pub(super) fn new(reference: &'a Reference) -> Self {
        Self {
            reference,
            earlier: &[],
            is_thorough: true,
        }
    }
}

impl Pass<'_> {
    /// Copies a tag or an untagged manifest, if the rule selects it. Returns the image of a tag that
    /// both sites have, if it was compared.
    pub(super) async fn copy(
        &mut self,
        pair: &Pair,
        request: Request<'_>,
    ) -> Result<Option<Digest>, Error> {
        let image = pair.describe(request.reference);
        let copier = Copier::of_rule(self.rule, self.is_dry_run);
        let (result, stale, left_out, compared) = loop {
            self.rule.local.check_current()?;
            let mut copy = ImageCopy::new(&copier, pair, request.is_thorough);
            // One image can take more requests than a rate limit allows at a time.
            let partial = lock(&self.rule.partial).take_if(|(name, _)| *name == image);
            if let Some((_, completed)) = partial.filter(|_| !self.is_dry_run) {
                copy.visited.clone_from(&completed);
                copy.completed = completed;
            }
            let turn = self.rule.turn.lock().await;
            let result = copy.run(&request).boxed().await;
            drop(turn);
            if result.as_ref().is_err_and(|it| it.retry_after().is_some()) && !self.is_dry_run {
                *lock(&self.rule.partial) = Some((image.clone(), copy.completed));
            }
            if !self.repeats(&result).await {
                break (result, copy.stale, copy.left_out, copy.compared);
            }
        };
        self.note(image, result).await?;
        for attachment in left_out {
            self.note_left_out(pair, attachment).await?;
        }
        self.delete(pair, stale.into_iter().map(Item::manifest).collect())
            .await?;
        Ok(compared)
    }
}

pub(super) struct ImageCopy<'a> {
    copier: &'a Copier<'a>,
    pair: &'a Pair,
    is_dry_run: bool,
    is_thorough: bool,
    visited: HashSet<Digest>,
    /// The manifests that are at the target with all their attachments.
    completed: HashSet<Digest>,
    /// Referrers at the target that the source does not list.
    stale: Vec<Digest>,
    /// The image of the requested tag, once both sites have it with the source's attachments.
    compared: Option<Digest>,
    bytes: u64,
    has_changes: bool,
    has_conflict: bool,
    /// The attachments that the target has deleted, as a whole or in part.
    left_out: Vec<Attachment>,
    /// Whether a damaged blob was replaced, at either site.
    has_repairs: bool,
}

impl<'a> ImageCopy<'a> {
    pub(super) fn new(copier: &'a Copier<'a>, pair: &'a Pair, is_thorough: bool) -> Self {
        Self {
            copier,
            pair,
            is_dry_run: copier.is_dry_run,
            is_thorough,
            visited: HashSet::new(),
            completed: HashSet::new(),
            stale: Vec::new(),
            compared: None,
            bytes: 0,
            has_changes: false,
            has_conflict: false,
            left_out: Vec::new(),
            has_repairs: false,
        }
    }

    pub(super) async fn run(&mut self, request: &Request<'_>) -> Result<Outcome, Error> {
        let is_selected = self.is_selected(request.reference).await?;
        match request.reference {
            Reference::Digest(digest) if is_selected && !self.is_withdrawn(digest).await? => {
                drop(self.manifest(digest, 0).await?)
            }
            Reference::Tag(tag) if is_attachment_tag(tag.as_str()) => {
                let is_index = self.fallback_index(tag).await?;
                if is_selected && !is_index {
                    self.tag(tag, 0).await?;
                }
            }
            Reference::Tag(tag) if is_selected => {
                self.tag(tag, 0).await?;
                for digest in request.earlier {
                    if !self.visited.contains(digest) {
                        self.manifest(digest, 0).await?;
                    }
                }
            }
            _ => {}
        }
        Ok(match (self.has_changes, self.has_conflict) {
            (true, _) => Outcome::Copied { bytes: self.bytes },
            _ if self.has_repairs => Outcome::Repaired { bytes: self.bytes },
            (false, true) => Outcome::Kept(""),
            (false, false) => Outcome::Unchanged,
        })
    }

    /// Under a tag filter, an attachment is selected if its subject is at the target.
    async fn is_selected(&self, reference: &Reference) -> Result<bool, Error> {
        let Some(rule) = self.copier.rule.filter(|it| it.config.filters_tags()) else {
            return Ok(true);
        };
        let subject = match reference {
            Reference::Tag(tag) => match cosign_subject(tag.as_str()) {
                None => return Ok(rule.config.selects(tag)),
                subject => subject,
            },
            Reference::Digest(digest) => self
                .document(digest)
                .await?
                .and_then(|it| Some(it.manifest.subject?.digest)),
        };
        match subject {
            Some(subject) => self.target_has(&subject).await,
            None => Ok(false),
        }
    }

    /// Whether both sites of a push rule have blocked an image. It then seems to be absent at the target.
    async fn is_withdrawn(&self, digest: &Digest) -> Result<bool, Error> {
        let Some(rule) = self.copier.rule_that(Direction::Push) else {
            return Ok(false);
        };
        let (source, target) = (&self.pair.source, &self.pair.target);
        Ok(rule
            .source()
            .confirms(Question::Blocked, source, digest)
            .await?
            && rule
                .target()
                .confirms(Question::Blocked, target, digest)
                .await?)
    }

    async fn target_has(&self, digest: &Digest) -> Result<bool, Error> {
        site_has(self.copier.target, &self.pair.target, digest).await
    }

    async fn at_source(&self, reference: &Reference) -> Result<Option<Head>, Error> {
        let source = self.copier.source;
        source.resolve(&self.pair.source, reference).await
    }

    async fn at_target(&self, reference: &Reference) -> Result<Option<Head>, Error> {
        let target = self.copier.target;
        absent_if_denied(target.resolve(&self.pair.target, reference).await)
    }

    async fn tag(&mut self, tag: &Tag, depth: usize) -> Result<(), Error> {
        let reference = Reference::Tag(tag.clone());
        let source = self.at_source(&reference).await?;
        let Some(source) = source.filter(|it| !it.is_fallback_index(tag)) else {
            return Ok(());
        };
        let conflict = self.copier.conflict;
        let time = source.tag_time.filter(|_| conflict != Conflict::Replace);
        let times = TagTimes {
            tag: time.unwrap_or(TagTimes::FORCED.tag),
            push: source.state.as_ref().and_then(|it| it.push_time),
        };
        match self.at_target(&reference).await? {
            Some(target) if target.digest == source.digest => {
                self.repair_source(&source).await?;
                let is_outdated = self.refresh(tag, &source, &target, depth).await?;
                if depth == 0 {
                    self.compared = Some(source.digest.clone());
                }
                if !is_outdated {
                    return self.record_rule(&reference, &target.digest, times).await;
                }
            }
            None if depth == 0 && self.is_unwanted(tag, &source, times).await? => {
                self.visited.insert(source.digest);
                return Ok(());
            }
            None if self.is_copy_of_deleted(tag, &source)? => {
                self.has_conflict = true;
                return Ok(());
            }
            target => {
                let is_newer = target.as_ref().is_some_and(|target| {
                    (target.tag_time, &target.digest) > (Some(times.tag), &source.digest)
                        || conflict == Conflict::KeepPushed && !target.is_replica()
                });
                // A forced copy, and an import over its own earlier copy, replace cosign's tags too.
                let replaces =
                    conflict == Conflict::Replace || conflict == Conflict::KeepPushed && !is_newer;
                if let Some(attachment) = Attachment::tag(tag).filter(|_| !replaces) {
                    let merged = self.merge(
                        attachment,
                        &source,
                        target.as_ref(),
                        (times, is_newer),
                        depth,
                    );
                    if merged.boxed().await? {
                        return Ok(());
                    }
                }
                if is_newer {
                    self.has_conflict = true;
                    // Deployments may pin the digest that lost.
                    if self.copier.rule_that(Direction::Pull).is_none() {
                        self.manifest(&source.digest, depth).await?;
                    }
                    return Ok(());
                }
            }
        }
        let document = self.required(&source.digest, depth).await?;
        if depth == 0 {
            self.compared = Some(source.digest);
        }
        self.put(&reference, &document, times).await
    }

    /// Returns whether the source of a pull rule that deletes has only a copy of a tag that was pushed
    /// and then deleted here. In two-way replication, that deletion has yet to reach the source.
    fn is_copy_of_deleted(&self, tag: &Tag, source: &Head) -> Result<bool, Error> {
        match self.copier.rule_that(Direction::Pull) {
            Some(rule)
                if rule.config.deletes
                    && !rule.config.forces
                    && source.is_replica()
                    && cosign_subject(tag.as_str()).is_none() =>
            {
                let deleted = rule.own_deletion_unix_ms(&self.pair.target, tag, &source.digest)?;
                Ok(deleted.is_some_and(|unix_ms| source.tag_time <= Some(unix_ms)))
            }
            _ => Ok(false),
        }
    }

    /// Records that a pull rule's source has a tag or referrer that arrived in another way, as in a
    /// bundle. The rule may then delete or replace it. Writing the same value changes nothing else.
    async fn record_rule(
        &self,
        reference: &Reference,
        digest: &Digest,
        times: TagTimes,
    ) -> Result<(), Error> {
        let (target, name) = (self.copier.target, &self.pair.target);
        if let Some(rule) = self.copier.rule_that(Direction::Pull)
            && !self.is_dry_run
            && rule.has_seen(name, reference)? == Some(false)
            && let Some(document) = target.manifest(name, digest).await?
        {
            let stored = target.put_manifest(name, reference, &document, Some(times));
            return match stored.await {
                // The image was blocked after it arrived, which is no failure of the rule.
                Err(Error::Local(RegistryError::Denied(_))) => Ok(()),
                result => result,
            };
        }
        Ok(())
    }

    /// Copies a manifest that a tag of the source points to.
    async fn required(&mut self, digest: &Digest, depth: usize) -> Result<Document, Error> {
        let document = self.manifest(digest, depth).await?;
        Ok(document.ok_or_else(|| RegistryError::ManifestUnknown(digest.to_string()))?)
    }

    /// Whether the target's retention removed this tag, or lacks the image that it is attached to.
    /// An attachment is copied with its image.
    async fn is_unwanted(&self, tag: &Tag, source: &Head, times: TagTimes) -> Result<bool, Error> {
        let (copier, pair) = (self.copier, self.pair);
        if self.is_withdrawn(&source.digest).await? {
            return Ok(true);
        }
        if let Some(subject) = cosign_subject(tag.as_str()) {
            // Signatures can be stored in another repository than their image.
            return Ok(!self.target_has(&subject).await?
                && self.at_source(&Reference::Digest(subject)).await?.is_some());
        }
        // `cosign copy` names each manifest after its digest, and tags the image as well.
        // Reconciliation has already handled that other tag.
        if pair.tags.is_some()
            && referrers_subject(tag.as_str()).as_ref() == Some(&source.digest)
            && source.state.as_ref().is_some_and(|it| it.is_needed)
        {
            return Ok(!self.target_has(&source.digest).await?);
        }

        copier
            .target
            .has_expired(&pair.target, tag, &source.digest, times.push)
            .await
    }

    /// Updates the image of a tag that has not moved. Returns whether the tag must be written again,
    /// because the source has a later push time.
    async fn refresh(
        &mut self,
        tag: &Tag,
        source: &Head,
        target: &Head,
        depth: usize,
    ) -> Result<bool, Error> {
        let (Some(ours), Some(theirs)) = (&source.state, &target.state) else {
            if self.is_thorough || target.is_damaged() {
                self.required(&source.digest, depth).await?;
            }
            return Ok(false);
        };
        let is_same = !ours.members.is_empty() && ours.members == theirs.members;
        if is_same && !target.is_damaged() && !self.copier.checks_blobs {
            self.visited.insert(source.digest.clone());
        } else {
            self.required(&source.digest, depth).await?;
        }
        // Otherwise the source's retention would remove what is pulled only here. Pulls travel only
        // from a copy to its origin, so that two sites do not keep each other's images forever.
        if let Some(rule) = self.copier.rule_that(Direction::Pull)
            && rule.config.deletes
            && !self.is_dry_run
            && theirs.is_replica == Some(true)
            && theirs.pulled > ours.pulled_until
        {
            rule.remote.report_pull(&self.pair.source, tag).await?;
        }
        Ok(theirs.stores_push_time && ours.push_time > theirs.push_time)
    }

    /// Returns whether `tag` lists referrers. Each site maintains its own such tags, so only the
    /// referrers are copied.
    async fn fallback_index(&mut self, tag: &Tag) -> Result<bool, Error> {
        let Some(subject) = referrers_subject(tag.as_str()) else {
            return Ok(false);
        };
        let source = self.at_source(&Reference::Tag(tag.clone())).await?;
        let Some(source) = source.filter(|it| it.is_fallback_index(tag)) else {
            return Ok(false);
        };
        let key = (self.pair.target.to_string(), source.digest);
        let is_known = lock(&self.copier.memory.fallback_indexes)
            .get(&key)
            .is_some();
        if !is_known && self.target_has(&subject).await? {
            let mut walk = Walk::empty();
            self.attach(&mut walk, &subject, 0).await?;
            self.follow(walk).boxed().await?;
            if !self.is_dry_run {
                lock(&self.copier.memory.fallback_indexes).put(key, ());
            }
        }
        Ok(true)
    }

    async fn put(
        &mut self,
        reference: &Reference,
        document: &Document,
        times: TagTimes,
    ) -> Result<(), Error> {
        self.has_changes = true;
        if self.is_dry_run {
            return Ok(());
        }

        self.copier
            .target
            .put_manifest(&self.pair.target, reference, document, Some(times))
            .await
    }
}
