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
    /// Stores a rewritten manifest as a client's push.
    pub(in crate::exchange::replication) async fn put_signatures(
        &self,
        name: &RepositoryName,
        tag: &Tag,
        rewritten: Rewritten,
    ) -> Result<(), Error> {
        let size = rewritten.config.len() as u64;
        let chunks = stream::iter([Ok(rewritten.config)]).boxed();
        let content = async move { Ok((size, chunks)) }.boxed();
        self.put_blob(name, &rewritten.config_digest, None, content)
            .await?;
        let reference = Reference::Tag(tag.clone());
        self.put_manifest(name, &reference, &rewritten.document, None)
            .await
    }
}

impl ImageCopy<'_> {
    /// Returns `false` if the target has no signature of its own, so that the usual rule applies.
    pub(super) async fn merge(
        &mut self,
        tag: &Tag,
        source: &Head,
        target: &Head,
        is_target_newer: bool,
        depth: usize,
    ) -> Result<bool, Error> {
        let (copier, pair) = (self.copier, self.pair);
        let is_list = lists_signatures(tag.as_str());
        // An outdated copy must not bring back a signature that was removed.
        let is_outdated = is_target_newer && is_replica(source) == Some(true);
        if !is_list || copier.rule.is_some_and(|it| it.config.forces) || is_outdated {
            return Ok(false);
        }
        let follows_source = match copier.rule_that(Direction::Pull) {
            Some(rule) => self.was_pulled(rule, tag, source, target).await?,
            None => copier.conflict == Conflict::KeepPushed && is_replica(target) == Some(true),
        };
        let earlier = match copier.rule {
            _ if follows_source => return Ok(false),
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
        if earlier.contains(&target.digest) {
            return Ok(false);
        }
        let (Some(ours), Some(theirs)) = (
            self.document(&source.digest).await?,
            copier.target.manifest(&pair.target, &target.digest).await?,
        ) else {
            return Ok(false);
        };
        let earlier = match copier.rule {
            Some(rule) => rule.former_signatures(pair, &earlier).await?,
            None => Signatures::default(),
        };
        let merged = match Update::of(&theirs, &ours, &earlier)? {
            // A newer list lacks a signature on purpose only if its site has had that signature.
            Update::Replace if is_target_newer && !self.target_has(&source.digest).await? => {
                Signatures::of(&ours.body).rewrite(&ours)?
            }
            Update::Either | Update::Replace => return Ok(false),
            Update::Keep => return Ok(true),
            Update::Merge(merged) => merged,
        };
        self.has_changes = true;
        if !copier.is_dry_run {
            let bytes = self.blobs(&ours.blobs().collect()).await?;
            self.bytes = self.bytes.saturating_add(bytes);
            let stored = copier.target.put_signatures(&pair.target, tag, merged);
            stored.await?;
        }
        // This comes last: after an interruption, the target must not seem to have had the list.
        self.required(&source.digest, depth).await?;
        Ok(true)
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
