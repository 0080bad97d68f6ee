//! Finds the attachments that reached the registry as copies, and that the sender no longer has.
//!
//! A bundle has no record of deletions, so an import only says so.

use roadstead_proto::digest_tag::cosign_tags;
use roadstead_remote::Head;
use roadstead_remote::image::attachments::Action;
use roadstead_remote::sites::history::{Attachment, Trace};

use super::Importer;
use crate::layout::digest_tags::is_attachment;
use crate::layout::images::Image;
use crate::{Error, unthrottled};

impl Importer<'_> {
    /// Returns a warning if the image has such attachments.
    pub(crate) async fn withdrawn(&self, image: &Image) -> Result<Option<String>, Error> {
        // Other tools can leave out attachments.
        if self.bundle.contents.is_none() || is_attachment(&image.root) {
            return Ok(None);
        }
        let (name, subject, mut is_lacking) = (&self.name, &image.root.digest, false);
        for tag in cosign_tags(subject.as_str()) {
            let step = image.steps.iter().find(|it| it.tag.as_ref() == Some(&tag));
            if let Some(list) = Attachment::tag(&tag).filter(Attachment::is_list)
                && let Some(head) = self.resolve(&list.reference).await?
                && step.is_none_or(|step| step.digest != head.digest)
            {
                let offered = step.map(|it| self.document(it)).transpose()?;
                let (plan, site, _) = self
                    .compare(&list, offered.map(|it| &**it), Some(&head))
                    .await?;
                is_lacking |= site.history.traces.iter().any(|(key, trace)| {
                    matches!(trace, Trace::Present { is_copy: true, .. })
                        && plan.action(key) != Some(Action::Leave)
                });
            }
        }
        for digest in unthrottled(|| self.client.referrers(name, subject)).await? {
            if image.steps.iter().all(|step| step.digest != digest) {
                let referrer = Attachment::referrer(&digest, subject);
                is_lacking |= self
                    .resolve(&referrer.reference)
                    .await?
                    .as_ref()
                    .is_some_and(Head::is_replica);
            }
        }
        Ok(is_lacking.then(|| {
            format!(
                "the bundle lacks a signature or attachment of an earlier copy; if the sender has \
                 withdrawn the image, run `roadstead image block {name}@{subject} --reason TEXT`"
            )
        }))
    }
}
