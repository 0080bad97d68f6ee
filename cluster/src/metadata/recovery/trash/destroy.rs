//! The commands that destroy entries of the trash: expiry and purges.

use std::collections::BTreeSet;

use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{ExpireTrash, PurgeTrash, Response, TrashChanged};

use super::{at_ms, period_ms, rows};
use crate::metadata::content::hold::unlink;
use crate::metadata::events::{PURGE_CONTENT, repository_call};
use crate::metadata::limits::TRASH_ROWS_PER_STEP;
use crate::metadata::state::keys::trash as keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::respond;
use crate::metadata::state::step_bytes::{StepBytes, step_limit};
use crate::metadata::state::view::ViewExt;
use crate::metadata::state::{keys as live, read};
use crate::metadata::upkeep::removed;
use crate::metadata::{Fault, Transaction, View};

/// Makes all due entries absent together, and drops the rows of the oldest.
pub(in crate::metadata) fn expire<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    expire: &ExpireTrash,
) -> Result<Response, Fault> {
    let period_ms = period_ms(&read::settings(transaction)?.unwrap_or_default());
    let forced_ms = expire.forced_ms.map(|it| it.min(moment.now_ms));
    let due_ms = moment.now_ms.checked_sub(period_ms).max(forced_ms);
    let due_ms = due_ms.min(expire.checked_ms.or(due_ms));
    let mut state = transaction.row(&keys::expiry())?.unwrap_or_default();
    state.before_ms = state.before_ms.max(due_ms.map_or(0, |it| it + 1));

    let limit = step_limit(transaction, TRASH_ROWS_PER_STEP)?;
    let (mut changed, mut work) = (TrashChanged::default(), 0);
    let mut bytes = StepBytes::at_level(transaction)?;
    for (key, entry) in transaction.rows(&keys::entries(), &state.from, limit + 1)? {
        let at_ms = at_ms(entry.record.as_ref());
        changed.has_more = at_ms < state.before_ms && (work >= limit || bytes.is_spent());
        if at_ms >= state.before_ms || changed.has_more {
            break;
        }
        let (repository, tag, digest) = (&entry.repository, &entry.tag, &entry.digest);
        if digest.is_empty() {
            rows::drop_repository(transaction, repository, at_ms);
        } else if !tag.is_empty() {
            changed.tags += u64::from(rows::drop_tag(transaction, repository, tag, digest)?);
        } else if let Some(row) = rows::drop_manifest(transaction, moment, repository, digest)? {
            changed.manifests += 1;
            work += row.contents.len();
            bytes.spend(row.manifest.map_or(0, |it| it.size));
        }
        work += 1;
        state.from = key.into();
    }
    transaction.put(&keys::expiry(), &state);
    Ok(respond(Outcome::TrashChanged(changed)))
}

pub(in crate::metadata) fn purge<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    purge: &PurgeTrash,
) -> Result<Response, Fault> {
    removed::trim(transaction, moment)?;
    let repository = &purge.repository;
    let limit = step_limit(transaction, TRASH_ROWS_PER_STEP)?;
    let (mut changed, mut work) = (TrashChanged::default(), 0);
    let mut bytes = StepBytes::at_level(transaction)?;
    // Many images share a blob, and its references do not change here.
    let mut examined = BTreeSet::new();
    for item in &purge.items {
        if work >= limit || bytes.is_spent() {
            break;
        }
        let (tag, digest) = (&item.tag, &item.digest);
        if digest.is_empty() {
            rows::drop_repository(transaction, repository, item.at_ms);
        } else if !tag.is_empty() {
            changed.tags += u64::from(rows::drop_tag(transaction, repository, tag, digest)?);
        } else if !transaction.any(&keys::holders(repository, digest))?
            && let Some(row) = rows::drop_manifest(transaction, moment, repository, digest)?
        {
            // A hold would keep the blob readable for two more grace periods.
            for blob in rows::blobs(&row) {
                if examined.insert(blob.to_owned())
                    && let Some(link) = transaction.row(&live::link(repository, blob))?
                    && !transaction.any(&live::references(repository, blob))?
                {
                    removed::note(transaction, moment, repository, blob)?;
                    unlink(transaction, moment, repository, blob, &link)?;
                }
            }
            changed.manifests += 1;
            work += row.contents.len();
            bytes.spend(row.manifest.map_or(0, |it| it.size));
        }
        work += 1;
        changed.handled += 1;
    }
    if changed.tags + changed.manifests > 0 {
        let counts = format!("tags={} manifests={}", changed.tags, changed.manifests);
        transaction.emit(repository_call(repository, PURGE_CONTENT, counts));
    }
    Ok(respond(Outcome::TrashChanged(changed)))
}
