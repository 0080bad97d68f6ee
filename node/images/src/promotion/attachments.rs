//! Compares the attachments of an image with those that its target has, or has deleted.
//!
//! A copy needs no permission to delete, and the target's gate may depend on a signature. It therefore
//! only names what the source has deleted.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use roadstead_base::error::{OperationError, RegistryError};
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{read, scans};
use roadstead_gate::signatures::{
    ENVELOPE_BYTES_MAX, Format, OFFERED_MAX, format_of, signature_tag,
};
use roadstead_proto::digest_tag::{Suffix, cosign_tags, subject_of};
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_registry::Registry;
use roadstead_registry::manifests::attachments;
use roadstead_remote::Document;
use roadstead_remote::image::Signatures;
use roadstead_remote::image::attachments::{Action, Plan, Powers, Reason, Side};
use roadstead_remote::sites::OfferedSignature;
use roadstead_remote::sites::history::{Attachment, Standing};
use tokio::task::yield_now;

use super::limits::MANIFESTS_MAX;
use super::source::{Image, Part};

/// The attachments that differ after the copy, by their names in the target.
#[derive(Default)]
pub(super) struct Differences {
    /// The target has deleted these, as a whole or in part.
    pub(super) left_out: Vec<String>,
    /// The source has deleted these, as a whole or in part.
    pub(super) kept: Vec<String>,
}

/// `offered` is the manifest that the copy has read, which the source may have deleted since.
fn plan(
    view: &dyn View,
    names: [&RepositoryName; 2],
    attachment: &Attachment,
    offered: Option<&Document>,
) -> Result<Plan, Fault> {
    let [source, target] = names.map(|name| {
        let digest = match &attachment.reference {
            Reference::Tag(tag) => {
                read::tag(view, name.as_str(), tag.as_str())?.map(|it| it.digest)
            }
            Reference::Digest(_) => None,
        };
        let mut history = attachments::history(view, name.as_str(), attachment)?;
        history.image = Standing::Kept;
        let digest = digest.and_then(|it| it.parse().ok());
        Ok::<_, Fault>(Side { digest, history })
    });
    let mut source = source?;
    if let Some(it) = offered {
        let list = attachment.is_list().then_some(it);
        source = Side::offering(&it.digest, list, source.history);
    }
    Ok(Plan::of(&source, &target?, Powers::default()))
}

pub(super) fn describe(name: &RepositoryName, reference: &Reference) -> String {
    match reference {
        Reference::Tag(tag) => format!("{name}:{tag}"),
        Reference::Digest(digest) => format!("{name}@{digest}"),
    }
}

/// Removes from `image` what the target has deleted. Fails if that would leave it unsigned there.
pub(super) async fn compare(
    registry: &Registry,
    names @ [_, target]: [&RepositoryName; 2],
    image: &mut Image,
) -> Result<Differences, OperationError> {
    let (root, mut found) = (image.root().digest.clone(), Differences::default());
    let mut is_signed = false;
    for part in image.parts.split_off(image.root + 1) {
        let attachment = match (&part.tag, &part.document.manifest.subject) {
            (Some(tag), _) => Attachment::tag(tag),
            (None, subject) => subject
                .as_ref()
                .map(|it| Attachment::referrer(&part.document.digest, &it.digest)),
        };
        if let Some(attachment) = attachment {
            let offered = Some(&part.document);
            let plan = registry.read_local(|view| plan(view, names, &attachment, offered))?;
            let signs_root = format_for(&part, &root).is_some();
            is_signed |= signs_root && !plan.leaves_nothing();
            if plan.has(Action::LeaveOut) {
                found.left_out.push(describe(target, &attachment.reference));
                image.omits_signature |= signs_root;
                image.left_out.add(plan.excluded(&part.document));
                if !plan.has(Action::Copy) {
                    continue;
                }
            }
            // The question may have searched the audit log.
            yield_now().await;
        }
        image.parts.push(part);
    }
    let name = target.as_str();
    if image.omits_signature
        && !is_signed
        && !registry.read_local(|view| has_signature(view, name, &root))?
    {
        return Err(OperationError::Conflict(format!(
            "the signature of {name}@{root} was deleted, which revokes the image there; to undo \
             that, find it with `roadstead trash list {name}` and restore it, or sign the image in {name}"
        )));
    }
    for Part { document, .. } in &image.parts {
        for attachment in registry.read_local(|view| present(view, name, &document.digest))? {
            let plan = registry.read_local(|view| plan(view, names, &attachment, None))?;
            if plan.has(Action::Keep(Reason::MayNotDelete))
                && (attachment.is_list() || !plan.has(Action::Copy))
            {
                found.kept.push(describe(target, &attachment.reference));
            }
            yield_now().await;
        }
    }
    Ok(found)
}

/// Returns the attachments that a repository has for a manifest.
fn present(view: &dyn View, repository: &str, subject: &Digest) -> Result<Vec<Attachment>, Fault> {
    let mut found = Vec::new();
    for tag in cosign_tags(subject.as_str()) {
        let is_present = read::tag(view, repository, tag.as_str())?.is_some();
        found.extend(Attachment::tag(&tag).filter(|_| is_present));
    }
    let referrers = read::referrers(view, repository, subject.as_str(), None, MANIFESTS_MAX)?;
    let pushed = referrers
        .items
        .iter()
        .filter(|it| !scans::is_own(&it.manifest));
    let digests = pushed.flat_map(|it| it.digest.parse::<Digest>());
    found.extend(digests.map(|it| Attachment::referrer(&it, subject)));
    Ok(found)
}

/// Returns the signatures of the image itself that the copy brings, unless it brings them all.
pub(super) async fn remaining(
    registry: &Registry,
    source: &RepositoryName,
    image: &Image,
) -> Result<Option<Vec<OfferedSignature>>, RegistryError> {
    if !image.omits_signature {
        return Ok(None);
    }
    let mut remaining = Vec::new();
    for part in &image.parts {
        let Some(format) = format_for(part, &image.root().digest) else {
            continue;
        };
        let copied = Signatures::of(&part.document.body).without(&image.left_out);
        for layer in copied
            .into_layers()
            .into_iter()
            .take(OFFERED_MAX - remaining.len())
        {
            let (content, _) = registry
                .read_blob(source, &layer.digest, ENVELOPE_BYTES_MAX)
                .await?;
            remaining.push(OfferedSignature {
                is_notation: format == Format::Notation,
                layer,
                content: STANDARD.encode(content),
            });
        }
    }
    Ok(Some(remaining))
}

/// Returns the format of a part, if it is a signature of `image`.
fn format_for(Part { document, tag }: &Part, image: &Digest) -> Option<Format> {
    if let Some(tag) = tag {
        return (subject_of(tag.as_str(), &[Suffix::Signatures])? == *image)
            .then_some(Format::CosignTag);
    }
    let manifest = &document.manifest;
    manifest.subject.as_ref().filter(|it| it.digest == *image)?;
    format_of(manifest.artifact_type.as_deref()?, |it| {
        manifest.annotations.get(it)
    })
}

fn has_signature(view: &dyn View, repository: &str, image: &Digest) -> Result<bool, Fault> {
    let referrers = read::referrers(view, repository, image.as_str(), None, MANIFESTS_MAX)?;
    let mut rows = referrers.items.iter().map(|it| &it.manifest);
    Ok(
        rows.any(|row| format_of(&row.artifact_type, |it| row.annotations.get(it)).is_some())
            || read::tag(view, repository, &signature_tag(image.as_str()))?.is_some(),
    )
}
