//! Restarts the trash period of images that are in use.

use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{RenewTrash, Response, TrashChanged};
use roadstead_proto::rpc::state::{Counter, TrashRecord};

use super::read::{self as trash, Unit};
use super::{at_ms, rows};
use crate::metadata::limits::TRASH_ROWS_PER_STEP;
use crate::metadata::state::keys::trash as keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::respond;
use crate::metadata::state::step_bytes::{StepBytes, step_limit};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::ViewExt;
use crate::metadata::{Fault, View};

pub(in crate::metadata) fn apply<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    renew: &RenewTrash,
) -> Result<Response, Fault> {
    // A forced expiry that follows may include the current millisecond.
    let (repository, now_ms) = (&renew.repository, moment.now_ms + 1);
    let limit = step_limit(transaction, TRASH_ROWS_PER_STEP)?;
    let (mut changed, mut work) = (TrashChanged::default(), 0);
    let mut bytes = StepBytes::at_level(transaction)?;
    for item in &renew.items {
        if work >= limit || bytes.is_spent() {
            break;
        }
        let mut unit = Unit::read(transaction, repository, &item.digest, None)?;
        unit.tags.push((item.tag.clone(), item.digest.clone()));
        for (digest, mut row) in unit.manifests {
            requeue(
                transaction,
                [repository, "", &digest],
                &mut row.record,
                now_ms,
            )?;
            let value = at_ms(row.record.as_ref());
            for blob in rows::blobs(&row) {
                transaction.put(&keys::pin(blob, repository, &digest), &Counter { value });
            }
            transaction.put(&keys::manifest(repository, &digest), &row);
            work += 1 + row.contents.len();
            bytes.spend(row.manifest.map_or(0, |it| it.size));
        }
        for (tag, digest) in unit.tags {
            if let Some(mut row) = trash::tag(transaction, repository, &tag, &digest)? {
                requeue(
                    transaction,
                    [repository, &tag, &digest],
                    &mut row.record,
                    now_ms,
                )?;
                transaction.put(&keys::tag(repository, &tag, &digest), &row);
            }
            work += 1;
        }
        changed.handled += 1;
    }
    Ok(respond(Outcome::TrashChanged(changed)))
}

/// Moves an entry to the end of the queue, and updates its record.
fn requeue<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    [repository, tag, digest]: [&str; 3],
    record: &mut Option<TrashRecord>,
    now_ms: u64,
) -> Result<(), Fault> {
    let record = record.get_or_insert_default();
    let key = keys::entry(record.at_ms, repository, tag, digest);
    let mut entry = transaction.row(&key)?.unwrap_or_default();
    transaction.delete(&key);
    record.at_ms = record.at_ms.max(now_ms);
    entry.record = Some(record.clone());
    transaction.put(&keys::entry(record.at_ms, repository, tag, digest), &entry);
    Ok(())
}
