//! Propagates deletions. An image goes as a unit, and nothing goes that the target has of its own
//! or that a remaining image needs.

mod attachments;

use std::collections::{HashMap, HashSet, VecDeque};

use futures::FutureExt;
use roadstead_cluster::metadata::untagged_age_ms;
use roadstead_cluster::{read, unix_ms};
use roadstead_proto::digest_tag::cosign_tags;
use roadstead_proto::{Digest, Reference, Tag};

use super::Error;
use super::copier::{Outcome, Pair};
use super::pass::Pass;
use super::route::Route;
use crate::base::error::RegistryError;
use crate::base::remote_registry::history::Attachment;
use crate::base::remote_registry::sites::Question;
use crate::base::remote_registry::{Document, Head};

const BLOCKED: &str = "it is blocked at the target; run `roadstead image delete` there";
const NO_RECORD: &str = "the source lacks it, but has no record of deleting it";

/// Why something may have to be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// It was deleted at the source.
    Deleted,
    /// `gc.untagged` removed it without knowing the target's pulls, or retention under a policy from an
    /// export, which may be outdated. What was pushed to the target stays.
    Expired,
    /// A rule has deleted it at the source, or it is in the trash. Only an attachment follows.
    Relayed,
    /// A deleted tag or index pointed to it.
    Part,
    /// Its subject was deleted.
    Referrer,
}

/// A tag or manifest to delete at the target, if the source no longer has it.
#[derive(Debug, Clone)]
pub(super) struct Item {
    pub(super) reference: Reference,
    pub(super) cause: Cause,
}

impl Item {
    pub(super) fn tag(tag: Tag) -> Self {
        Self {
            reference: Reference::Tag(tag),
            cause: Cause::Deleted,
        }
    }

    pub(super) fn manifest(digest: Digest) -> Self {
        Self::because(Cause::Deleted, digest)
    }

    pub(super) fn relayed(reference: Reference) -> Self {
        let cause = Cause::Relayed;
        Self { reference, cause }
    }

    fn because(cause: Cause, digest: Digest) -> Self {
        Self {
            reference: Reference::Digest(digest),
            cause,
        }
    }
}

/// What the tags of a registry need, for one that cannot report it.
#[derive(Default)]
struct Tagged {
    tags: HashMap<Tag, Digest>,
    children: HashSet<Digest>,
}

/// The deletions in one repository.
struct Deletions<'a> {
    rule: &'a Route,
    pair: &'a Pair,
    is_dry_run: bool,
    pending: VecDeque<Item>,
    tagged: Option<Tagged>,
    /// The attachments that were deleted, and the images that the target protects as their own.
    suspects: Vec<Attachment>,
}

impl Pass<'_> {
    /// Deletes the items, and then whatever only they needed.
    pub(super) async fn delete(&mut self, pair: &Pair, mut items: Vec<Item>) -> Result<(), Error> {
        items.sort_by_key(|item| matches!(item.reference, Reference::Digest(_)));
        let mut deletions = Deletions {
            rule: self.rule,
            pair,
            is_dry_run: self.is_dry_run,
            pending: items.into(),
            tagged: None,
            suspects: Vec::new(),
        };
        let (mut kept, mut has_progressed) = (Vec::new(), false);
        while let Some(item) = deletions.pending.pop_front() {
            let result = loop {
                self.rule.local.check_current()?;
                let result = deletions.step(&item).boxed().await;
                if !self.repeats(&result).await {
                    break result;
                }
            };
            has_progressed |= matches!(result, Ok(Outcome::Deleted));
            match result {
                Ok(Outcome::Kept(reason)) => kept.push((item, reason)),
                // The parts of an image are not reported on their own.
                Ok(_) if matches!(item.cause, Cause::Part | Cause::Referrer) => {}
                result => self.note(pair.describe(&item.reference), result).await?,
            }
            // What was needed may no longer be.
            if deletions.pending.is_empty() && std::mem::take(&mut has_progressed) {
                deletions
                    .pending
                    .extend(kept.drain(..).map(|(item, _)| item));
            }
        }
        for (item, reason) in kept {
            // A pull rule would report the same images in every reconciliation.
            if !reason.is_empty() || item.cause == Cause::Deleted && self.rule.is_push() {
                let name = pair.describe(&item.reference);
                self.note(name, Ok(Outcome::Kept(reason))).await?;
            }
        }
        for attachment in deletions.suspects {
            self.suspect(pair, attachment);
        }
        Ok(())
    }
}

