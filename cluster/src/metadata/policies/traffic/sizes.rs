//! The stored bytes of repositories and prefixes at the start of each day.
//!
//! Only changes are stored. The name of a prefix ends with a slash, and `/` is the whole registry.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_proto::rpc::metadata::Response;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::state::{RecordSizes, SizeHistory, SizedDays};

use super::{expired, oldest_day};
use crate::metadata::limits::TRAFFIC_EXPIRED_MAX;
use crate::metadata::policies::usage;
use crate::metadata::state::keys::{Table, traffic as keys};
use crate::metadata::state::refusal::{done, refuse};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt, for_each};
use crate::metadata::state::{keys as all, read};

/// Returns the days whose sizes are recorded.
pub fn days<V: View + ?Sized>(view: &V) -> Result<Option<SizedDays>, Fault> {
    view.row(&keys::sized_days())
}

/// Returns the recorded sizes of a name.
pub fn history<V: View + ?Sized>(view: &V, name: &str) -> Result<SizeHistory, Fault> {
    Ok(view.row(&keys::sizes(name))?.unwrap_or_default())
}

/// Returns the size at the start of a day.
pub fn on(history: &SizeHistory, day: u64) -> u64 {
    let last = history.changes.range(..=day).next_back();
    last.map_or(0, |(_, bytes)| *bytes)
}

/// Returns the size that a name has now.
pub fn current(view: &dyn View, name: &str) -> Result<u64, Fault> {
    Ok(match name.strip_suffix('/') {
        Some(prefix) => usage::prefix(view, prefix)?.size,
        None => read::repository(view, name)?.map_or(0, |it| it.size),
    })
}

/// Returns the sizes whose rows change on `day`, among those of the registry, the projects, the
/// repositories and their first components, and of every name that has a row.
pub fn changed<'a>(
    view: &dyn View,
    projects: impl Iterator<Item = &'a str>,
    day: u64,
) -> Result<BTreeMap<String, u64>, Fault> {
    let mut names = BTreeSet::from_iter(projects.chain([""]).map(|it| format!("{it}/")));
    for_each(view, &all::repositories(), Vec::new(), |key, _| {
        let name = all::last_part(key);
        names.insert(format!("{}/", name.split('/').next().unwrap_or_default()));
        names.insert(name);
        Ok(())
    })?;
    for_each(view, &keys::all_sizes(), Vec::new(), |key, _| {
        names.insert(all::last_part(key));
        Ok(())
    })?;
    let mut sizes = BTreeMap::new();
    for name in names {
        let (before, bytes) = (history(view, &name)?, current(view, &name)?);
        if updated(before.clone(), day, bytes) != before {
            sizes.insert(name, bytes);
        }
    }
    Ok(sizes)
}

/// Adds a day's size, and drops the changes that no kept day depends on.
fn updated(mut history: SizeHistory, day: u64, bytes: u64) -> SizeHistory {
    if on(&history, day) != bytes {
        history.changes.entry(day).or_insert(bytes);
    }
    let mut kept = history.changes.split_off(&oldest_day(day));
    kept.extend(history.changes.pop_last().filter(|(_, bytes)| *bytes > 0));
    SizeHistory { changes: kept }
}

pub(in crate::metadata) fn record<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    command: &RecordSizes,
) -> Result<Response, Fault> {
    if !command.sizes.keys().all(|it| all::is_valid_part(it)) {
        return Ok(refuse(Reason::Invalid));
    }
    for key in expired(transaction, command.day, TRAFFIC_EXPIRED_MAX)? {
        transaction.delete_raw(Table::Counters, key);
    }
    for (name, bytes) in &command.sizes {
        let row = updated(history(transaction, name)?, command.day, *bytes);
        if row.changes.is_empty() {
            transaction.delete(&keys::sizes(name));
        } else {
            transaction.put(&keys::sizes(name), &row);
        }
    }
    if command.is_last {
        let last = command.day;
        let first = days(transaction)?.map_or(last, |it| it.first.min(last));
        transaction.put(&keys::sized_days(), &SizedDays { first, last });
    }
    Ok(done())
}
