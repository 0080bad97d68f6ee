//! `--exclude`, which names a project, or an image or attachment as the report does.

use std::collections::HashSet;

use roadstead_client::error::CliError;
use roadstead_proto::digest_tag::cosign_tags;
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};

use super::Run;
use crate::api::{Harbor, Project};
use crate::comparison::{Comparison, Difference};
use crate::inventory::{Inventory, confirms_absence};

/// Refuses an argument that names nothing in Harbor.
pub(super) async fn validate(
    harbor: &Harbor,
    projects: &[Project],
    excluded: &str,
) -> Result<(), CliError> {
    let refusal = |reason: String| CliError::usage(format!("--exclude: {reason}"));
    let prefix = excluded.split('/').next().unwrap_or_default();
    if !projects.iter().any(|project| project.name == prefix) {
        return Err(refusal(format!("Harbor has no project {prefix}")));
    }
    if prefix == excluded {
        return Ok(());
    }
    let Some((name, reference)) = image(excluded) else {
        return Err(refusal(format!(
            "{excluded} needs either a tag or a digest"
        )));
    };
    if confirms_absence(harbor, &name, &reference).await? {
        return Err(refusal(format!("Harbor has no image {excluded}")));
    }
    Ok(())
}

fn image(text: &str) -> Option<(RepositoryName, Reference)> {
    if let Some((name, digest)) = text.split_once('@') {
        return Some((name.parse().ok()?, Reference::Digest(digest.parse().ok()?)));
    }
    let (name, tag) = text.split_once(':')?;
    Some((name.parse().ok()?, Reference::Tag(tag.parse().ok()?)))
}

/// Removes a tag from an inventory, and returns its digest.
fn exclude_tag(harbor: &mut Inventory, tag: Tag) -> Option<Digest> {
    let tagged = harbor.tags.remove(&tag)?;
    harbor.excluded_tags.insert(tag);
    Some(tagged.digest)
}

/// Removes manifests with their own attachments, unless a tag or an index still needs them.
fn exclude_manifests(harbor: &mut Inventory, mut pending: Vec<Digest>) {
    while let Some(digest) = pending.pop() {
        let is_tagged = harbor.tags.values().any(|tagged| tagged.digest == digest);
        let mut entries = harbor.manifests.values();
        if is_tagged || entries.any(|entry| entry.children.contains(&digest)) {
            continue;
        }
        if let Some(entry) = harbor.manifests.remove(&digest) {
            pending.extend(entry.accessories);
        }
        for tag in cosign_tags(digest.as_str()) {
            pending.extend(exclude_tag(harbor, tag));
        }
    }
}

impl Run<'_> {
    pub(super) fn is_excluded(&self, name: &str) -> bool {
        self.step.excluded.iter().any(|excluded| excluded == name)
    }

    /// Removes the excluded attachments, so that their images are copied and compared without them.
    pub(super) fn exclude_attachments(&self, name: &RepositoryName, harbor: &mut Inventory) {
        let mut attachments = HashSet::<Digest>::new();
        for digest in harbor.manifests.keys() {
            attachments.extend(harbor.attachments(digest).into_iter().cloned());
        }
        let is_named = |digest: &Digest| self.is_excluded(&format!("{name}@{digest}"));
        let tags = harbor.tags.iter().filter(|(tag, tagged)| {
            attachments.contains(&tagged.digest)
                && (is_named(&tagged.digest) || self.is_excluded(&format!("{name}:{tag}")))
        });
        let tags = Vec::from_iter(tags.map(|(tag, _)| tag.clone()));
        let mut digests = Vec::from_iter(attachments.into_iter().filter(is_named));
        for tag in tags {
            digests.extend(exclude_tag(harbor, tag));
        }
        exclude_manifests(harbor, digests);
    }

    /// Returns the differences of the images that are not excluded. A digest covers all its tags.
    pub(super) fn differences(
        &self,
        name: &RepositoryName,
        listed: &Comparison<'_>,
    ) -> Vec<Difference> {
        let mut differences = listed.differences();
        differences.retain(|difference| {
            !self.is_excluded(&difference.image(name))
                && !self.is_excluded(&format!("{name}@{}", difference.digest))
        });
        differences
    }
}
