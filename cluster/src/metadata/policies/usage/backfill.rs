//! Derives sizes and last-push times for content that was written at feature level 1.
//!
//! Visiting a row is idempotent, so concurrent pushes and deletes need not know the position.

use roadstead_proto::rpc::metadata::Response;
use roadstead_proto::rpc::state::UsageBackfill;

use crate::metadata::content::activity;
use crate::metadata::limits::ROWS_PER_BACKFILL_STEP;
use crate::metadata::state::keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::done;
use crate::metadata::state::view::ViewExt;
use crate::metadata::{Fault, Table, Transaction, View};

const TABLES: [Table; 3] = [Table::Links, Table::Manifests, Table::TaggedBy];

/// Starts a backfill if any repository exists. Called when the feature level is raised.
pub(in crate::metadata) fn begin<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
) -> Result<(), Fault> {
    if transaction.any(&keys::repositories())? {
        transaction.put(&keys::policy::backfill(), &UsageBackfill::default());
        activity::restart(transaction, moment);
    }
    Ok(())
}

pub(in crate::metadata) fn step<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
) -> Result<Response, Fault> {
    let key = keys::policy::backfill();
    let Some(mut position) = transaction.row(&key)? else {
        return Ok(done());
    };
    let Some(&table) = TABLES.get(position.tables_done as usize) else {
        transaction.delete(&key);
        return Ok(done());
    };
    let rows = transaction.scan(table, &[], &position.from, ROWS_PER_BACKFILL_STEP)?;
    for (key, _) in &rows {
        visit(transaction, table, &keys::parts(key))?;
        position.from = keys::after(key).into();
    }
    if rows.len() < ROWS_PER_BACKFILL_STEP {
        position.tables_done += 1;
        position.from.clear();
    }
    transaction.put(&key, &position);
    Ok(done())
}

fn visit<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    table: Table,
    parts: &[String],
) -> Result<(), Fault> {
    match (table, parts) {
        (Table::Links, [repository, digest]) => {
            if transaction.any(&keys::references(repository, digest))? {
                super::count(transaction, repository, digest)?;
            }
            Ok(())
        }
        (Table::Manifests, [repository, digest]) => {
            let row = transaction.row(&keys::manifest(repository, digest))?;
            note_push(
                transaction,
                repository,
                row.unwrap_or_default().pushed_at_unix_ms,
            )
        }
        (Table::TaggedBy, [repository, _, tag]) => {
            let row = transaction.row(&keys::tag(repository, tag))?;
            note_push(
                transaction,
                repository,
                row.unwrap_or_default().updated_at_unix_ms,
            )
        }
        _ => Err(Fault::Corrupt(format!(
            "table `{}` has the malformed key {parts:?}",
            table.name()
        ))),
    }
}

fn note_push<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    unix_ms: u64,
) -> Result<(), Fault> {
    let key = keys::repository(repository);
    if let Some(mut row) = transaction.row(&key)?
        && row.pushed_at_unix_ms < unix_ms
    {
        row.pushed_at_unix_ms = unix_ms;
        transaction.put(&key, &row);
    }
    Ok(())
}
