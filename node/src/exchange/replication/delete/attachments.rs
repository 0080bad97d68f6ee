//! Passes on the deletion of an attachment, or undoes one that has turned out to begin a clean-up.

use roadstead_proto::Reference;

use super::{Cause, Deletions, Item, NO_RECORD};
use crate::base::image::attachments::{Action, Reason};
use crate::base::remote_registry::Head;
use crate::base::remote_registry::history::Attachment;
use crate::exchange::replication::Error;
use crate::exchange::replication::copier::{Copier, Outcome};
use crate::exchange::replication::copy::ImageCopy;
use crate::exchange::replication::site::absent_if_denied;

const NEWER: &str = "it was attached or restored at the target after the source deleted it";

impl Deletions<'_> {
    /// Returns `None` for an image.
    pub(super) async fn as_attachment(&self, item: &Item) -> Result<Option<Attachment>, Error> {
        let (rule, pair) = (self.rule, self.pair);
        let digest = match &item.reference {
            Reference::Tag(tag) => return Ok(Attachment::tag(tag)),
            Reference::Digest(_) if item.cause == Cause::Referrer => return Ok(None),
            Reference::Digest(digest) => digest,
        };
        // The other site's gate may refuse a read.
        let document = match rule.stored(pair, digest)? {
            None => absent_if_denied(rule.target().manifest(&pair.target, digest).await)?,
            document => document,
        };
        let subject = document.and_then(|it| it.manifest.subject);
        Ok(subject.map(|it| Attachment::referrer(digest, &it.digest)))
    }

    pub(super) async fn attachment(&mut self, attachment: &Attachment) -> Result<Outcome, Error> {
        let (rule, pair, reference) = (self.rule, self.pair, &attachment.reference);
        if rule
            .source()
            .resolve(&pair.source, reference)
            .await?
            .is_some()
        {
            return Ok(Outcome::Unchanged);
        }
        let head = rule.target().resolve(&pair.target, reference).await?;
        self.queue_former_images(reference, head.as_ref())?;
        let copier = Copier::of_rule(rule, self.is_dry_run);
        let mut copy = ImageCopy::new(&copier, pair, true);
        let comparison = copy.compare(attachment, None, head.as_ref()).await?;
        let plan = &comparison.plan;
        if plan.has(Action::Restore)
            && copy
                .restore(rule, attachment, head.as_ref(), &comparison)
                .await?
        {
            return Ok(Outcome::Copied { bytes: 0 });
        }
        let Some(head) = head else {
            return Ok(Outcome::Unchanged);
        };
        let keeps = |reason| plan.has(Action::Keep(reason));
        if !plan.has(Action::Delete) {
            let is_copy = !rule.is_push() && rule.is_from_source(&pair.target, reference, &head)?;
            return Ok(match () {
                () if keeps(Reason::Newer) => Outcome::Kept(NEWER),
                () if keeps(Reason::ImageStays) => Outcome::Kept(""),
                () if keeps(Reason::NoRecord) && is_copy => Outcome::Kept(NO_RECORD),
                () => Outcome::Unchanged,
            });
        } else if !plan.leaves_nothing() && !rule.config.forces {
            copy.shorten(attachment, &head, &comparison).await?;
            return Ok(Outcome::Deleted);
        }
        self.remove_attachment(attachment, head).await
    }

    async fn remove_attachment(
        &mut self,
        attachment: &Attachment,
        head: Head,
    ) -> Result<Outcome, Error> {
        if head.state.as_ref().is_some_and(|it| it.is_protected) {
            return match self.rule.target_has(self.pair, &attachment.subject).await? {
                true => Err(Error::Restored),
                false => Ok(Outcome::Kept("")),
            };
        }
        match &attachment.reference {
            Reference::Tag(tag) => self.remove_tag(tag, head).await,
            Reference::Digest(_) => self.manifest(Cause::Deleted, head).await,
        }
    }
}
