//! Bytes by repository and prefix.
//!
//! A blob *counts* for a repository from its upload or mount until it is unlinked or loses its last
//! reference. A manifest that references it makes it count again. The size of a prefix is the sum
//! of the distinct blobs that count for a repository under it. Under a quota, a blob is *pending* until
//! its first reference.

pub(in crate::metadata) mod backfill;
pub(in crate::metadata) mod invariant;
mod quota;

use std::collections::BTreeSet;

use roadstead_proto::rpc::metadata::PutManifest;
use roadstead_proto::rpc::state::{Counted, Manifest, PrefixUsage};

pub use self::quota::{Usage, headroom, image_excess, room_for, upload_excess};
pub(in crate::metadata) use self::quota::{
    check_manifest, check_quotas, check_upload, is_detailed,
};
use super::policy;
use crate::metadata::accounts::resources;
use crate::metadata::limits::PREFIX_DEPTH_MAX;
use crate::metadata::state::keys;
use crate::metadata::state::read::linked_blob;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// Returns the usage and quota of a prefix. The empty prefix is the whole registry.
pub fn prefix<V: View + ?Sized>(view: &V, prefix: &str) -> Result<PrefixUsage, Fault> {
    Ok(view.row(&keys::policy::usage(prefix))?.unwrap_or_default())
}

/// Returns every prefix that has a quota.
pub fn quotas<V: View + ?Sized>(view: &V) -> Result<Vec<(String, PrefixUsage)>, Fault> {
    let mut quotas = policy::current(view)?.policy.unwrap_or_default().quotas;
    quotas.extend(resources::policies::quotas(view)?);
    let mut seen = BTreeSet::new();
    let rows = quotas
        .into_iter()
        .filter(|quota| seen.insert(quota.prefix.clone()))
        .map(|quota| prefix(view, &quota.prefix).map(|row| (quota.prefix, row)));
    rows.collect()
}

/// Returns whether sizes include all content that was written before feature level 2.
pub fn is_complete<V: View + ?Sized>(view: &V) -> Result<bool, Fault> {
    Ok(policy::is_enabled(view)? && !view.has(&keys::policy::backfill())?)
}

/// Returns the prefixes that contain a repository, from its own name to the empty prefix. Prefixes
/// with more than `PREFIX_DEPTH_MAX` components are omitted.
pub fn prefixes_of(repository: &str) -> impl Iterator<Item = &str> {
    let depth = repository.split('/').count();
    let parents = repository
        .rmatch_indices('/')
        .map(|(end, _)| &repository[..end]);
    let all = [repository].into_iter().chain(parents).chain([""]);
    all.skip(depth.saturating_sub(PREFIX_DEPTH_MAX))
}

/// How a blob counts for a repository or a prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Share {
    None,
    Pending,
    Referenced,
}

impl Share {
    fn of(row: Option<Counted>) -> Self {
        match row {
            None => Self::None,
            Some(row) if row.is_pending => Self::Pending,
            Some(_) => Self::Referenced,
        }
    }
}

fn share_under<V: View + ?Sized>(view: &V, digest: &str, prefix: &str) -> Result<Share, Fault> {
    let (rows, mut from, mut share) = (
        keys::policy::shares_under(digest, prefix),
        Vec::new(),
        Share::None,
    );
    while share < Share::Referenced
        && let Some((key, row)) = view.rows(&rows, &from, 1)?.pop()
    {
        (from, share) = (keys::after(&key), Share::of(Some(row)));
    }
    Ok(share)
}

/// Returns the linked blobs of a manifest that do not count or are pending, with their sizes.
pub(in crate::metadata) fn uncounted<'p, V: View + ?Sized>(
    view: &V,
    put: &'p PutManifest,
) -> Result<Vec<(&'p str, u64)>, Fault> {
    let mut blobs = Vec::new();
    for digest in put.contents.iter().map(|content| content.digest.as_str()) {
        if Share::of(view.row(&keys::policy::share(digest, &put.repository))?) < Share::Referenced
            && view.has(&keys::link(&put.repository, digest))?
        {
            blobs.push((digest, linked_blob(view, digest)?.size));
        }
    }
    Ok(blobs)
}

/// Makes a linked blob count for its repository. Rewrites the repository's row.
pub(in crate::metadata) fn count<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    digest: &str,
) -> Result<(), Fault> {
    count_as(transaction, repository, digest, true)
}

