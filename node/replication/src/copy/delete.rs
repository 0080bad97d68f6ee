//! Carries out deletions. An image goes as a unit, and nothing goes that the target has of its own
//! or that a remaining image needs.

mod attachments;

use std::collections::{HashSet, VecDeque};
use std::sync::Mutex;

use futures::FutureExt;
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::metadata::untagged_age_ms;
use roadstead_cluster::{read, unix_ms};
use roadstead_proto::{Digest, Reference};
use roadstead_remote::sites::Question;
use roadstead_remote::sites::history::Attachment;
use roadstead_remote::{Document, Head};
use tokio::sync::OnceCell;

use super::copier::{Outcome, Pair};
use crate::Error;
use crate::compare::listed::Listed;
use crate::compare::{Cause, Item, NO_RECORD};
use crate::limits::QUESTIONS_AT_ONCE;
use crate::rule::route::Route;
use crate::workers::execute::Repository;
use crate::workers::pass::Pass;

const BLOCKED: &str = "it is blocked at the target; run `roadstead image delete` there";
const PROTECTED: &str = "the source has deleted it, but at the target it may be in use or was restored \
    recently; to remove it now, run `roadstead image delete` there";
const IMMUTABLE: &str = "the source has deleted it, but it is immutable at the target; lift \
    that rule there until the deletion has arrived, or restore it from the source's trash";

/// Deletions in one repository that run concurrently.
struct Wave<'a> {
    pass: &'a Pass<'a>,
    rule: &'a Route,
    pair: &'a Pair,
    listed: &'a Listed,
    /// What the tags of a target need, if it cannot report that.
    tagged: OnceCell<HashSet<Digest>>,
    /// What only the deleted items may have needed.
    next: Mutex<Vec<Item>>,
    results: Mutex<Vec<(usize, Item, Outcome)>>,
}

impl Pass<'_> {
    /// Deletes the tags, the manifests, and whatever only they needed. Attachments come last, because
    /// their fate depends on whether their image stays.
    pub(crate) async fn delete(
        &self,
        repository: &Repository,
        items: Vec<Item>,
    ) -> Result<(), Error> {
        let (mut attachments, items): (Vec<_>, Vec<_>) = items
            .into_iter()
            .partition(|it| it.cause == Cause::Attachment);
        let (tags, manifests) = items
            .into_iter()
            .partition(|it| matches!(it.name, Reference::Tag(_)));
        let mut waves = VecDeque::<Vec<Item>>::from([tags, manifests]);
        let (pair, mut kept, mut has_progressed) = (&repository.pair, Vec::new(), false);
        while let Some(mut items) = waves.pop_front() {
            let mut names = HashSet::new();
            items.retain(|it| names.insert(it.name.clone()));
            let wave = &Wave {
                pass: self,
                rule: self.rule,
                pair,
                listed: &repository.listed,
                tagged: OnceCell::new(),
                next: Mutex::default(),
                results: Mutex::default(),
            };
            let items = Vec::from_iter(items.into_iter().enumerate());
            self.each(items, QUESTIONS_AT_ONCE, |pass, (index, item)| {
                Box::pin(async move {
                    match pass.repeating(|| wave.step(&item).boxed()).await {
                        Ok(outcome) => lock(&wave.results).push((index, item, outcome)),
                        failure => pass.conclude(pair, &item.name, failure).await?,
                    }
                    Ok(())
                })
            })
            .await?;
            let mut results = std::mem::take(&mut *lock(&wave.results));
            results.sort_by_key(|it| it.0);
            for (_, item, outcome) in results {
                has_progressed |= matches!(outcome, Outcome::Deleted) && !self.is_dry_run();
                match outcome {
                    Outcome::Kept(reason) => kept.push((item, reason)),
                    // The parts of an image are not reported on their own.
                    _ if matches!(item.cause, Cause::Part | Cause::Referrer) => {}
                    outcome => self.note(pair.describe(&item.name), Ok(outcome)).await?,
                }
            }
            let next = std::mem::take(&mut *lock(&wave.next));
            waves.extend(Some(next).filter(|it| !it.is_empty()));
            if waves.is_empty() && !attachments.is_empty() {
                waves.push_back(std::mem::take(&mut attachments));
            }
            // What was needed may no longer be.
            if waves.is_empty() && std::mem::take(&mut has_progressed) {
                waves.push_back(kept.drain(..).map(|(item, _)| item).collect());
            }
        }
        for (item, reason) in kept {
            let is_reported =
                !reason.is_empty() || item.cause == Cause::Requested && self.rule.is_push();
            match item.cause {
                _ if is_reported => {
                    self.conclude(pair, &item.name, Ok(Outcome::Kept(reason)))
                        .await?
                }
                Cause::Part | Cause::Referrer => {}
                _ => self.revisit(pair, &item.name),
            }
        }
        Ok(())
    }
}

