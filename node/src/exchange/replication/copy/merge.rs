//! Decides when a copy merges cosign's tags, and which signatures the source has withdrawn.

use futures::{FutureExt, StreamExt, stream};
use roadstead_proto::digest_tag::lists_signatures;
use roadstead_proto::{Reference, RepositoryName, Tag};

use super::{ImageCopy, is_replica};
use crate::base::image::{Rewritten, Signatures, Update};
use crate::base::remote_registry::Head;
use crate::config::Direction;
use crate::exchange::replication::Error;
use crate::exchange::replication::copier::Conflict;
use crate::exchange::replication::rule::Rule;
use crate::exchange::replication::site::{Site, absent_if_denied};

impl dyn Site + '_ {
    /// Stores a rewritten manifest as a client's push. Fails if the tag no longer has the value
    /// `replaced`, because the push would then remove a signature that has just arrived.
    pub(in crate::exchange::replication) async fn put_signatures(
        &self,
        name: &RepositoryName,
        tag: &Tag,
        replaced: Option<&Head>,
        rewritten: Rewritten,
    ) -> Result<(), Error> {
        let size = rewritten.config.len() as u64;
        let chunks = stream::iter([Ok(rewritten.config)]).boxed();
        let content = async move { Ok((size, chunks)) }.boxed();
        self.put_blob(name, &rewritten.config_digest, None, content)
            .await?;
        let reference = Reference::Tag(tag.clone());
        let current = self.resolve(name, &reference).await?;
        if current.as_ref().map(|head| &head.digest) != replaced.map(|head| &head.digest) {
            return Err(Error::ListChanged);
        }
        self.put_manifest(name, &reference, &rewritten.document, None)
            .await
    }
}

impl ImageCopy<'_> {
    /// Returns `false` if one of the two lists can stand as it is, so that the usual rule applies.
    pub(super) async fn merge(
        &mut self,
        tag: &Tag,
        source: &Head,
        target: Option<&Head>,
        is_target_newer: bool,
        depth: usize,
    ) -> Result<bool, Error> {
        let (copier, pair) = (self.copier, self.pair);
        if !lists_signatures(tag.as_str()) || copier.rule.is_some_and(|it| it.config.forces) {
            return Ok(false);
        }
        let losses = self.losses(tag, source, target).await?;
        // An outdated copy must not bring back a signature that was removed.
        let is_outdated = is_target_newer && is_replica(source) == Some(true);
        if is_outdated && losses.overwritten.is_empty()
            || losses.is_empty() && self.follows_source(tag, source, target).await?
        {
            return Ok(false);
        }
        let earlier = match copier.rule {
            Some(rule) if rule.config.direction == Direction::Push => {
                rule.history(&pair.source, tag)?.digests
            }
            Some(rule) => rule.remote.former_lists(&pair.source, tag).await?,
            None => Vec::new(),
        };
        // If the tag has moved meanwhile, its new signatures would look withdrawn.
        if !earlier.is_empty() {
            let now = self.at_source(&Reference::Tag(tag.clone())).await?;
            if now.is_none_or(|it| it.digest != source.digest) {
                return Ok(true);
            }
        }
        if losses.is_empty() && target.is_some_and(|head| earlier.contains(&head.digest)) {
            return Ok(false);
        }
        let Some(ours) = self.document(&source.digest).await? else {
            return Ok(false);
        };
        let theirs = self.list_at_target(target).await?;
        let earlier = match copier.rule {
            Some(rule) => rule.former_signatures(pair, &earlier).await?,
            None => Signatures::default(),
        };
        let offered = Signatures::of(&ours.body);
        let mut excluded = earlier.without(&offered).without(&losses.overwritten);
        self.has_withheld |= !losses.revoked.is_empty();
        excluded.add(losses.revoked);
        let merged = match Update::of(theirs.as_ref(), &ours, &excluded)? {
            // A newer list lacks a signature on purpose only if its site has had that signature.
            Update::Replace
                if is_target_newer
                    && (!losses.overwritten.is_empty()
                        || !self.target_has(&source.digest).await?) =>
            {
                offered.rewrite(&ours)?
            }
            Update::Either | Update::Replace => return Ok(false),
            Update::Keep => return Ok(true),
            Update::Merge(merged) => merged,
        };
        if !copier.is_dry_run {
            let bytes = self.blobs(&ours.blobs().collect()).await?;
            self.bytes = self.bytes.saturating_add(bytes);
            let stored = copier
                .target
                .put_signatures(&pair.target, tag, target, merged);
            stored.await?;
        }
        self.has_changes = true;
        // This comes last: after an interruption, the target must not seem to have had the list.
        self.required(&source.digest, depth).await?;
        Ok(true)
    }

    /// Returns whether the target has no signature of its own.
    async fn follows_source(
        &self,
        tag: &Tag,
        source: &Head,
        target: Option<&Head>,
    ) -> Result<bool, Error> {
        match (target, self.copier.rule_that(Direction::Pull)) {
            (None, _) => Ok(true),
            (Some(target), Some(rule)) => self.was_pulled(rule, tag, source, target).await,
            (Some(target), None) => Ok(
                self.copier.conflict == Conflict::KeepPushed && is_replica(target) == Some(true)
            ),
        }
    }

    /// Returns whether the target's list came from the source, which may then replace it.
    async fn was_pulled(
        &self,
        rule: &Rule,
        tag: &Tag,
        source: &Head,
        target: &Head,
    ) -> Result<bool, Error> {
        let name = &self.pair.target;
        if rule.is_imported(name, &target.digest)? {
            return Ok(false);
        }
        if let Some(has_seen) = rule.has_seen(name, &Reference::Tag(tag.clone()))? {
            return Ok(has_seen);
        }
        if is_replica(target) != Some(true) {
            return Ok(false);
        }
        let history = rule.history(name, tag)?;
        if history.changed_at_unix_ms.is_some() {
            return Ok(!history.is_from_client);
        }
        // The history has expired. Other products report no push time, whereas a list that was
        // signed at another site has one.
        let push_time = |head: &Head| head.state.as_ref().and_then(|state| state.push_time);
        if push_time(source).is_none() && push_time(target).is_none() {
            return Ok(true);
        }
        let list = Reference::Digest(target.digest.clone());
        Ok(absent_if_denied(self.at_source(&list).await)?.is_some())
    }
}