impl Deletions<'_> {
    async fn step(&mut self, item: &Item) -> Result<Outcome, Error> {
        let _turn = self.rule.turn.lock().await;
        if let Some(attachment) = self.as_attachment(item).await? {
            // If the target refuses, the rule fails until an administrator removes the signature.
            let outcome = self.attachment(&attachment).boxed().await?;
            let is_deleted = matches!(outcome, Outcome::Deleted) || item.cause == Cause::Relayed;
            self.suspects.extend(is_deleted.then_some(attachment));
            return Ok(outcome);
        }
        match self.image(item).await {
            // An immutable tag is kept on purpose, and would fail in every reconciliation.
            Err(Error::Local(RegistryError::Denied(_))) => Ok(Outcome::Kept("")),
            result => result,
        }
    }

    async fn image(&mut self, Item { reference, cause }: &Item) -> Result<Outcome, Error> {
        let (rule, pair) = (self.rule, self.pair);
        let is_selected = !matches!(reference, Reference::Tag(tag) if !rule.config.selects(tag));
        // Ask this site first, because requests to the other one may be rate limited.
        if !is_selected
            || *cause == Cause::Relayed
            || rule.is_push() && !self.source_lacks(reference, None).await?
        {
            return Ok(Outcome::Unchanged);
        }
        let head = match rule.target().resolve(&pair.target, reference).await {
            Err(Error::Remote(error))
                if error.is_forbidden() && self.is_blocked(reference).await? =>
            {
                return Ok(Outcome::Kept(BLOCKED));
            }
            head => head?,
        };
        self.queue_former_images(reference, head.as_ref())?;
        let Some(head) = head else {
            return Ok(Outcome::Unchanged);
        };
        let is_own = if rule.is_push() {
            let is_replica = head.state.as_ref().and_then(|it| it.is_replica);
            matches!(cause, Cause::Referrer | Cause::Expired) && is_replica == Some(false)
        } else if !head.is_replica() || rule.is_imported(&pair.target, &head.digest)? {
            true
        } else if *cause == Cause::Referrer {
            // The referrers of a deleted image go with it, wherever they came from.
            rule.source()
                .resolve(&pair.source, reference)
                .await?
                .is_some()
        } else if !rule.is_from_source(&pair.target, reference, &head)? {
            true
        } else if !self.source_lacks(reference, head.tag_time).await? {
            let is_listed_as_absent = matches!(reference, Reference::Tag(_));
            return Ok(match is_listed_as_absent {
                true => Outcome::Kept(NO_RECORD),
                false => Outcome::Unchanged,
            });
        } else {
            false
        };
        match reference {
            _ if is_own => Ok(Outcome::Unchanged),
            _ if head.state.as_ref().is_some_and(|it| it.is_protected) => {
                self.suspects
                    .push(Attachment::referrer(&head.digest, &head.digest));
                Ok(Outcome::Kept(""))
            }
            Reference::Tag(tag) => self.tag(tag, head).await,
            Reference::Digest(_) => self.manifest(*cause, head).await,
        }
    }

    /// Whether the target has blocked a manifest, or one that the source has had under a tag.
    async fn is_blocked(&self, reference: &Reference) -> Result<bool, Error> {
        let (rule, pair) = (self.rule, self.pair);
        for digest in match reference {
            Reference::Tag(tag) => rule.history(&pair.source, tag)?.digests,
            Reference::Digest(digest) => vec![digest.clone()],
        } {
            if rule
                .target()
                .confirms(Question::Blocked, &pair.target, &digest)
                .await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Queues the images that a tag of a deleted repository has had, because they may have no events
    /// of their own. The one that has the tag at the target goes only with that tag.
    fn queue_former_images(&mut self, tag: &Reference, target: Option<&Head>) -> Result<(), Error> {
        let (rule, source) = (self.rule, &self.pair.source);
        if let (Reference::Tag(tag), true, false) = (tag, rule.is_push(), self.is_dry_run)
            && rule
                .local
                .read(|view| read::repository(view, source.as_str()))?
                .is_none()
        {
            for digest in self.rule.history(source, tag)?.digests {
                if target.is_none_or(|head| head.digest != digest) {
                    self.pending.push_back(Item::because(Cause::Part, digest));
                }
            }
        }
        Ok(())
    }

    async fn source_lacks(
        &self,
        reference: &Reference,
        copy_unix_ms: Option<u64>,
    ) -> Result<bool, Error> {
        let source = self.rule.source();
        source
            .lacks(&self.pair.source, reference, copy_unix_ms)
            .await
    }

    async fn tag(&mut self, tag: &Tag, head: Head) -> Result<Outcome, Error> {
        let (rule, pair) = (self.rule, self.pair);
        if head.is_fallback_index(tag) {
            return Ok(Outcome::Unchanged);
        }
        if rule.is_push() {
            let history = rule.history(&pair.source, tag)?;
            let Some(deleted_at) = history.changed_at_unix_ms else {
                return Ok(Outcome::Unchanged);
            };
            // If the tag has returned meanwhile, the history includes its present value.
            if !self
                .source_lacks(&Reference::Tag(tag.clone()), None)
                .await?
            {
                return Ok(Outcome::Unchanged);
            }
            let is_ours = history.digests.contains(&head.digest);
            if !rule.config.forces && (head.tag_time > Some(deleted_at) || !is_ours) {
                return Ok(Outcome::Kept(""));
            }
        }
        self.remove_tag(tag, head).await
    }

    async fn remove_tag(&mut self, tag: &Tag, head: Head) -> Result<Outcome, Error> {
        if !self.is_dry_run {
            self.rule
                .target()
                .delete_tag(&self.pair.target, tag)
                .await?;
            match &mut self.tagged {
                Some(tagged) if head.is_image => drop(tagged.tags.remove(tag)),
                tagged => *tagged = None,
            }
            self.pending
                .push_back(Item::because(Cause::Part, head.digest));
        }
        Ok(Outcome::Deleted)
    }

    async fn manifest(&mut self, cause: Cause, head: Head) -> Result<Outcome, Error> {
        let (target, name, digest) = (self.rule.target(), &self.pair.target, &head.digest);
        let is_needed = match &head.state {
            Some(state) if cause == Cause::Expired && self.is_recent(state.pulled_until)? => true,
            Some(state) => state.is_needed,
            None => self.is_tagged(digest).await?,
        };
        if is_needed {
            return Ok(Outcome::Kept(""));
        }
        let document = match target.manifest(name, digest).await {
            Ok(None) => return Ok(Outcome::Unchanged),
            // The target's pull gate refuses it, which must not keep it there.
            Err(Error::Remote(error)) if error.is_forbidden() && head.state.is_some() => None,
            document => document?,
        };
        if self.is_dry_run {
            return Ok(Outcome::Deleted);
        }
        let referrers = target.referrers(name, digest).await?;
        target.delete_manifest(name, digest).await?;
        let part = |child: &Digest| Item::because(Cause::Part, child.clone());
        self.pending
            .extend(document.iter().flat_map(Document::children).map(part));
        self.pending.extend(
            referrers
                .into_iter()
                .map(|it| Item::because(Cause::Referrer, it)),
        );
        // A pull rule has already compared all tags.
        if self.rule.is_push() {
            for tag in cosign_tags(digest.as_str()) {
                let history = self.rule.history(&self.pair.source, &tag)?;
                if history.changed_at_unix_ms.is_some() {
                    self.pending.push_back(Item::tag(tag));
                }
            }
        }
        Ok(Outcome::Deleted)
    }

    /// Whether a pull at this time would have kept an untagged manifest here.
    fn is_recent(&self, pulled_unix_ms: u64) -> Result<bool, Error> {
        let settings = self.rule.local.read(|view| read::settings(view))?;
        let age_ms = untagged_age_ms(&settings.unwrap_or_default());
        Ok(age_ms.is_some_and(|age_ms| unix_ms().saturating_sub(pulled_unix_ms) < age_ms))
    }

    /// Whether a manifest has a tag at the target, or is part of an index that has one.
    async fn is_tagged(&mut self, digest: &Digest) -> Result<bool, Error> {
        let tagged = match self.tagged.take() {
            Some(tagged) => tagged,
            None => self.read_tags().await?,
        };
        let tagged = self.tagged.insert(tagged);
        Ok(tagged.children.contains(digest) || tagged.tags.values().any(|it| it == digest))
    }

    async fn read_tags(&self) -> Result<Tagged, Error> {
        let (target, name) = (self.rule.target(), &self.pair.target);
        let (mut tagged, mut unread) = (Tagged::default(), Vec::new());
        for tag in target.tags(name).await? {
            let head = target.resolve(name, &Reference::Tag(tag.clone())).await?;
            if let Some(head) = head.filter(|head| !head.is_fallback_index(&tag)) {
                unread.extend((!head.is_image).then(|| head.digest.clone()));
                tagged.tags.insert(tag, head.digest);
            }
        }
        while let Some(digest) = unread.pop() {
            let Some(document) = target.manifest(name, &digest).await? else {
                continue;
            };
            let is_new = |&child: &&Digest| tagged.children.insert(child.clone());
            unread.extend(document.children().filter(is_new).cloned());
        }
        Ok(tagged)
    }
}