impl Wave<'_> {
    async fn step(&self, item: &Item) -> Result<Outcome, Error> {
        let _turn = self
            .rule
            .memory
            .names
            .take(self.pair.describe(&item.name))
            .await;
        if let (Cause::Attachment, Some(subject)) = (item.cause, item.digest.clone()) {
            let attachment = Attachment {
                reference: item.name.clone(),
                subject,
            };
            // If the target refuses, the rule fails until an administrator removes the signature.
            let outcome = self.attachment(&attachment).boxed().await?;
            self.pass.suspect(self.pair, attachment);
            self.pass.revisit(self.pair, &item.name);
            return Ok(outcome);
        }
        match self.image(item).await {
            // The image has come into use, or has been pushed again.
            Err(Error::Local(RegistryError::Denied(_))) => Ok(Outcome::Kept("")),
            result => result,
        }
    }

    async fn image(&self, item: &Item) -> Result<Outcome, Error> {
        let (rule, pair, name) = (self.rule, self.pair, &item.name);
        // Ask this site first, because requests to the other one may be rate limited.
        if rule.is_push() && rule.source().resolve(&pair.source, name).await?.is_some() {
            return Ok(Outcome::Unchanged);
        }
        let head = match rule.target().resolve(&pair.target, name).await {
            Err(Error::Remote(error)) if error.is_forbidden() && self.is_blocked(item).await? => {
                return Ok(Outcome::Kept(BLOCKED));
            }
            head => head?,
        };
        let Some(head) = head.filter(|head| item.digest.iter().all(|it| *it == head.digest)) else {
            return Ok(Outcome::Unchanged);
        };
        let state = head.state.as_deref().cloned().unwrap_or_default();
        let time = self
            .listed
            .target
            .entries
            .get(name)
            .map_or(state.stored.filter(|_| !head.is_replica()), |it| it.time);
        let is_own = match item.cause {
            _ if item.forwarded.dated_unix_ms > 0 && time > Some(item.forwarded.dated_unix_ms) => {
                true
            }
            Cause::Referrer | Cause::Expired if rule.is_push() => state.is_replica == Some(false),
            _ if rule.is_push() => false,
            _ if !head.is_replica() || rule.is_imported(&pair.target, &head.digest)? => true,
            // The referrers of a deleted image go with it, wherever they came from.
            Cause::Referrer => rule.source().resolve(&pair.source, name).await?.is_some(),
            _ if !rule.is_from_source(&pair.target, name, &head)? => true,
            Cause::Absent
                if !rule
                    .source()
                    .lacks(&pair.source, name, head.tag_time)
                    .await? =>
            {
                return Ok(Outcome::Kept(NO_RECORD));
            }
            Cause::Absent => false,
            _ => !self.source_has_deleted(name).await?,
        };
        if is_own {
            Ok(Outcome::Unchanged)
        } else if state.is_protected || state.is_immutable {
            let (is_requested, subject) = (item.cause == Cause::Requested, head.digest);
            if state.is_protected {
                self.pass
                    .suspect(pair, Attachment::referrer(&subject, &subject));
            }
            if is_requested && matches!(name, Reference::Tag(_)) {
                self.pass.suspect(
                    pair,
                    Attachment {
                        reference: name.clone(),
                        subject,
                    },
                );
            }
            Ok(Outcome::Kept(match state.is_immutable {
                _ if !is_requested => "",
                true => IMMUTABLE,
                false => PROTECTED,
            }))
        } else {
            self.remove(item, head).await
        }
    }

    /// Whether the source of a pull rule has deleted a name, and still lacks it.
    async fn source_has_deleted(&self, name: &Reference) -> Result<bool, Error> {
        let (source, repository) = (self.rule.source(), &self.pair.source);
        Ok(match &self.listed.source {
            listing if listing.is_complete() => {
                listing.deletions.contains_key(name)
                    && source.resolve(repository, name).await?.is_none()
            }
            _ => source.lacks(repository, name, None).await?,
        })
    }

    async fn is_blocked(&self, item: &Item) -> Result<bool, Error> {
        match (&item.digest, &item.name) {
            (Some(digest), _) | (_, Reference::Digest(digest)) => {
                self.rule
                    .target()
                    .confirms(Question::Blocked, &self.pair.target, digest)
                    .await
            }
            _ => Ok(false),
        }
    }

    /// Queues a manifest that may have to follow a deleted item.
    fn follow(&self, item: &Item, cause: Cause, digest: &Digest) {
        let (name, mut forwarded) = (Reference::Digest(digest.clone()), item.forwarded.clone());
        let own = self
            .listed
            .source
            .deletions
            .get(&name)
            .map_or(0, |it| it.time);
        forwarded.dated_unix_ms = match forwarded.dated_unix_ms {
            time if time > 0 && cause == Cause::Part => time.max(own),
            _ => 0,
        };
        lock(&self.next).push(Item {
            name,
            cause,
            digest: None,
            forwarded,
        });
    }

    async fn remove(&self, item: &Item, head: Head) -> Result<Outcome, Error> {
        let (target, name, digest) = (self.rule.target(), &self.pair.target, &head.digest);
        if let Reference::Tag(_) = item.name {
            if !self.pass.is_dry_run() {
                target.delete(name, &item.name, &item.forwarded).await?;
                self.follow(item, Cause::Part, digest);
            }
            return Ok(Outcome::Deleted);
        }
        let is_needed = match &head.state {
            Some(state)
                if item.cause == Cause::Expired && self.is_recent(state.pulled_until)? =>
            {
                true
            }
            Some(state) => state.is_needed,
            None => self
                .tagged
                .get_or_try_init(|| self.read_tags())
                .await?
                .contains(digest),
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
        if !self.pass.is_dry_run() {
            let referrers = target.referrers(name, digest).await?;
            target.delete(name, &item.name, &item.forwarded).await?;
            for child in document.iter().flat_map(Document::children) {
                self.follow(item, Cause::Part, child);
            }
            for referrer in &referrers {
                self.follow(item, Cause::Referrer, referrer);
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

    /// Returns the manifests that have a tag at the target, or are part of an index that has one.
    async fn read_tags(&self) -> Result<HashSet<Digest>, Error> {
        let (target, name) = (self.rule.target(), &self.pair.target);
        let (mut tagged, mut unread) = (HashSet::new(), Vec::new());
        for tag in target.tags(name).await? {
            let head = target.resolve(name, &Reference::Tag(tag.clone())).await?;
            if let Some(head) = head.filter(|head| !head.is_fallback_index(&tag)) {
                unread.extend((!head.is_image).then(|| head.digest.clone()));
                tagged.insert(head.digest);
            }
        }
        while let Some(digest) = unread.pop() {
            let document = target.manifest(name, &digest).await?;
            let children = document.iter().flat_map(Document::children);
            unread.extend(children.filter(|&it| tagged.insert(it.clone())).cloned());
        }
        Ok(tagged)
    }
}
