//! Forced collection: commands that override holds, and the queries that plan them.
//!
//! Only the waiting is overridden. Content that is referenced when a command is applied stays.

use roadstead_proto::rpc::metadata::{
    ForceCondemn, ForceExpireManifests, LinkName, ManifestName, Response,
};
use roadstead_proto::rpc::state::{Link, Settings};

use super::collection::{condemn_if, expire_unheld, has_live_subject};
use crate::metadata::content::import;
use crate::metadata::recovery::trash;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};

/// A blob in more repositories than this is left out of estimates.
const HOLDERS_CHECKED_MAX: usize = 1_024;

pub(in crate::metadata) fn condemn<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    force: &ForceCondemn,
) -> Result<Response, Fault> {
    let settings = read::settings(transaction)?.unwrap_or_default();
    let is_due = |link: &Link| is_held_since(link, &settings, moment.now_ms, force.before_ms);
    condemn_if(transaction, moment, &force.links, is_due)
}

pub(in crate::metadata) fn expire_manifests<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    force: &ForceExpireManifests,
) -> Result<Response, Fault> {
    expire_unheld(transaction, moment, &force.manifests, Some(force.before_ms))
}

/// Returns whether the link's hold began at or before `before_ms`.
fn is_held_since(link: &Link, settings: &Settings, now_ms: u64, before_ms: u64) -> bool {
    // A hold from feature level 1 records only its end. If that implies a start in the future, it
    // predates a reduction of the grace period, and counts as old.
    let implied_ms = link
        .hold_until_ms
        .saturating_sub(settings.grace_ms.saturating_mul(2));
    match link.held_since_ms {
        Some(since_ms) => since_ms <= before_ms,
        None => implied_ms <= before_ms || implied_ms > now_ms,
    }
}

/// Returns the link if `ForceCondemn` with `before_ms` would remove it.
pub fn removable_link<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
    before_ms: u64,
) -> Result<Option<Link>, Fault> {
    if view.any(&keys::references(repository, digest))? {
        return Ok(None);
    }
    let settings = read::settings(view)?.unwrap_or_default();
    let link = view.row(&keys::link(repository, digest))?;
    let now_ms = read::now_ms(view)?;
    Ok(link.filter(|link| is_held_since(link, &settings, now_ms, before_ms)))
}

/// A blob that no repository references.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnreferencedBlob {
    /// Its size in bytes.
    pub size: u64,
    /// The cluster time at which its last hold ends, or its last image expires from the trash.
    pub held_until_ms: u64,
}

/// Returns the link's blob if all of its links are removable and removing them would free its
/// object. Only the blob's first link reports it, so that a sum over links counts each blob once.
pub fn removable_blob<V: View + ?Sized>(
    view: &V,
    link: &LinkName,
    before_ms: u64,
) -> Result<Option<UnreferencedBlob>, Fault> {
    let holders = |limit| view.keys(&keys::holders_of_blob(&link.digest), &[], limit);
    if holders(1)?
        .iter()
        .all(|key| keys::last_part(key) != link.repository)
    {
        return Ok(None);
    }
    let blob = read::linked_blob(view, &link.digest)?;
    if blob.links > HOLDERS_CHECKED_MAX as u64 || import::protects(view, &blob.object_key)? {
        return Ok(None);
    }
    let period_ms = trash::period_ms(&read::settings(view)?.unwrap_or_default());
    let mut held_until_ms = match trash::pinned_since_ms(view, &link.digest)? {
        Some(since_ms) if since_ms > before_ms => return Ok(None),
        since_ms => since_ms.map_or(0, |it| it.saturating_add(period_ms)),
    };
    for key in holders(HOLDERS_CHECKED_MAX)? {
        match removable_link(view, &keys::last_part(&key), &link.digest, before_ms)? {
            Some(link) => held_until_ms = link.hold_until_ms.max(held_until_ms),
            None => return Ok(None),
        }
    }
    Ok(Some(UnreferencedBlob {
        size: blob.size,
        held_until_ms,
    }))
}

/// Counts the manifests that are not referrers of an existing subject.
pub fn count_without_subject<V: View + ?Sized>(
    view: &V,
    manifests: &[ManifestName],
) -> Result<u64, Fault> {
    let mut count = 0;
    for ManifestName { repository, digest } in manifests {
        if let Some(row) = read::manifest(view, repository, digest)? {
            count += u64::from(!has_live_subject(view, repository, &row)?);
        }
    }
    Ok(count)
}
