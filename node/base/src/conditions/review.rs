//! Refuses what the review of a restore lists, until an administrator has accepted it.
//!
//! These checks read local state, so callers pass a read barrier first.

use std::sync::Arc;

use roadstead_cluster::Metadata;
use roadstead_cluster::metadata::recovery::review::Withheld;

use crate::error::RegistryError;

/// Ends every refusal, and names the step that gets past it.
pub const UNTIL_ACCEPTED: &str =
    "until an administrator runs `roadstead cluster review-restore --accept`";

/// Returns what is withheld, which is nothing unless a review is pending.
pub fn withheld(metadata: &Metadata) -> Result<Option<Arc<Withheld>>, RegistryError> {
    metadata.withheld().map_err(RegistryError::metadata)
}

/// Continues a sentence about something that is withheld.
pub fn reason() -> String {
    format!("is withheld after a restore, {UNTIL_ACCEPTED}")
}

/// Adds the review as a possible cause to a refusal of access. It does so for every client and
/// every name alike, and therefore reveals none.
pub fn explain(withheld: Option<&Withheld>, refusal: String) -> String {
    match withheld.is_some_and(Withheld::has_access) {
        true => format!("{refusal}; a restore withholds some access {UNTIL_ACCEPTED}"),
        false => refusal,
    }
}

/// Returns whether a manifest or a blob belongs only to withheld images.
pub fn has_content(
    metadata: &Metadata,
    repository: &str,
    digest: &str,
) -> Result<bool, RegistryError> {
    let Some(withheld) = withheld(metadata)? else {
        return Ok(false);
    };
    let found = metadata.read_local(|view| withheld.has_content(view, repository, digest));
    found.map_err(RegistryError::metadata)
}

/// Refuses to read a manifest or a blob that belongs only to withheld images.
pub fn check_content(
    metadata: &Metadata,
    repository: &str,
    digest: &str,
) -> Result<(), RegistryError> {
    if !has_content(metadata, repository, digest)? {
        return Ok(());
    }
    let refusal = format!("{repository}@{digest} {}", reason());
    Err(RegistryError::Denied(refusal.into()))
}

/// Returns whether the tags of a repository may have been immutable before the restore.
pub fn has_tags(metadata: &Metadata, repository: &str) -> Result<bool, RegistryError> {
    Ok(withheld(metadata)?.is_some_and(|withheld| withheld.has_tags(repository)))
}

/// Refuses to move or remove tags that may have been immutable. A withheld image can be deleted,
/// because that is how its return is corrected.
pub fn check_removal(
    metadata: &Metadata,
    repository: &str,
    image: Option<&str>,
) -> Result<(), RegistryError> {
    if !has_tags(metadata, repository)?
        || image.map_or(Ok(false), |digest| {
            has_content(metadata, repository, digest)
        })?
    {
        return Ok(());
    }
    let refusal = format!(
        "the tags of {repository} may have been immutable before a restore, and cannot be moved or \
         deleted {UNTIL_ACCEPTED}"
    );
    Err(RegistryError::Denied(refusal.into()))
}
