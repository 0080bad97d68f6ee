//! `--exclude`, which names a project, or an image as the report does.

use roadstead_proto::{Reference, RepositoryName};

use super::Run;
use crate::client::error::CliError;
use crate::client::harbor::api::{Harbor, Project};
use crate::client::harbor::comparison::{Comparison, Difference};
use crate::client::harbor::inventory::confirms_absence;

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

impl Run<'_> {
    pub(super) fn is_excluded(&self, name: &str) -> bool {
        self.step.excluded.iter().any(|excluded| excluded == name)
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
