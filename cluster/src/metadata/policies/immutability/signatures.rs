//! Protects the signatures of immutable images, from feature level 3. Removing one would make a
//! signature policy deny the image. Other attachments, such as scan reports, can be replaced.

use roadstead_proto::rpc::metadata::Response;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;

use super::check_image_deletion;
use crate::metadata::limits::ROWS_PER_SCAN;
use crate::metadata::policies::retention::attached_to;
use crate::metadata::state::refusal::refuse_with_details;
use crate::metadata::state::view::ViewExt;
use crate::metadata::state::{keys, read};
use crate::metadata::{Fault, View, level};

/// How the artifact types of cosign and notation signatures begin.
const SIGNATURE_TYPES: [&str; 3] = [
    "application/vnd.cncf.notary.signature",
    "application/vnd.dev.cosign.artifact.sig",
    "application/vnd.dev.sigstore.bundle",
];

fn check_subject<V: View + ?Sized>(
    view: &V,
    repository: &str,
    subject: &str,
) -> Result<Option<Response>, Fault> {
    if read::feature_level(view)? < level::IMMUTABLE_SIGNATURES {
        return Ok(None);
    }
    Ok(
        match check_image_deletion(view, repository, subject)?.and_then(|it| it.outcome) {
            Some(Outcome::Refusal(refusal)) => Some(refuse_with_details(
                Reason::ImmutableSignature,
                refusal.digests,
            )),
            _ => None,
        },
    )
}

/// Returns a refusal if the tag holds the cosign signatures of an immutable image.
pub fn check_tag<V: View + ?Sized>(
    view: &V,
    repository: &str,
    tag: &str,
) -> Result<Option<Response>, Fault> {
    match tag.strip_suffix(".sig").and_then(attached_to) {
        Some(subject) => check_subject(view, repository, &subject),
        None => Ok(None),
    }
}

pub(super) fn check_manifest<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Option<Response>, Fault> {
    let row = read::manifest(view, repository, digest)?.unwrap_or_default();
    if !row.subject.is_empty()
        && SIGNATURE_TYPES
            .iter()
            .any(|it| row.artifact_type.starts_with(it))
        && let Some(refusal) = check_subject(view, repository, &row.subject)?
    {
        return Ok(Some(refusal));
    }
    // The tags of one digest are in name order, so other tags cannot crowd these out.
    let tags = keys::tags_of(repository, digest);
    for key in view.keys(&tags, &tags.at("sha256-"), ROWS_PER_SCAN)? {
        if let Some(refusal) = check_tag(view, repository, &keys::last_part(&key))? {
            return Ok(Some(refusal));
        }
    }
    Ok(None)
}
