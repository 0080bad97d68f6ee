//! Finds the attachments that reached the registry as copies, and that the sender no longer has.
//!
//! An import deletes nothing, so it names them. One may be a signature that the sender has revoked.

use roadstead_proto::digest_tag::{cosign_tags, lists_signatures};
use roadstead_proto::{Reference, Tag};

use super::digest_tags::is_attachment;
use super::images::Image;
use super::import::Importer;
use super::{Error, unthrottled};
use crate::base::image::Signatures;
use crate::base::remote_registry::Head;

fn is_replica(head: &Head) -> bool {
    head.state
        .as_ref()
        .is_some_and(|state| state.is_replica == Some(true))
}

impl Importer<'_> {
    /// Returns a warning if the image has such attachments.
    pub(super) async fn withdrawn(&self, image: &Image) -> Result<Option<String>, Error> {
        // Other tools can leave out attachments.
        if self.bundle.contents.is_none() || is_attachment(&image.root) {
            return Ok(None);
        }
        let (name, subject) = (&self.name, &image.root.digest);
        let mut names = Vec::new();
        for tag in cosign_tags(subject.as_str()) {
            if lists_signatures(tag.as_str()) && self.lists_withdrawn(image, &tag).await? {
                names.push(format!("{name}:{tag}"));
            }
        }
        for digest in unthrottled(|| self.client.referrers(name, subject)).await? {
            if image.steps.iter().all(|step| step.digest != digest)
                && let Some(head) = self.resolve(&Reference::Digest(digest)).await?
                && is_replica(&head)
            {
                names.push(format!("{name}@{}", head.digest));
            }
        }
        Ok(names.first().map(|first| {
            format!(
                "the bundle lacks a signature or attachment of an earlier copy; if the sender has \
                 revoked it, run `roadstead image delete {first}`, and import again with --force --only"
            )
        }))
    }

    async fn lists_withdrawn(&self, image: &Image, tag: &Tag) -> Result<bool, Error> {
        let reference = Reference::Tag(tag.clone());
        let step = image
            .steps
            .iter()
            .find(|step| step.tag.as_ref() == Some(tag));
        let head = self.resolve(&reference).await?;
        let Some(head) = head.filter(|head| step.is_none_or(|step| step.digest != head.digest))
        else {
            return Ok(false);
        };
        let stored = unthrottled(|| self.client.manifest(&self.name, &reference)).await?;
        let mut others = Signatures::of(&stored.body);
        if let Some(step) = step {
            others = others.without(&Signatures::of(&self.document(step)?.body));
        }
        let history = unthrottled(|| self.client.signature_history(&self.name, tag)).await?;
        let copies =
            others.select(|fingerprint| history.is_copy(fingerprint).unwrap_or(is_replica(&head)));
        Ok(!copies.is_empty())
    }
}
