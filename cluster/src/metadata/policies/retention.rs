//! Applies the removals that [`crate::retention`] planned, checking each against the current state.

use roadstead_proto::digest_tag::DigestTag;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{ApplyRetention, Removal, Response};
use roadstead_proto::rpc::policy::RetentionTotals;
use roadstead_proto::rpc::state::trash_record::Cause;

use super::policy;
use crate::image;
use crate::metadata::accounts::resources;
use crate::metadata::content::{activity, deletion, manifest};
use crate::metadata::recovery::trash;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::respond;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};
use crate::metadata::upkeep::collection::has_live_subject;
use crate::metadata::upkeep::removed;

/// Returns the digest that a tag such as `sha256-<hex>.sig` is attached to. Cosign and the OCI
/// referrers tag schema use such tags.
pub(crate) fn attached_to(tag: &str) -> Option<String> {
    DigestTag::parse(tag).map(|parsed| parsed.subject)
}

/// Returns whether a tag is `sha256-<hex>` of its own manifest. `cosign copy` gives every manifest
/// such a tag.
pub(crate) fn is_alias(tag: &str, digest: &str) -> bool {
    tag.split_once('-')
        .is_some_and(|parts| Some(parts) == digest.split_once(':'))
}

/// Records that an imported tag was pushed at its wall-clock time rather than now, and that its
/// pulls are unknown.
pub(in crate::metadata) fn note_imported<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    tag: &str,
) -> Result<(), Fault> {
    let key = keys::tag(repository, tag);
    if let Some(mut row) = transaction.row(&key)? {
        row.pushed_at_ms = None;
        transaction.put(&key, &row);
    }
    activity::restart(transaction, moment);
    Ok(())
}

pub(in crate::metadata) fn apply<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    plan: &ApplyRetention,
) -> Result<Response, Fault> {
    let mut totals = RetentionTotals::default();
    let is_requested = !plan.requested.is_empty();
    if !is_requested && is_outdated(transaction, plan)? {
        return Ok(respond(Outcome::Removed(totals)));
    }
    removed::trim(transaction, moment)?;
    let cause = match plan.run {
        _ if is_requested => Cause::Request,
        // Untagged expiry removes attached tags with this command.
        0 => Cause::UntaggedExpiry,
        _ => Cause::Retention,
    };
    trash::begin(transaction, moment, cause, plan.run, false)?;
    let repository = &plan.repository;
    let immutability = policy::immutability(transaction, repository)?;
    for removal in &plan.removals {
        let (tag, digest) = (&removal.tag, &removal.digest);
        let is_target = *digest == plan.requested;
        let used = activity::of(transaction, repository, digest)?;
        let is_used =
            !is_requested && used.pulled_at_ms.max(used.repushed_at_ms) > removal.used_at_ms;
        if is_used
            || !is_target && image::is_protected_from(transaction, repository, digest, cause)?
        {
            continue;
        }
        if !tag.is_empty() {
            if !immutability.covers(tag)
                && is_still_expired(transaction, repository, removal, is_target)?
            {
                manifest::remove_tag(transaction, moment, repository, tag, digest)?;
                totals.tags += 1;
            }
        } else if let Some(row) = read::manifest(transaction, repository, digest)?
            // A manifest that became unheld at any other time has changed since the plan was made.
            && row.unheld_since_ms.is_some_and(|since_ms| {
                is_target || since_ms == moment.now_ms || removal.is_untagged && since_ms <= removal.used_at_ms
            })
            && (is_target || !has_live_subject(transaction, repository, &row)?)
        {
            removed::note(transaction, moment, repository, digest)?;
            deletion::begin(transaction, moment, repository, digest, row)?;
            totals.manifests += 1;
        }
    }
    Ok(respond(Outcome::Removed(totals)))
}

/// Returns whether a policy that the plan is based on has changed.
fn is_outdated<V: View + ?Sized>(view: &V, plan: &ApplyRetention) -> Result<bool, Fault> {
    Ok(plan.revision != policy::revision(view)?
        || !plan.project_versions.is_empty()
            && plan.project_versions != resources::policies(view, &plan.repository)?.versions())
}

fn is_still_expired<V: View + ?Sized>(
    view: &V,
    repository: &str,
    removal: &Removal,
    is_requested: bool,
) -> Result<bool, Fault> {
    if !is_requested
        && let Some(subject) = attached_to(&removal.tag)
        && let Some(row) = read::manifest(view, repository, &subject)?
    {
        // An alias is removed just before its manifest, once nothing else holds the manifest.
        let tags = keys::tags_of(repository, &subject);
        if !is_alias(&removal.tag, &removal.digest)
            || view.keys(&tags, &[], 2)?.len() > 1
            || view.any(&keys::references(repository, &subject))?
            || has_live_subject(view, repository, &row)?
        {
            return Ok(false);
        }
    }
    let row = read::tag(view, repository, &removal.tag)?;
    Ok(row.is_some_and(|row| {
        row.digest == removal.digest && row.pushed_at_ms <= Some(removal.used_at_ms)
    }))
}
