//! Garbage collection commands. Each rechecks its preconditions, because the state may have changed
//! since the collector scanned it.

use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{
    Condemn, Condemned, ExpireManifests, ExpireUploads, Expired, Forget, LinkName, ManifestName,
    Response,
};
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{Link, Manifest, Settings, object};

use super::removed;
use crate::image;
use crate::metadata::content::hold::unlink;
use crate::metadata::content::{deletion, upload};
use crate::metadata::recovery::trash;
use crate::metadata::state::keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::read::is_deleting;
use crate::metadata::state::refusal::{done, respond};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// Removes the given links if no manifest references them and their hold has expired.
pub(in crate::metadata) fn condemn<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    condemn: &Condemn,
) -> Result<Response, Fault> {
    condemn_if(transaction, moment, &condemn.links, |link| {
        link.hold_until_ms <= moment.now_ms
    })
}

/// Removes the links that are due and that no manifest references.
pub(in crate::metadata) fn condemn_if<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    links: &[LinkName],
    is_due: impl Fn(&Link) -> bool,
) -> Result<Response, Fault> {
    removed::trim(transaction, moment)?;
    let mut condemned = Condemned::default();
    for name in links {
        let (repository, digest) = (&name.repository, &name.digest);
        let Some(link) = transaction.row(&keys::link(repository, digest))? else {
            continue;
        };
        if !is_due(&link) || transaction.any(&keys::references(repository, digest))? {
            continue;
        }
        condemned.links += 1;
        removed::note(transaction, moment, repository, digest)?;
        if unlink(transaction, moment, repository, digest, &link)? {
            condemned.objects += 1;
        }
    }
    Ok(respond(Outcome::Condemned(condemned)))
}

/// Removes the rows of reclaimed objects that have been deleted from the store.
pub(in crate::metadata) fn forget<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    forget: &Forget,
) -> Result<Response, Fault> {
    for object_key in &forget.object_keys {
        let key = keys::object(object_key);
        let row = transaction.row(&key)?.unwrap_or_default();
        if let Some(object::State::Reclaimed(reclaimed)) = row.state {
            transaction.delete(&key);
            transaction.delete(&keys::reclaimable(reclaimed.since_ms, object_key));
        }
    }
    Ok(done())
}

/// Ends the given uploads if their epoch is unchanged and they have been idle for the configured
/// age.
pub(in crate::metadata) fn expire_uploads<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    expire: &ExpireUploads,
) -> Result<Response, Fault> {
    let settings = transaction.row(&keys::settings())?.unwrap_or_default();
    let age_ms = settings.upload_age_ms.unwrap_or_default();
    let mut expired = Expired::default();
    for name in &expire.uploads {
        let Some(row) = transaction.row(&keys::upload(&name.upload))? else {
            continue;
        };
        let is_old = moment.now_ms >= row.updated_at_ms.saturating_add(age_ms);
        if age_ms > 0 && is_old && row.epoch == name.epoch {
            upload::end(transaction, moment, &name.upload, row)?;
            expired.count += 1;
        }
    }
    Ok(respond(Outcome::Expired(expired)))
}

/// Deletes the given manifests if they have been unheld for the configured age. A referrer whose
/// subject exists is instead removed from the `unheld` index until that subject is deleted, so that
/// the collector does not scan it again.
pub(in crate::metadata) fn expire_manifests<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    expire: &ExpireManifests,
) -> Result<Response, Fault> {
    let settings = transaction.row(&keys::settings())?.unwrap_or_default();
    let before_ms = untagged_age_ms(&settings).and_then(|age_ms| moment.now_ms.checked_sub(age_ms));
    expire_unheld(transaction, moment, &expire.manifests, before_ms)
}

/// Deletes the manifests that have been unheld since `before_ms` or earlier. Deletes none if
/// `before_ms` is `None`.
pub(in crate::metadata) fn expire_unheld<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    manifests: &[ManifestName],
    before_ms: Option<u64>,
) -> Result<Response, Fault> {
    removed::trim(transaction, moment)?;
    trash::begin(transaction, moment, Cause::UntaggedExpiry, 0, false)?;
    let mut expired = Expired::default();
    for name in manifests {
        let (repository, digest) = (&name.repository, &name.digest);
        let row = transaction.row(&keys::manifest(repository, digest))?;
        let Some(row) = row.filter(|row| !row.deleting) else {
            continue;
        };
        let Some(since_ms) = row.unheld_since_ms else {
            continue;
        };
        if before_ms.is_none_or(|before_ms| since_ms > before_ms)
            || is_deleting(transaction, repository)?
            || image::is_protected(transaction, repository, digest)?
        {
            continue;
        }
        if has_live_subject(transaction, repository, &row)? {
            transaction.delete(&keys::unheld(since_ms, repository, digest));
            continue;
        }
        removed::note(transaction, moment, repository, digest)?;
        deletion::begin(transaction, moment, repository, digest, row)?;
        expired.count += 1;
    }
    Ok(respond(Outcome::Expired(expired)))
}

/// Returns how long an unheld manifest is kept, in milliseconds, or `None` if it never expires. The
/// result is never shorter than a hold, so a client that has seen the manifest can use it for one
/// grace period.
pub fn untagged_age_ms(settings: &Settings) -> Option<u64> {
    let untagged = settings.untagged.as_ref()?;
    let hold_ms = settings.grace_ms.saturating_mul(2);
    (untagged.age_ms > 0).then_some(untagged.age_ms.max(hold_ms))
}

/// Returns whether the manifest's subject exists in the repository and is not being deleted.
pub(in crate::metadata) fn has_live_subject<V: View + ?Sized>(
    view: &V,
    repository: &str,
    manifest: &Manifest,
) -> Result<bool, Fault> {
    if manifest.subject.is_empty() {
        return Ok(false);
    }
    let subject = view.row(&keys::manifest(repository, &manifest.subject))?;
    Ok(subject.is_some_and(|subject| !subject.deleting))
}
