//! Keeps a repeated copy from bringing back a signature that was revoked in its target.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use roadstead_cluster::metadata::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View, keys};
use roadstead_cluster::read;
use roadstead_proto::digest_tag::{Suffix, subject_of};
use roadstead_proto::{Digest, RepositoryName, Tag};

use super::source::{Image, Part};
use crate::base::error::{OperationError, RegistryError};
use crate::base::image::Signatures;
use crate::base::remote_registry::sites::{Attachment, OfferedSignature};
use crate::content::registry::{Registry, revocations};
use crate::supply_chain::signatures::{
    ENVELOPE_BYTES_MAX, Format, OFFERED_MAX, format_of, signature_tag,
};

/// Removes those signatures from `image`. Fails if that would leave it unsigned in the target.
pub(super) fn omit(
    registry: &Registry,
    target: &RepositoryName,
    image: &mut Image,
) -> Result<(), OperationError> {
    let (root, name) = (image.root().digest.clone(), target.as_str());
    let mut is_signed = false;
    for part in image.parts.split_off(image.root + 1) {
        if let Some((signature, _)) = signature(&part) {
            let is_of_root = signature.subject == root;
            let tag = part.tag.as_ref().map_or("", Tag::as_str);
            let history =
                registry.read_local(|view| revocations::signature_history(view, name, tag))?;
            let offered = Signatures::of(&part.document.body);
            let found = registry.read_local(|view| revocations::find(view, name, &signature))?;
            let is_absent = registry
                .read_local(|view| read::tag(view, name, tag))?
                .is_none();
            if found.is_some() && !(is_absent && offered.are_all_new(&history)) {
                image.omits_signature |= is_of_root;
                continue;
            }
            let revoked = offered.select(|fingerprint| history.revocation(fingerprint).is_some());
            image.omits_signature |= is_of_root && !revoked.is_empty();
            is_signed |= is_of_root && !revoked.includes(&offered);
            image.revoked.add(revoked);
        }
        image.parts.push(part);
    }
    if image.omits_signature
        && !is_signed
        && !registry.read_local(|view| has_signature(view, name, &root))?
    {
        return Err(OperationError::Conflict(format!(
            "the signature of {name}@{root} was deleted, which revokes the image there; to undo \
             that, find it with `roadstead trash list {name}` and restore it, or push the signature \
             again with `cosign copy` or `oras cp -r`"
        )));
    }
    Ok(())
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
        let found = signature(part).filter(|(found, _)| found.subject == image.root().digest);
        let Some((_, format)) = found else { continue };
        let copied = Signatures::of(&part.document.body).without(&image.revoked);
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

fn signature(Part { document, tag }: &Part) -> Option<(Attachment, Format)> {
    if let Some(tag) = tag {
        subject_of(tag.as_str(), &[Suffix::Signatures])?;
        return Some((Attachment::tag(tag, &document.digest)?, Format::CosignTag));
    }
    let manifest = &document.manifest;
    let format = format_of(manifest.artifact_type.as_deref()?, |it| {
        manifest.annotations.get(it)
    })?;
    let subject = &manifest.subject.as_ref()?.digest;
    Some((Attachment::referrer(&document.digest, subject), format))
}

fn has_signature(view: &dyn View, repository: &str, image: &Digest) -> Result<bool, Fault> {
    for key in view.keys(
        &keys::referrers(repository, image.as_str()),
        &[],
        usize::MAX,
    )? {
        let row = read::manifest(view, repository, &keys::last_part(&key))?.unwrap_or_default();
        if format_of(&row.artifact_type, |it| row.annotations.get(it)).is_some() {
            return Ok(true);
        }
    }
    Ok(read::tag(view, repository, &signature_tag(image.as_str()))?.is_some())
}
