//! Reads the manifests of one image from a registry, with its platforms and attachments.

use std::collections::{HashSet, VecDeque};

use roadstead_proto::{Digest, Reference, RepositoryName};

use super::contents::Entry;
use super::images::{children, is_scan_report, too_deep};
use super::limits::DEPTH_MAX;
use super::selection::{NO_MATCH, Wanted};
use super::{Error, unthrottled};
use crate::base::remote_registry::{self, Client, Document, cosign_tags, optional};
use crate::content::gate_rules::describe_attachment;

#[derive(Default)]
pub(super) struct Found {
    /// The image itself, then its attachments.
    pub(super) entries: Vec<Entry>,
    pub(super) documents: Vec<Document>,
    /// Manifests that an index lists and the registry does not have.
    pub(super) absent: Vec<Digest>,
    /// Whether the registry has lost one of the blobs, or is a cache that may not have fetched them.
    pub(super) may_lack_blobs: bool,
}

/// Says which part of an image the gate refuses. `parent` is its index or subject.
async fn explain(
    client: &Client,
    (name, reference): (&RepositoryName, &Reference),
    (parent, is_child): (&Digest, bool),
    reason: &str,
) -> Error {
    let refusal = format!("{reference}: {reason}");
    let label = match reference {
        _ if is_child => {
            return Error::Image(format!("the pull gate refuses its manifest {refusal}"));
        }
        Reference::Tag(_) => Some("cosign".to_owned()),
        Reference::Digest(digest) => client.referrer_type(name, parent, digest).await,
    };
    let label = label.as_deref().unwrap_or("without a type");
    Error::Image(describe_attachment(label, &refusal))
}

/// Every manifest is requested with `GET`, so that the pull gate decides about each.
pub(super) async fn read(client: &Client, wanted: &Wanted) -> Result<Found, Error> {
    let (name, mut found, mut seen) = (&wanted.repository, Found::default(), HashSet::new());
    // The flag is set for the entries of an index.
    let mut pending = VecDeque::from([(wanted.reference.clone(), 0, None::<Digest>, false)]);
    while let Some((reference, depth, parent, is_child)) = pending.pop_front() {
        let result = unthrottled(|| client.manifest(name, &reference)).await;
        if let (Err(remote_registry::Error::Refused { reason, .. }), Some(parent)) =
            (&result, &parent)
        {
            let explained = explain(client, (name, &reference), (parent, is_child), reason);
            return Err(Box::pin(explained).await);
        }
        let Some(document) = optional(result)? else {
            match reference {
                _ if depth == 0 => return Err(Error::Image(NO_MATCH.to_owned())),
                Reference::Digest(digest) if is_child => found.absent.push(digest),
                // The attachment has just been deleted.
                _ => {}
            }
            continue;
        };
        let digest = &document.digest;
        if depth > DEPTH_MAX {
            return Err(Error::Image(too_deep()));
        } else if is_scan_report(&document) {
            return Err(Error::Image("scan reports are not copied".to_owned()));
        } else if depth == 0 && wanted.pinned.as_ref().is_some_and(|it| it != digest) {
            return Err(Error::Image(format!("the tag now points to {digest}")));
        }
        let mut entry = Entry::new(name, None, digest);
        if depth == 0 || matches!(reference, Reference::Tag(_)) {
            let head = unthrottled(|| client.resolve(name, &reference)).await?;
            if head.digest != *digest {
                let reason = format!("the tag {reference} has just moved; try again");
                return Err(Error::Image(reason));
            }
            found.may_lack_blobs |=
                head.is_damaged() || head.state.as_ref().is_some_and(|it| it.is_cached);
            if let Reference::Tag(tag) = &reference {
                (entry.tag, entry.tag_time) = (Some(tag.clone()), head.tag_time);
                entry.push_time = head.state.and_then(|it| it.push_time);
            }
        }
        found.entries.extend((!is_child).then_some(entry));
        if !seen.insert(digest.clone()) {
            continue;
        }
        let below = |reference, is_child| (reference, depth + 1, Some(digest.clone()), is_child);
        let by_digest = |digest, is_child| below(Reference::Digest(digest), is_child);
        pending.extend(children(&document).map(|it| by_digest(it.clone(), true)));
        let referrers = unthrottled(|| client.referrers(name, digest)).await?;
        pending.extend(referrers.into_iter().map(|it| by_digest(it, false)));
        let tags = cosign_tags(digest).into_iter();
        let tags = tags.filter(|it| wanted.tags.contains(it));
        pending.extend(tags.map(|it| below(Reference::Tag(it), false)));
        found.documents.push(document);
    }
    Ok(found)
}
