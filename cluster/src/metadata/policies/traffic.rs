//! Daily totals by repository and account, and the number of pulls of each image.
//!
//! A count is added to the rows of its day and of two longer periods. Any range of days is then a
//! few periods, so a report of a year reads about as many rows as one of a month. The rows outlive
//! their repository.

pub mod sizes;

use std::ops::Range;

use roadstead_proto::rpc::metadata::Response;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::state::record_traffic::Repository;
use roadstead_proto::rpc::state::{AccountTraffic, RecordTraffic, Traffic, TrafficCounts};

use crate::metadata::Reach;
use crate::metadata::content::activity;
use crate::metadata::limits::{TRAFFIC_ACCOUNTS_MAX, TRAFFIC_DAYS, TRAFFIC_ENTRIES_MAX};
use crate::metadata::state::keys as all;
use crate::metadata::state::keys::{Table, traffic as keys};
use crate::metadata::state::refusal::{done, refuse};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt, decode};

/// The lengths of periods in days, longest first. A period begins on a multiple of its length.
const PERIODS: [u64; 3] = [64, 8, 1];

/// Stands for the accounts that exceed a limit.
pub const OTHER_ACCOUNTS: &str = "(other)";

/// Adds `more` to `counts`.
pub fn add(counts: &mut TrafficCounts, more: &TrafficCounts) {
    for (count, added) in [
        (&mut counts.pulls, more.pulls),
        (&mut counts.checks, more.checks),
        (&mut counts.pushes, more.pushes),
        (&mut counts.sent_bytes, more.sent_bytes),
        (&mut counts.redirected_bytes, more.redirected_bytes),
        (&mut counts.saved_bytes, more.saved_bytes),
        (&mut counts.background_requests, more.background_requests),
        (&mut counts.background_bytes, more.background_bytes),
    ] {
        *count = count.saturating_add(added);
    }
    counts.last_used_day = counts.last_used_day.max(more.last_used_day);
}

/// Returns the oldest day that is kept.
pub fn oldest_day(today: u64) -> u64 {
    today.saturating_sub(TRAFFIC_DAYS)
}

/// Returns the traffic of the whole registry on a day.
pub fn total(view: &dyn View, day: u64) -> Result<TrafficCounts, Fault> {
    let row = view.row(&keys::total(day))?;
    Ok(row.and_then(|it| it.counts).unwrap_or_default())
}

/// Returns the fewest periods that make up `days`. The last may extend beyond `today`, because
/// later days have no traffic.
pub fn periods(mut days: Range<u64>, today: u64) -> impl Iterator<Item = Range<u64>> {
    std::iter::from_fn(move || {
        let start = days.clone().next()?;
        let fits = |length: &u64| {
            start.is_multiple_of(*length) && (start + length <= days.end || days.end > today)
        };
        days.start += PERIODS.into_iter().find(fits)?;
        Some(start..days.start)
    })
}

/// Returns a repository's traffic in one of the [`periods`].
pub fn of(view: &dyn View, period: &Range<u64>, repository: &str) -> Result<Traffic, Fault> {
    let key = keys::row(period.end - period.start, period.start, repository);
    Ok(view.row(&key)?.unwrap_or_default())
}

/// Visits each repository in reach that has traffic in one of the [`periods`].
pub fn for_each(
    view: &dyn View,
    period: &Range<u64>,
    reach: &Reach,
    mut visit: impl FnMut(&str, Traffic) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let prefix = keys::period(period.end - period.start, period.start);
    reach.for_each(view, (prefix.table(), prefix.bytes()), |key, row| {
        let repository = String::from_utf8_lossy(&key[prefix.bytes().len()..]);
        visit(&repository, decode(prefix.table(), row)?)
    })
}

pub(in crate::metadata) fn record<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    command: &RecordTraffic,
) -> Result<Response, Fault> {
    let mut names = command.repositories.iter().map(|it| &it.name);
    let (Some(batch), true) = (command.batch, names.all(|it| all::is_valid_part(it))) else {
        return Ok(refuse(Reason::Invalid));
    };
    let last = transaction.row(&keys::batch(command.node))?;
    if last.is_some_and(|it| (it.boot, it.sequence) >= (batch.boot, batch.sequence)) {
        return Ok(done());
    }
    transaction.put(&keys::batch(command.node), &batch);
    for repository in &command.repositories {
        record_accounts(transaction, command.day, repository)?;
        for (digest, pulls) in &repository.image_pulls {
            activity::count_pulls(transaction, &repository.name, digest, *pulls)?;
        }
    }
    Ok(done())
}

fn record_accounts<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    day: u64,
    repository: &Repository,
) -> Result<(), Fault> {
    let mut total = transaction.row(&keys::total(day))?.unwrap_or_default();
    let keys = PERIODS.map(|days| keys::row(days, day - day % days, &repository.name));
    let mut rows = <[Traffic; PERIODS.len()]>::default();
    for (key, row) in keys.iter().zip(&mut rows) {
        *row = transaction.row(key)?.unwrap_or_default();
    }
    let [longer @ .., daily] = &mut rows;
    for entry in &repository.accounts {
        let counts = entry.counts.unwrap_or_default();
        let before = daily.accounts.len();
        let account = insert(
            daily,
            &entry.account,
            &counts,
            total.entries < TRAFFIC_ENTRIES_MAX,
        );
        total.entries += (daily.accounts.len() - before) as u64;
        add(total.counts.get_or_insert_default(), &counts);
        for row in &mut *longer {
            insert(row, account, &counts, true);
        }
    }
    for (key, row) in keys.iter().zip(&rows) {
        transaction.put(key, row);
    }
    transaction.put(&keys::total(day), &total);
    Ok(())
}

/// Adds an account's counts to a row. Returns the name under which they were added.
fn insert<'a>(row: &mut Traffic, name: &'a str, counts: &TrafficCounts, has_room: bool) -> &'a str {
    let accounts = &mut row.accounts;
    let has_room = has_room && accounts.len() < TRAFFIC_ACCOUNTS_MAX;
    match accounts.binary_search_by(|it| it.account.as_str().cmp(name)) {
        Ok(at) => add(accounts[at].counts.get_or_insert_default(), counts),
        Err(at) if has_room || name == OTHER_ACCOUNTS => {
            let (account, counts) = (name.to_owned(), Some(*counts));
            accounts.insert(at, AccountTraffic { account, counts });
        }
        Err(_) => return insert(row, OTHER_ACCOUNTS, counts, false),
    }
    name
}

/// Returns at most `limit` keys of the rows that begin before the oldest day. No report reads them.
pub fn expired<V: View + ?Sized>(
    view: &V,
    today: u64,
    limit: usize,
) -> Result<Vec<Vec<u8>>, Fault> {
    let bounds = [0, oldest_day(today)];
    let periods = PERIODS.map(|days| bounds.map(|day| keys::period(days, day).at("")));
    let totals = bounds.map(|day| keys::total(day).bytes().to_vec());
    let mut found = Vec::new();
    for [from, end] in periods.into_iter().chain([totals]) {
        if found.len() < limit {
            let rows = view.scan_to(Table::Counters, &from, &end, limit - found.len())?;
            found.extend(rows.into_iter().map(|(key, _)| key));
        }
    }
    Ok(found)
}
