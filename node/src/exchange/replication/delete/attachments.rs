//! Decides whether the source has revoked an attachment, or has only deleted it with its image.

use roadstead_cluster::{read, trash};
use roadstead_proto::digest_tag::lists_signatures;
use roadstead_proto::{Digest, Reference, Tag};

use super::{Cause, Deletions, Item};
use crate::base::image::Signatures;
use crate::base::remote_registry::Head;
use crate::base::remote_registry::sites::{Attachment, Revocation};
use crate::config::Direction;
use crate::exchange::replication::Error;
use crate::exchange::replication::copier::{Outcome, site_has};
use crate::exchange::replication::site::Site;

/// Returns whether the target's attachment is newer than a revocation that the source only relays.
/// The site where it began has then undone it. A merged tag is newer for another reason.
pub(super) fn is_undone(revocation: Revocation, target: &Head) -> bool {
    let is_replica = target.state.as_ref().and_then(|it| it.is_replica);
    let may_be_merged = target.tag_time.is_some() && is_replica != Some(true);
    let is_newer = |unix_ms| target.written_unix_ms() > Some(unix_ms);
    !may_be_merged && matches!(revocation, Revocation::Replicated(unix_ms) if is_newer(unix_ms))
}

impl Deletions<'_> {
    /// Applies the revocations of a pull rule's source to an attachment that arrived in another way,
    /// or that has the merged signatures of several sites.
    pub(super) async fn revoke_foreign(
        &mut self,
        item: &Item,
        head: Head,
    ) -> Result<Outcome, Error> {
        let (rule, pair) = (self.rule, self.pair);
        let stands = |found: Option<Revocation>| found.is_some_and(|it| !is_undone(it, &head));
        match &item.reference {
            _ if head.state.as_ref().is_some_and(|it| it.is_protected) => {
                self.check_not_revoked(item, &head).await?;
            }
            Reference::Tag(tag) if lists_signatures(tag.as_str()) => {
                let former = rule.remote.former_lists(&pair.source, tag).await?;
                if let Some(attachment) = former.first().and_then(|it| Attachment::tag(tag, it))
                    && stands(self.revocation(&attachment).await?)
                    && self.source_lacks(&item.reference, None).await?
                {
                    return self.withdraw(tag, &head, &former).await;
                }
            }
            Reference::Digest(digest) if item.cause == Cause::Deleted => {
                if let Some(document) = rule.target().manifest(&pair.target, digest).await?
                    && let Some(subject) = &document.manifest.subject
                    && let attachment = Attachment::referrer(digest, &subject.digest)
                    && stands(self.revocation(&attachment).await?)
                {
                    return self.manifest(item.cause, head).await;
                }
            }
            _ => {}
        }
        Ok(Outcome::Unchanged)
    }

    /// Fails if something that the target protects is an attachment that the source has revoked.
    pub(super) async fn check_not_revoked(&self, item: &Item, head: &Head) -> Result<(), Error> {
        let attachment = match &item.reference {
            Reference::Tag(tag) => Attachment::tag(tag, &head.digest),
            Reference::Digest(digest) => self.as_referrer(digest)?,
        };
        if let Some(attachment) = attachment
            && let Some(revocation) = self.revocation(&attachment).await?
            && revocation.excludes(head.written_unix_ms())
        {
            return Err(Error::Restored);
        }
        Ok(())
    }

    /// Finds the subject of a manifest at this site, because the other site's gate may refuse a read.
    fn as_referrer(&self, digest: &Digest) -> Result<Option<Attachment>, Error> {
        let (source, target) = (self.pair.source.as_str(), self.pair.target.as_str());
        let metadata = self.rule.local.metadata();
        let row = metadata.read_local(|view| match self.rule.config.direction {
            Direction::Pull => read::manifest(view, target, digest.as_str()),
            Direction::Push => {
                Ok(trash::removed_manifest(view, source, digest.as_str())?.map(|(row, _)| row))
            }
        })?;
        let subject = row.and_then(|row| row.subject.parse().ok());
        Ok(subject.map(|subject| Attachment::referrer(digest, &subject)))
    }

    async fn revocation(&self, attachment: &Attachment) -> Result<Option<Revocation>, Error> {
        let source = self.rule.source();
        source.revocation(&self.pair.source, attachment).await
    }

    pub(super) async fn is_revoked(&self, attachment: &Attachment) -> Result<bool, Error> {
        Ok(self.revocation(attachment).await?.is_some())
    }

    /// Whether an attachment went with its image at the source, while the target keeps that image.
    /// If the source keeps the image too, the attachment was removed on purpose.
    pub(super) async fn outlives_source(&self, attachment: &Attachment) -> Result<bool, Error> {
        let (rule, pair, subject) = (self.rule, self.pair, &attachment.subject);
        Ok(rule.target_has(pair, subject).await?
            && !site_has(rule.source(), &pair.source, subject).await?
            && !self.is_revoked(attachment).await?)
    }

    /// Removes the source's former signatures from a tag that also holds the target's own.
    pub(super) async fn withdraw(
        &self,
        tag: &Tag,
        head: &Head,
        former: &[Digest],
    ) -> Result<Outcome, Error> {
        let (rule, pair) = (self.rule, self.pair);
        let Some(document) = rule.target().manifest(&pair.target, &head.digest).await? else {
            return Ok(Outcome::Unchanged);
        };
        let present = Signatures::of(&document.body);
        let remaining = present.without(&rule.former_signatures(pair, former).await?);
        if remaining.includes(&present) {
            return Ok(Outcome::Kept);
        } else if self.is_dry_run {
            return Ok(Outcome::Deleted);
        } else if remaining.is_empty() {
            rule.target().delete_tag(&pair.target, tag).await?;
        } else {
            let rewritten = remaining.rewrite(&document)?;
            <dyn Site>::put_signatures(rule.target(), &pair.target, tag, Some(head), rewritten)
                .await?;
        }
        Ok(Outcome::Deleted)
    }
}
