//! Reads the manifests of one image from a registry, with its platforms and attachments.

use std::collections::BTreeSet;

use roadstead_cluster::unix_ms;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_registry::policy::gate_rules::describe_attachment;
use roadstead_remote::image::{Link, Role, Step, Walk};
use roadstead_remote::{Client, Document, optional};

use super::selection::{NO_MATCH, Wanted};
use crate::contents::Entry;
use crate::layout::images::is_scan_report;
use crate::{Error, unthrottled};

#[derive(Default)]
pub(crate) struct Found {
    /// The image itself, then its attachments.
    pub(crate) entries: Vec<Entry>,
    pub(crate) documents: Vec<Document>,
    /// Manifests that an index lists and the registry does not have, unless it omits them on purpose.
    pub(crate) absent: Vec<Digest>,
    /// Whether the registry has lost one of the blobs, or is a cache that may not have fetched them.
    pub(crate) may_lack_blobs: bool,
    /// Whether the registry could not confirm the image's tag.
    pub(crate) is_stale: bool,
}

/// Requests a manifest with `GET`, so that the pull gate decides. A refusal names the part of the image.
async fn pull(
    client: &Client,
    name: &RepositoryName,
    link: &Link,
) -> Result<Option<Document>, Error> {
    let reference = &link.reference;
    let result = unthrottled(|| client.manifest(name, reference)).await;
    let Err(roadstead_remote::Error::Refused { reason, .. }) = &result else {
        return Ok(optional(result)?);
    };
    let refusal = format!("{reference}: {reason}");
    let label = match (&link.role, reference) {
        (Role::Root, _) => return Ok(optional(result)?),
        (Role::Child, _) => {
            let message = format!("the pull gate refuses its manifest {refusal}");
            return Err(Error::Image(message));
        }
        (_, Reference::Tag(_)) => Some("cosign".to_owned()),
        (Role::AttachedTo(subject), Reference::Digest(digest)) => {
            client.referrer_type(name, subject, digest).await
        }
    };
    let label = label.as_deref().unwrap_or_default();
    Err(Error::Image(describe_attachment(label, &refusal)))
}

/// Reads only the selected `platforms` of an index, or all if there are none.
pub(crate) async fn read(
    client: &Client,
    wanted: &Wanted,
    platforms: &[String],
) -> Result<Found, Error> {
    let name = &wanted.repository;
    let (mut found, mut omitted) = (Found::default(), BTreeSet::new());
    let mut walk = Walk::new(wanted.reference.clone(), 0);
    while let Some(step) = walk.next_step() {
        match step {
            Step::Read(link) => match (Box::pin(pull(client, name, &link)).await?, &link.reference)
            {
                (Some(mut document), _) => {
                    Box::pin(found.add(client, wanted, &link, &document)).await?;
                    let unselected = document.omit_unselected(platforms);
                    omitted.extend(document.omitted_children());
                    walk.enter(link, document)?;
                    walk.skip_children(&unselected);
                }
                _ if link.role == Role::Root => return Err(Error::Image(NO_MATCH.to_owned())),
                (_, Reference::Digest(digest))
                    if link.role == Role::Child && !omitted.contains(digest) =>
                {
                    found.absent.push(digest.clone())
                }
                // The registry omits the platform, or the attachment has just been deleted.
                _ => {}
            },
            Step::Store(link, document) => {
                let referrers = unthrottled(|| client.referrers(name, &document.digest)).await?;
                let exists = |tag: &_| wanted.tags.contains(tag);
                walk.attach(&document.digest, link.depth, referrers, exists);
                found.documents.push(document);
            }
            Step::Finish(_) => {}
        }
    }
    Ok(found)
}

/// Returns whether a cache has answered for a tag with what its upstream has, and so without a time.
async fn is_from_upstream(
    client: &Client,
    (name, reference): (&RepositoryName, &Reference),
    digest: &Digest,
) -> Result<bool, Error> {
    let client = client.stored();
    let stored = optional(unthrottled(|| client.resolve(name, reference)).await)?;
    Ok(stored.is_none_or(|it| it.digest != *digest || it.state.is_some_and(|it| it.is_cached)))
}

impl Found {
    async fn add(
        &mut self,
        client: &Client,
        wanted: &Wanted,
        link: &Link,
        document: &Document,
    ) -> Result<(), Error> {
        let digest = &document.digest;
        let is_root = link.role == Role::Root;
        if is_scan_report(document) {
            return Err(Error::Image("scan reports are not copied".to_owned()));
        } else if is_root && wanted.pinned.as_ref().is_some_and(|pin| pin != digest) {
            return Err(Error::Image(format!("the tag now points to {digest}")));
        }
        let mut entry = Entry::new(&wanted.repository, link.tag().cloned(), digest);
        if is_root || entry.tag.is_some() {
            let head = unthrottled(|| client.resolve(&wanted.repository, &link.reference)).await?;
            if head.digest != *digest {
                let reason = format!("the tag {} has just moved; try again", link.reference);
                return Err(Error::Image(reason));
            }
            let is_passed_on = head.tag_time.is_none()
                && entry.tag.is_some()
                && is_from_upstream(client, (&wanted.repository, &link.reference), digest).await?;
            let is_cached = is_passed_on || head.state.as_ref().is_some_and(|it| it.is_cached);
            self.may_lack_blobs |= head.is_damaged() || is_cached;
            self.is_stale |= is_root && head.is_stale;
            if entry.tag.is_some() {
                entry.tag_time = head.tag_time.or(is_passed_on.then(unix_ms));
                entry.push_time = head.state.and_then(|state| state.push_time);
            }
        }
        if link.role != Role::Child {
            self.entries.push(entry);
        }
        Ok(())
    }
}
