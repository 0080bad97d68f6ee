//! The deleted signatures that a restore brings back. Deleting one is how it is revoked.

use std::collections::BTreeSet;

use roadstead_cluster::metadata::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View, keys};
use roadstead_cluster::read;
use roadstead_proto::digest_tag::{Suffix, subject_of};
use serde_json::Value;

use crate::supply_chain::signatures::format_of;

/// Describes each image that `latest` still has, but without a signature that it has in `restored`.
pub(super) fn revived(latest: &dyn View, restored: &dyn View) -> Result<Vec<String>, Fault> {
    let mut lines = Vec::new();
    for key in restored.keys(&keys::repositories(), &[], usize::MAX)? {
        let repository = keys::last_part(&key);
        let mut subjects = by_referrer(latest, restored, &repository)?;
        subjects.extend(by_tag(latest, restored, &repository)?);
        for subject in subjects {
            if read::manifest(latest, &repository, &subject)?.is_some() {
                lines.push(format!("a deleted signature of {repository}@{subject} comes back; if it was revoked, delete it again"));
            }
        }
    }
    Ok(lines)
}

fn by_referrer(
    latest: &dyn View,
    restored: &dyn View,
    repository: &str,
) -> Result<BTreeSet<String>, Fault> {
    let mut subjects = BTreeSet::new();
    for (key, row) in restored.rows(&keys::manifests(repository), &[], usize::MAX)? {
        if !row.deleting
            && format_of(&row.artifact_type, |name| row.annotations.get(name)).is_some()
            && read::manifest(latest, repository, &keys::last_part(&key))?.is_none()
        {
            subjects.insert(row.subject);
        }
    }
    Ok(subjects)
}

fn by_tag(latest: &dyn View, restored: &dyn View, repository: &str) -> Result<Vec<String>, Fault> {
    let mut subjects = Vec::new();
    for key in restored.keys(
        &keys::tags_beginning(repository, "sha256-"),
        &[],
        usize::MAX,
    )? {
        let tag = keys::last_part(&key);
        if let Some(subject) = subject_of(&tag, &[Suffix::Signatures])
            && !layers(restored, repository, &tag)?.is_subset(&layers(latest, repository, &tag)?)
        {
            subjects.push(subject.to_string());
        }
    }
    Ok(subjects)
}

/// Returns the signatures under a tag. The tag also moves when cosign adds one.
fn layers(view: &dyn View, repository: &str, tag: &str) -> Result<BTreeSet<String>, Fault> {
    let Some(row) = read::tag(view, repository, tag)? else {
        return Ok(BTreeSet::new());
    };
    let body = read::manifest_body(view, repository, &row.digest)?;
    let mut manifest: Value = serde_json::from_slice(&body).unwrap_or_default();
    manifest.sort_all_objects();
    let layers = manifest["layers"].as_array().into_iter().flatten();
    Ok(layers.map(Value::to_string).collect())
}
