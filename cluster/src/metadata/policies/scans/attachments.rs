//! The referrers in which the registry stores an image's report and SBOM.

use roadstead_proto::rpc::metadata::PutManifest;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::state::Manifest;
use roadstead_proto::rpc::state::trash_record::Cause;

use crate::metadata::content::{deletion, manifest};
use crate::metadata::limits::ROWS_PER_SCAN;
use crate::metadata::recovery::trash;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::view::ViewExt;
use crate::metadata::state::{keys, read};
use crate::metadata::{Fault, Transaction, View};

/// Marks the referrers that a Roadstead registry wrote. Anyone can set it, so it proves nothing:
/// only the digests in a summary identify a verified report.
pub const ANNOTATION: &str = "io.roadstead.scan";

/// Returns whether a manifest is marked as the report or SBOM of a built-in scan.
pub fn is_own(row: &Manifest) -> bool {
    !row.subject.is_empty() && row.annotations.contains_key(ANNOTATION)
}

/// Stores `new` in place of `former` and of marked referrers of the same type, such as those that
/// were restored with the image, except for those in `kept`. Returns its digest, or `None` if it is
/// absent or was refused, for example by a quota.
///
/// This is not a push: it emits no events, and the repository's push time stays the same.
pub(super) fn replace<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    (repository, subject): (&str, &str),
    (former, kept): (&str, &[&str]),
    new: Option<&PutManifest>,
) -> Result<Option<String>, Fault> {
    let (Some(new), Some(image), Some(before)) = (
        new.filter(|it| it.repository == repository && it.subject == subject),
        read::manifest(transaction, repository, subject)?,
        read::repository(transaction, repository)?,
    ) else {
        return Ok(None);
    };
    let put = PutManifest {
        tags: Vec::new(),
        // In a cache, the referrer must not outlive the image.
        is_cached: image.is_cached,
        ..new.clone()
    };
    let response = manifest::put(transaction, moment, &put)?;
    if !matches!(response.outcome, Some(Outcome::Done(_))) {
        transaction.take_emitted();
        return Ok(None);
    }
    trash::begin(transaction, moment, Cause::UntaggedExpiry, 0, true)?;
    let referrers = transaction.keys(&keys::referrers(repository, subject), &[], ROWS_PER_SCAN)?;
    let referrers = referrers.iter().map(|key| keys::last_part(key));
    for digest in referrers.chain([former.to_owned()]) {
        let is_replaced = |row: &Manifest| {
            digest != new.digest
                && !kept.contains(&digest.as_str())
                && (digest == former || row.artifact_type == new.artifact_type)
        };
        remove(transaction, moment, repository, &digest, is_replaced)?;
    }
    let mut after = read::repository(transaction, repository)?.unwrap_or(before);
    after.pushed_at_unix_ms = before.pushed_at_unix_ms;
    transaction.put(&keys::repository(repository), &after);
    transaction.take_emitted();
    Ok(Some(put.digest))
}

/// Returns the digests of an image's verified reports and SBOM.
pub(in crate::metadata) fn of<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Vec<String>, Fault> {
    let row = super::scan(view, repository, digest)?.unwrap_or_default();
    let verdicts = row.summary.into_iter().chain(row.further);
    Ok(verdicts.flat_map(|it| [it.report, it.sbom]).collect())
}

/// Removes a marked referrer, unless a tag or an index holds it.
pub(in crate::metadata) fn remove<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
    is_wanted: impl FnOnce(&Manifest) -> bool,
) -> Result<(), Fault> {
    if let Some(row) = read::manifest(transaction, repository, digest)?
        && is_own(&row)
        && row.unheld_since_ms.is_some()
        && !transaction.has(&keys::scans::scan(repository, digest))?
        && is_wanted(&row)
    {
        deletion::begin(transaction, moment, repository, digest, row)?;
    }
    Ok(())
}
