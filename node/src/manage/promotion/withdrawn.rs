//! Finds the attachments that the source has revoked, and that the target still has.
//!
//! A copy needs no permission to delete, and the target's gate may depend on them. It only names them.

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{read, scans};
use roadstead_proto::digest_tag::{cosign_tags, lists_signatures};
use roadstead_proto::{Digest, RepositoryName, Tag};
use tokio::task::yield_now;

use super::limits::MANIFESTS_MAX;
use super::source::Image;
use crate::base::error::RegistryError;
use crate::base::image::Signatures;
use crate::base::remote_registry::sites::Attachment;
use crate::content::registry::{Registry, revocations};

/// Returns their names in the target.
pub(super) async fn find(
    registry: &Registry,
    source: &RepositoryName,
    target: &RepositoryName,
    image: &Image,
) -> Result<Vec<String>, RegistryError> {
    let mut names = Vec::new();
    for part in &image.parts {
        let subject = &part.document.digest;
        for tag in cosign_tags(subject.as_str()) {
            if registry
                .read_local(|view| keeps_revoked(view, source.as_str(), target.as_str(), &tag))?
            {
                names.push(format!("{target}:{tag}"));
            }
        }
        let referrers = registry.read_local(|view| {
            read::referrers(view, target.as_str(), subject.as_str(), None, MANIFESTS_MAX)
        })?;
        for referrer in referrers.items {
            let digest: Digest = referrer.digest.parse()?;
            let attachment = Attachment::referrer(&digest, subject);
            if !scans::is_own(&referrer.manifest)
                && registry
                    .read_local(|view| revocations::find(view, source.as_str(), &attachment))?
                    .is_some()
            {
                names.push(format!("{target}@{digest}"));
            }
            // The question may have searched the audit log.
            yield_now().await;
        }
    }
    Ok(names)
}

/// Returns whether one of cosign's tags will still have revoked content after the copy.
fn keeps_revoked(view: &dyn View, source: &str, target: &str, tag: &Tag) -> Result<bool, Fault> {
    let Some(row) = read::tag(view, target, tag.as_str())? else {
        return Ok(false);
    };
    let history = revocations::signature_history(view, source, tag.as_str())?;
    if !history.0.is_empty() {
        let present = Signatures::of(&read::manifest_body(view, target, &row.digest)?);
        let revoked = present.select(|fingerprint| history.revocation(fingerprint).is_some());
        return Ok(!revoked.is_empty());
    }
    if !lists_signatures(tag.as_str()) && read::tag(view, source, tag.as_str())?.is_some() {
        return Ok(false);
    }
    match row
        .digest
        .parse()
        .ok()
        .and_then(|digest| Attachment::tag(tag, &digest))
    {
        Some(attachment) => Ok(revocations::find(view, source, &attachment)?.is_some()),
        None => Ok(false),
    }
}
