//! Copies one image with its children, signatures and other referrers.
//!
//! The tag is written last, so it never names an image that is incomplete or not yet signed.

mod attachments;
pub(crate) mod bandwidth;
mod blobs;
mod content;
pub mod copier;
mod delete;
mod platforms;
pub(crate) mod turns;

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};

use futures::FutureExt;
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::read;
use roadstead_config::Direction;
use roadstead_proto::{Digest, Reference, Tag};
use roadstead_remote::sites::history::Attachment;
use roadstead_remote::sites::listing::Entry;
use roadstead_remote::sites::{Question, TagTimes};
use roadstead_remote::{Document, Head};

use self::copier::{Conflict, Copier, Outcome, Pair, site_has};
use self::turns::Place;
use crate::Error;
use crate::compare::listed::Listed;
use crate::compare::{Need, Step, Work};
use crate::site::absent_if_denied;

/// What the copies into one repository have brought there.
#[derive(Default)]
pub(crate) struct Arrived {
    /// With their children.
    manifests: Mutex<HashMap<Digest, Vec<Digest>>>,
    lists: Mutex<HashSet<Tag>>,
    blobs: Mutex<HashSet<Digest>>,
}

/// What the copy of an image has done and found.
#[derive(Default)]
pub(crate) struct Findings {
    bytes: u64,
    has_changes: bool,
    has_conflict: bool,
    /// Whether a damaged blob was replaced, at either site.
    has_repairs: bool,
    /// The referrers at the target that the source does not list.
    pub(crate) stale: Vec<Attachment>,
    /// The attachments that the target has deleted, as a whole or in part.
    pub(crate) left_out: Vec<Attachment>,
    /// Whether the target does not want the image at present.
    pub(crate) is_unwanted: bool,
}

pub(crate) struct ImageCopy<'a> {
    copier: &'a Copier<'a>,
    pair: &'a Pair,
    /// Without listings, both sites are asked about each part.
    listed: Option<&'a Listed>,
    arrived: Arc<Arrived>,
    pub(crate) findings: Mutex<Findings>,
}

impl<'a> ImageCopy<'a> {
    pub(crate) fn new(copier: &'a Copier<'a>, pair: &'a Pair) -> Self {
        Self {
            copier,
            pair,
            listed: None,
            arrived: Arc::default(),
            findings: Mutex::default(),
        }
    }

    /// Returns one of the concurrent copies that a comparison has led to.
    pub(crate) fn among(self, listed: &'a Listed, arrived: &Arc<Arrived>) -> Self {
        Self {
            listed: Some(listed),
            arrived: Arc::clone(arrived),
            ..self
        }
    }

    /// Compares one name and copies it.
    pub(crate) async fn reference(&self, name: &Reference) -> Result<Outcome, Error> {
        let Some(source) = self.at_source(name).await? else {
            return Ok(Outcome::Unchanged);
        };
        let target = self.at_target(name).await?.map(|it| Entry::of(name, &it));
        let mut work = Work::new(
            name,
            &Entry::of(name, &source),
            target.as_ref(),
            self.copier.conflict,
        );
        work.may_be_gone &= work.step == Step::Tag;
        self.run(&work, &Place::default()).await
    }

    /// A tag is written only after those before `place`.
    pub(crate) async fn run(&self, work: &Work, place: &Place) -> Result<Outcome, Error> {
        match (work.step, &work.name) {
            (_, name) if work.need.is_none() && self.is_left_to_index(name).boxed().await? => {}
            _ if self.is_unwanted(work).boxed().await? => lock(&self.findings).is_unwanted = true,
            (Step::Tag, Reference::Tag(tag)) => self.tag(tag, work, place).boxed().await?,
            (Step::List, Reference::Tag(tag)) => {
                let list = self.list(tag, 0).boxed().await?;
                self.attach(Vec::from_iter(list), 1).await?;
            }
            (Step::Attachments, _) => self.only_attachments(work).boxed().await?,
            _ => drop(self.image(&work.digest, work.times).await?),
        }
        let found = lock(&self.findings);
        Ok(match found.bytes {
            bytes if found.has_changes => Outcome::Copied { bytes },
            bytes if found.has_repairs => Outcome::Repaired { bytes },
            _ if found.has_conflict || work.step == Step::LosingImage => Outcome::Kept(""),
            _ => Outcome::Unchanged,
        })
    }

