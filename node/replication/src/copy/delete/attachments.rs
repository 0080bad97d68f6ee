//! Passes on the deletion of an attachment, or undoes one that has turned out to begin a clean-up.

use roadstead_remote::image::attachments::{Action, Reason};
use roadstead_remote::sites::history::Attachment;
use roadstead_remote::sites::listing::Deleter;

use super::Wave;
use crate::Error;
use crate::compare::{Item, NO_RECORD};
use crate::copy::ImageCopy;
use crate::copy::copier::Outcome;

const NEWER: &str = "it was attached or restored at the target after the source deleted it";

impl Wave<'_> {
    pub(super) async fn attachment(&self, attachment: &Attachment) -> Result<Outcome, Error> {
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
        let copy = ImageCopy::new(&self.pass.copier, pair);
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
        } else if head.state.as_ref().is_some_and(|it| it.is_protected) {
            return match rule.target_has(pair, &attachment.subject).await? {
                true => Err(Error::Restored),
                false => Ok(Outcome::Kept("")),
            };
        }
        let mut item = Item::attachment(reference.clone(), attachment.subject.clone());
        let source = &self.listed.source;
        item.forwarded.origin = match source.deletions.get(reference) {
            Some(deletion) if deletion.by == Deleter::Rule => deletion.origin.clone(),
            _ => source.registry.id.clone(),
        };
        self.remove(&item, head).await
    }
}
