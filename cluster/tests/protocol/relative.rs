//! Represents cluster time relative to the current time, so that unbounded time needs only finitely
//! many states.
//!
//! After each command, all times in the tables are shifted so that the current time is always
//! `NOW_MS`. Times whose exact value no longer matters are clamped: for example, all expired holds
//! are equivalent. The result allows the same behavior as the real state, because rules only
//! compare times with the current time. Nothing else in the rows is changed.

use prost::Message;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::{Memory, ViewExt};
use roadstead_cluster::metadata::{Table, View};
use roadstead_proto::rpc::state::{Clock, Committed, Link, Manifest, Object, Upload, object};

use super::universe::{NOW_MS, READING_DELAY, TICK_MS};

/// A row with its table and key.
type Row = ((Table, Vec<u8>), Vec<u8>);

/// The rows of all tables, in order.
pub(super) type Rows = Vec<Row>;

/// Shifts times so that `clock_ms` becomes `NOW_MS`, and clamps them to a floor.
struct Shift {
    clock_ms: u64,
}

impl Shift {
    fn time(&self, time_ms: u64, floor: u64) -> u64 {
        let ago = self.clock_ms.saturating_sub(time_ms);
        let ahead = time_ms.saturating_sub(self.clock_ms);
        (NOW_MS + ahead).saturating_sub(ago).max(floor)
    }

    fn hold(&self, time_ms: u64) -> u64 {
        self.time(time_ms, NOW_MS)
    }

    fn since(&self, time_ms: u64) -> u64 {
        self.time(time_ms, NOW_MS - READING_DELAY * TICK_MS)
    }
}

/// Returns the rows of `state`, with times relative to the current time.
pub(super) fn rows(state: &Memory) -> Rows {
    let clock = state.row(&keys::clock()).expect("a clock that decodes");
    let shift = Shift {
        clock_ms: clock.unwrap_or_default().now_ms,
    };
    let mut rows = Vec::new();
    for table in Table::ALL {
        let scanned = state.scan(table, &[], &[], usize::MAX).expect("a scan");
        for (key, row) in scanned {
            rows.extend(moved(&shift, state, table, key, row));
        }
    }
    // Clamping can make times equal, which changes the order of the keys.
    rows.sort_unstable();
    rows
}

/// Shifts the times in one row. Returns `None` if the row no longer has any effect.
fn moved(shift: &Shift, state: &Memory, table: Table, key: Vec<u8>, row: Vec<u8>) -> Option<Row> {
    let (key, row) = match table {
        Table::Clock => (key, Clock { now_ms: NOW_MS }.encode_to_vec()),
        Table::Links => {
            let link: Link = decoded(&row);
            (key.clone(), moved_link(shift, state, &key, link))
        }
        Table::Candidates => (numbered(&key, |time| shift.hold(time)), row),
        Table::Reclaimable => (numbered(&key, |time| shift.since(time)), row),
        Table::Objects => (key, moved_object(shift, decoded(&row))),
        Table::Committed => {
            let mut committed: Committed = decoded(&row);
            committed.expires_at_ms = shift.hold(committed.expires_at_ms);
            if committed.expires_at_ms <= NOW_MS {
                // An expired row behaves like an absent one.
                return None;
            }
            (key, committed.encode_to_vec())
        }
        Table::Uploads => {
            let upload: Upload = decoded(&row);
            let updated_at_ms = NOW_MS;
            let upload = Upload {
                updated_at_ms,
                ..upload
            };
            (key, upload.encode_to_vec())
        }
        Table::Manifests => {
            let mut manifest: Manifest = decoded(&row);
            // Only whether the manifest is held matters. The time is used only by policies that are
            // not modelled.
            manifest.unheld_since_ms = manifest.unheld_since_ms.map(|_| NOW_MS);
            (key, manifest.encode_to_vec())
        }
        // This must match the time in the manifest's row.
        Table::Unheld => (numbered(&key, |_since| NOW_MS), row),
        Table::Repositories
        | Table::Tags
        | Table::TaggedBy
        | Table::ManifestIn
        | Table::ManifestBodies
        | Table::Contents
        | Table::Deletions
        | Table::Blobs
        | Table::LinkedIn
        | Table::References
        | Table::Referrers
        | Table::Events
        | Table::Cursors
        | Table::Import
        | Table::ImportMarks
        | Table::TagHistory
        | Table::Policy
        | Table::Usage
        | Table::Counted
        | Table::Activity
        | Table::Counters
        | Table::Robots
        | Table::Accounts
        | Table::SigningKeys
        | Table::Requests
        | Table::Members
        | Table::Settings => (key, row),
    };
    Some(((table, key), row))
}

fn decoded<R: Message + Default>(row: &[u8]) -> R {
    R::decode(row).expect("a row that decodes")
}

fn numbered(key: &[u8], moved: impl Fn(u64) -> u64) -> Vec<u8> {
    let (time_ms, rest) = keys::split_number(key).expect("a key that begins with a time");
    [&moved(time_ms).to_be_bytes(), rest].concat()
}

fn moved_link(shift: &Shift, state: &Memory, key: &[u8], link: Link) -> Vec<u8> {
    let parts = keys::parts(key);
    let references = keys::references(&parts[0], &parts[1]);
    let is_referenced = state.any(&references).expect("a scan");
    // A reference suspends the hold. Removing the last reference starts a new hold, which ends no
    // earlier.
    let hold_until_ms = if is_referenced {
        NOW_MS
    } else {
        shift.hold(link.hold_until_ms)
    };
    Link {
        hold_until_ms,
        ..link
    }
    .encode_to_vec()
}

fn moved_object(shift: &Shift, mut object: Object) -> Vec<u8> {
    if let Some(object::State::Reclaimed(reclaimed)) = &mut object.state {
        reclaimed.since_ms = shift.since(reclaimed.since_ms);
    }
    object.encode_to_vec()
}

/// Builds the state that has these rows.
pub(super) fn state(rows: &Rows) -> Memory {
    let mut state = Memory::default();
    let rows = rows.iter().cloned();
    state.write(rows.map(|(key, row)| (key, Some(row))).collect());
    state
}