    /// Whether the target lacks the image that this is attached to, or has removed it on purpose.
    async fn is_unwanted(&self, work: &Work) -> Result<bool, Error> {
        let (Work { digest, times, .. }, name) = (work, &self.pair.target);
        let is_detached = match &work.need {
            None => false,
            Some(Need::Subject(subject)) => !self.target_has(subject).await?,
            Some(Need::SubjectOfSource(subject)) => {
                !self.target_has(subject).await?
                    && self
                        .at_source(&Reference::Digest(subject.clone()))
                        .await?
                        .is_some()
            }
        };
        if is_detached || work.is_new && self.is_withdrawn(digest).await? {
            return Ok(true);
        }
        match &work.name {
            Reference::Tag(tag) if work.may_be_gone => {
                let target = self.copier.target;
                target.has_expired(name, tag, digest, times.push).await
            }
            _ => Ok(false),
        }
    }

    /// Whether both sites of a push rule have blocked an image.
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
        match self.listed.map(|it| &it.target) {
            _ if lock(&self.arrived.manifests).contains_key(digest) => Ok(true),
            Some(target) if target.is_complete() => Ok(target.manifest(digest).is_some()),
            _ => site_has(self.copier.target, &self.pair.target, digest).await,
        }
    }

    async fn at_source(&self, reference: &Reference) -> Result<Option<Head>, Error> {
        let source = self.copier.source;
        source.resolve(&self.pair.source, reference).await
    }

    async fn at_target(&self, reference: &Reference) -> Result<Option<Head>, Error> {
        let target = self.copier.target;
        absent_if_denied(target.resolve(&self.pair.target, reference).await)
    }

    /// The name of a pull rule.
    fn puller(&self) -> Option<&str> {
        let rule = self.copier.rule_that(Direction::Pull);
        rule.map(|it| it.config.name.as_str())
    }

    /// Returns a manifest that a tag of the source points to, unless `known` is that.
    async fn required(&self, digest: &Digest, known: Option<Document>) -> Result<Document, Error> {
        let document = match known {
            None => self.document(digest).await?,
            known => known,
        };
        let unknown = || RegistryError::ManifestUnknown(digest.to_string());
        let mut document = document.ok_or_else(unknown)?;
        document.omit_unselected(self.copier.platforms());
        Ok(document)
    }

    async fn tag(&self, tag: &Tag, work: &Work, place: &Place) -> Result<(), Error> {
        let (digest, name) = (&work.digest, &work.name);
        // One request then stores both the manifest and its tag.
        let is_plain = work.is_new
            && self.listed.is_some_and(|it| {
                let is_image = it
                    .source
                    .manifest(digest)
                    .is_some_and(|it| it.details.subject.is_none());
                is_image && it.target.manifest(digest).is_none() && it.members(digest).len() == 1
            });
        let document = match is_plain {
            true => self.document(digest).await?,
            false => self.image(digest, work.times).await?,
        };
        if let Some(document) = document.as_ref().filter(|_| is_plain) {
            self.blobs(document).await?;
        }
        place.wait().await;
        let _turn = self
            .copier
            .memory
            .names
            .take(self.pair.describe(name))
            .await;
        // An older value must not overtake a newer one. The change has its own comparison.
        if let Some(rule) = self.copier.rule_that(Direction::Push) {
            let source = self.pair.source.as_str();
            let row = rule
                .local
                .read(|view| read::tag(view, source, tag.as_str()))?;
            if row.is_none_or(|it| it.digest != digest.as_str()) {
                return self.image(digest, work.times).await.map(drop);
            }
        }
        // Nothing was downloaded for a manifest that was here, so the source's gate has not decided yet.
        if self.puller().is_some()
            && self
                .listed
                .is_some_and(|it| it.is_complete() && it.target.manifest(digest).is_some())
            && self
                .at_source(name)
                .await?
                .is_none_or(|it| it.digest != *digest)
        {
            return Ok(());
        }
        let document = self.required(digest, document).await?;
        match self
            .listed
            .and_then(|it| Some((it.source.entries.get(name)?, it.target.entries.get(name)?)))
        {
            Some((ours, theirs)) if theirs.digest == *digest && !theirs.is_outdated_by(ours) => {
                self.record_rule(name, digest, work.times).await
            }
            _ => {
                self.put(name, &document, work.times).await?;
                let children = document.children().cloned().collect();
                lock(&self.arrived.manifests).insert(digest.clone(), children);
                Ok(())
            }
        }
    }

    /// Copies one of cosign's tags. Returns its manifest, unless that does not go to the target.
    async fn list(&self, tag: &Tag, depth: usize) -> Result<Option<Digest>, Error> {
        let (name, conflict) = (Reference::Tag(tag.clone()), self.copier.conflict);
        if let Some(listed) = self.listed
            && let Some(Entry { digest, .. }) = listed.source.entries.get(&name)
            && listed.agrees(&name, self.puller()) == Some(true)
        {
            self.store(digest, depth, None).await?;
            return Ok(Some(digest.clone()));
        }
        let _turn = self
            .copier
            .memory
            .names
            .take(self.pair.describe(&name))
            .await;
        if lock(&self.arrived.lists).contains(tag) {
            return Ok(None);
        }
        let (Some(source), Some(attachment)) = (self.at_source(&name).await?, Attachment::tag(tag))
        else {
            return Ok(None);
        };
        let (target, digest) = (self.at_target(&name).await?, &source.digest);
        let (ours, theirs) = (
            Entry::of(&name, &source),
            target.as_ref().map(|it| Entry::of(&name, it)),
        );
        let times = Work::new(&name, &ours, theirs.as_ref(), conflict).times;
        let is_newer = theirs.as_ref().is_some_and(|it| conflict.keeps(it, &ours));
        // A forced copy, and an import over its own earlier copy, replace cosign's tags too.
        let replaces =
            conflict == Conflict::Replace || conflict == Conflict::KeepPushed && !is_newer;
        let same = theirs.as_ref().filter(|it| it.digest == *digest);
        let is_merged = same.is_none()
            && !replaces
            && self
                .merge(
                    attachment,
                    &source,
                    target.as_ref(),
                    (times, is_newer),
                    depth,
                )
                .boxed()
                .await?;
        let is_losing = same.is_none() && is_newer;
        if !is_merged {
            lock(&self.findings).has_conflict |= is_losing;
            if !is_losing || self.puller().is_none() {
                let document = self.store(digest, depth, Some(times)).await?;
                match same {
                    Some(it) if !it.is_outdated_by(&ours) => {
                        self.record_rule(&name, digest, times).await?
                    }
                    None if is_losing => {}
                    _ => {
                        self.put(&name, &self.required(digest, document).await?, times)
                            .await?
                    }
                }
            }
        }
        lock(&self.arrived.lists).insert(tag.clone());
        Ok(lock(&self.arrived.manifests)
            .contains_key(digest)
            .then(|| digest.clone()))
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
            && !self.copier.is_dry_run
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

    /// The digest of `work` is that of the source's tag that lists the referrers, if there is one.
    async fn only_attachments(&self, work: &Work) -> Result<(), Error> {
        let (Some(Need::Subject(subject)), known) =
            (&work.need, &self.copier.memory.fallback_indexes)
        else {
            return Ok(());
        };
        let key = (self.pair.target.to_string(), work.digest.clone());
        if lock(known).get(&key).is_none() {
            self.attach(vec![subject.clone()], 0).await?;
            if !self.copier.is_dry_run && *subject != work.digest {
                lock(known).put(key, ());
            }
        }
        Ok(())
    }

    async fn put(
        &self,
        reference: &Reference,
        document: &Document,
        times: TagTimes,
    ) -> Result<(), Error> {
        lock(&self.findings).has_changes = true;
        if self.copier.is_dry_run {
            return Ok(());
        }
        let target = self.copier.target;
        target
            .put_manifest(&self.pair.target, reference, document, Some(times))
            .await
    }
}
