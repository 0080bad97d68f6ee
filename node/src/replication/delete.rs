//! Propagates deletions, without removing anything that the target has of its own.

use std::collections::{BTreeSet, HashSet};

use roadstead_cluster::read;
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};

use super::Error;
use super::local::optional;
use super::rule::{Outcome, Pair, Pass, Rule};
use super::site::Site;
use crate::remote::cosign_subject;

impl Rule {
    fn covers(&self, tag: &Tag) -> bool {
        self.config.selects(tag) || cosign_subject(tag.as_str()).is_some()
    }

    /// Deletes a remote tag, unless either site has pushed it since `at_unix_ms`.
    pub(super) async fn push_tag_deletion(
        &self,
        pair: &Pair,
        tag: &Tag,
        at_unix_ms: u64,
    ) -> Result<Outcome, Error> {
        let _turn = self.turn.lock().await;
        let reference = Reference::Tag(tag.clone());
        if !self.covers(tag)
            || self
                .source()
                .resolve(&pair.source, &reference)
                .await?
                .is_some()
        {
            return Ok(Outcome::Unchanged);
        }
        let Some(head) = self.target().resolve(&pair.target, &reference).await? else {
            return Ok(Outcome::Unchanged);
        };
        if head.is_fallback_index(tag) {
            return Ok(Outcome::Unchanged);
        } else if !self.config.forces && head.tag_time > Some(at_unix_ms) {
            return Ok(Outcome::Kept);
        }
        self.remote.delete_tag(&pair.target, tag).await?;
        Ok(Outcome::Deleted)
    }

    /// Deleting a manifest also deletes its tags, so one that a remote tag needs is kept.
    /// `tagged` caches those manifests.
    async fn push_manifest_deletion(
        &self,
        pair: &Pair,
        digest: &Digest,
        tagged: &mut Option<HashSet<Digest>>,
    ) -> Result<Outcome, Error> {
        let _turn = self.turn.lock().await;
        let reference = Reference::Digest(digest.clone());
        if self
            .source()
            .resolve(&pair.source, &reference)
            .await?
            .is_some()
            || self
                .target()
                .resolve(&pair.target, &reference)
                .await?
                .is_none()
        {
            return Ok(Outcome::Unchanged);
        }
        if tagged.is_none() {
            *tagged = Some(self.tagged_at_target(&pair.target).await?);
        }
        if tagged
            .as_ref()
            .is_some_and(|tagged| tagged.contains(digest))
        {
            return Ok(Outcome::Kept);
        }
        self.remote.delete_manifest(&pair.target, digest).await?;
        Ok(Outcome::Deleted)
    }

    /// The manifests that have a tag, or are part of an index that has one.
    async fn tagged_at_target(&self, name: &RepositoryName) -> Result<HashSet<Digest>, Error> {
        let (mut tagged, mut unread) = (HashSet::new(), Vec::new());
        let tags = self.target().tags(name).await?;
        for tag in tags {
            let head = self
                .target()
                .resolve(name, &Reference::Tag(tag.clone()))
                .await?;
            if let Some(head) = head.filter(|head| !head.is_fallback_index(&tag))
                && tagged.insert(head.digest.clone())
                && !head.is_image
            {
                unread.push(head.digest);
            }
        }
        while let Some(digest) = unread.pop() {
            let Some(document) = self.target().manifest(name, &digest).await? else {
                continue;
            };
            for child in document.manifest.requirements() {
                if child.is_manifest && tagged.insert(child.digest.clone()) {
                    unread.push(child.digest.clone());
                }
            }
        }
        Ok(tagged)
    }

    /// Deletes a local tag that replication wrote, if the source confirms that it is gone.
    async fn pull_tag_deletion(
        &self,
        pair: &Pair,
        tag: &Tag,
        is_dry_run: bool,
    ) -> Result<Outcome, Error> {
        let _turn = self.turn.lock().await;
        let reference = Reference::Tag(tag.clone());
        if !self
            .remote
            .confirms_absence(&pair.source, &reference)
            .await?
        {
            return Ok(Outcome::Unchanged);
        }
        let row = self
            .local
            .metadata()
            .read(|view| read::tag(view, pair.target.as_str(), tag.as_str()))
            .await?;
        if !row.is_some_and(|row| row.is_replica) {
            return Ok(Outcome::Unchanged);
        }
        if !is_dry_run {
            self.local.registry.policy().check_write()?;
            optional(
                self.local
                    .registry
                    .delete_manifest(&pair.target, &reference)
                    .await,
            )?;
        }
        Ok(Outcome::Deleted)
    }
}

impl Pass<'_> {
    pub(super) async fn push_manifest_deletions(
        &mut self,
        pair: &Pair,
        digests: BTreeSet<Digest>,
    ) -> Result<(), Error> {
        let mut tagged = None;
        for digest in digests {
            let result = self
                .rule
                .push_manifest_deletion(pair, &digest, &mut tagged)
                .await;
            self.note(pair.describe(&Reference::Digest(digest)), result)
                .await?;
        }
        Ok(())
    }

    /// Deletes the local tags that are not in `listed`.
    pub(super) async fn pull_deletions(
        &mut self,
        pair: &Pair,
        listed: &BTreeSet<Tag>,
    ) -> Result<(), Error> {
        let local = self.rule.local.tags(&pair.target).await?;
        for tag in local.difference(listed) {
            if self.rule.covers(tag) {
                let result = self
                    .rule
                    .pull_tag_deletion(pair, tag, self.is_dry_run)
                    .await;
                self.note(pair.describe(&Reference::Tag(tag.clone())), result)
                    .await?;
            }
        }
        Ok(())
    }
}
