//! Keeps a repeated copy from bringing back a signature that was revoked in its target.

use roadstead_cluster::metadata::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View, keys};
use roadstead_cluster::read;
use roadstead_proto::digest_tag::{Suffix, subject_of};
use roadstead_proto::{Digest, RepositoryName};

use super::source::{Image, Part};
use crate::base::error::OperationError;
use crate::base::remote_registry::sites::{Attachment, Revocation};
use crate::content::registry::{Registry, revocations};
use crate::supply_chain::signatures::{format_of, signature_tag};

/// Removes those signatures from `image`. Fails if that would leave it unsigned in the target.
pub(super) fn omit(
    registry: &Registry,
    target: &RepositoryName,
    image: &mut Image,
) -> Result<(), OperationError> {
    let (root, name) = (image.root().digest.clone(), target.as_str());
    let (mut is_revoked, mut is_signed) = (false, false);
    for part in image.parts.split_off(image.root + 1) {
        if let Some(signature) = signature(&part) {
            let found = registry.read_local(|view| revocations::find(view, name, &signature))?;
            // The user has named this image, so a clean-up must not prevent its return.
            if found.is_some_and(|it| it != Revocation::CleanUp) {
                is_revoked |= signature.subject == root;
                continue;
            }
            is_signed |= signature.subject == root;
        }
        image.parts.push(part);
    }
    if is_revoked && !is_signed && !registry.read_local(|view| has_signature(view, name, &root))? {
        return Err(OperationError::Conflict(format!(
            "the signature of {name}@{root} was deleted, which revokes the image there; to undo \
             that, find it with `roadstead trash list {name}` and restore it, or sign that image"
        )));
    }
    Ok(())
}

fn signature(Part { document, tag }: &Part) -> Option<Attachment> {
    if let Some(tag) = tag {
        subject_of(tag.as_str(), &[Suffix::Signatures])?;
        return Attachment::tag(tag, &document.digest);
    }
    let manifest = &document.manifest;
    format_of(manifest.artifact_type.as_deref()?, |it| {
        manifest.annotations.get(it)
    })?;
    Some(Attachment::referrer(
        &document.digest,
        &manifest.subject.as_ref()?.digest,
    ))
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