/// Like [`count`], but never as pending, so that a quota does not refuse what is already stored.
pub(in crate::metadata) fn count_imported<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    digest: &str,
) -> Result<(), Fault> {
    count_as(transaction, repository, digest, false)
}

fn count_as<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    digest: &str,
    may_be_pending: bool,
) -> Result<(), Fault> {
    let key = keys::policy::share(digest, repository);
    let before = Share::of(transaction.row(&key)?);
    if before == Share::Referenced || !policy::is_enabled(transaction)? {
        return Ok(());
    }
    let is_pending = may_be_pending
        && is_detailed(transaction, repository)?
        && !transaction.any(&keys::references(repository, digest))?;
    let row = Counted {
        size: linked_blob(transaction, digest)?.size,
        is_pending,
    };
    if before == Share::Pending {
        transaction.delete(&key);
    }
    resize(
        transaction,
        repository,
        digest,
        row.size,
        [before, Share::of(Some(row))],
    )?;
    transaction.put(&key, &row);
    Ok(())
}

/// Stops counting a blob for a repository. Rewrites the repository's row.
pub(in crate::metadata) fn release<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    digest: &str,
) -> Result<(), Fault> {
    let key = keys::policy::share(digest, repository);
    let Some(counted) = transaction.row(&key)? else {
        return Ok(());
    };
    transaction.delete(&key);
    resize(
        transaction,
        repository,
        digest,
        counted.size,
        [Share::of(Some(counted)), Share::None],
    )
}

/// Corrects all sizes after a repair changed the size of a blob, which happens only if an adopted
/// file was truncated.
pub(in crate::metadata) fn recount<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    digest: &str,
) -> Result<(), Fault> {
    let rows = transaction.keys(&keys::policy::counted_under(digest, ""), &[], usize::MAX)?;
    for key in &rows {
        release(transaction, &keys::policy::counted_repository(key), digest)?;
    }
    for key in &rows {
        count(transaction, &keys::policy::counted_repository(key), digest)?;
    }
    Ok(())
}

/// Applies a change of a blob's share to a repository, and to each prefix under which no other
/// repository references the blob. The repository's own row of the blob must be absent.
fn resize<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    digest: &str,
    size: u64,
    change: [Share; 2],
) -> Result<(), Fault> {
    let adjust = |total: u64, [was, is]: [bool; 2]| {
        total
            .saturating_sub(size * u64::from(was))
            .saturating_add(size * u64::from(is))
    };
    let key = keys::repository(repository);
    if let Some(mut row) = transaction.row(&key)? {
        row.size = adjust(row.size, change.map(|it| it > Share::None));
        transaction.put(&key, &row);
    }
    let is_shared = linked_blob(transaction, digest)?.links > 1;
    let until_ms = match change[1] {
        Share::Pending => {
            transaction
                .row(&keys::link(repository, digest))?
                .unwrap_or_default()
                .hold_until_ms
        }
        _ => 0,
    };
    for name in prefixes_of(repository) {
        let others = if is_shared {
            share_under(transaction, digest, name)?
        } else {
            Share::None
        };
        if others == Share::Referenced {
            break;
        }
        let change = change.map(|it| it.max(others));
        update(transaction, name, |row| {
            row.size = adjust(row.size, change.map(|it| it > Share::None));
            row.pending = adjust(row.pending, change.map(|it| it == Share::Pending));
            row.pending_until_ms = if row.pending == 0 {
                0
            } else {
                row.pending_until_ms.max(until_ms)
            };
        })?;
    }
    Ok(())
}

/// Adds a manifest to the prefixes of its repository, or subtracts it.
pub(in crate::metadata) fn count_manifest<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    manifest: &Manifest,
    change: fn(u64, u64) -> u64,
) -> Result<(), Fault> {
    for name in prefixes_of(repository).filter(|_| manifest.is_counted) {
        update(transaction, name, |row| {
            row.manifest_bytes = change(row.manifest_bytes, manifest.size)
        })?;
    }
    Ok(())
}

pub(in crate::metadata) fn set_limit<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    name: &str,
    limit: Option<u64>,
) -> Result<(), Fault> {
    update(transaction, name, |row| row.limit = limit)
}

fn update<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    name: &str,
    change: impl FnOnce(&mut PrefixUsage),
) -> Result<(), Fault> {
    let key = keys::policy::usage(name);
    let mut row = transaction.row(&key)?.unwrap_or_default();
    change(&mut row);
    if row == PrefixUsage::default() {
        transaction.delete(&key);
    } else {
        transaction.put(&key, &row);
    }
    Ok(())
}
