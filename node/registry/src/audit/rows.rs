//! Gathers the entries of one action into one row.
//!
//! An action is a request, or a transaction if the entries name no request. Each change of a resource
//! counts as an action of its own, unless the call was about that resource.

use std::collections::HashMap;

use roadstead_proto::rpc::events::AuditEntry;

use super::access;
use super::arguments::Arguments;
use super::phrases::{Part, changes_content, is_carrier};

/// Longest pause within an action. A client can choose its request IDs, and might repeat one.
const PAUSE_MAX_MS: u64 = 60_000;

/// The entries of one action.
#[derive(Debug)]
pub struct Row {
    /// The entry that gives the row its time and its client.
    pub newest: AuditEntry,
    /// The others, newest first.
    older: Vec<AuditEntry>,
    /// The positions of the call, the change and the first change of content among [`Self::entries`].
    positions: HashMap<Part, usize>,
}

impl Row {
    fn new(entry: AuditEntry) -> Self {
        Self {
            positions: HashMap::from([(Part::of(&entry), 0)]),
            newest: entry,
            older: Vec::new(),
        }
    }

    /// Returns the entries, newest first.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &AuditEntry> + Clone {
        std::iter::once(&self.newest).chain(&self.older)
    }

    pub(crate) fn first(&self, part: Part) -> Option<&AuditEntry> {
        match *self.positions.get(&part)? {
            0 => Some(&self.newest),
            position => self.older.get(position - 1),
        }
    }

    fn accepts(&self, entry: &AuditEntry) -> bool {
        let oldest = self.older.last().unwrap_or(&self.newest);
        if oldest.at_unix_ms.abs_diff(entry.at_unix_ms) > PAUSE_MAX_MS {
            return false;
        }
        let is_deletion = |entry: &AuditEntry| entry.action.ends_with(".delete");
        let parts = [Part::Call, Part::Change, Part::Content];
        match (Part::of(entry), parts.map(|part| self.first(part))) {
            (Part::Call, [Some(call), ..]) => access::is_record(call) && access::is_record(entry),
            (Part::Call, [None, Some(change), _]) => explains(entry, change),
            (Part::Call, [None, None, Some(_)]) => changes_content(entry),
            (Part::Change, [Some(call), None, None]) => explains(call, entry),
            // A purge takes several steps.
            (Part::Change, [_, Some(change), _]) => {
                entry.action == "admin.PurgeContent" && change.action == entry.action
            }
            (Part::Content, [_, _, Some(content)]) => {
                content.cause == entry.cause && is_deletion(content) == is_deletion(entry)
            }
            (Part::Content, [Some(call), None, None]) => changes_content(call),
            _ => false,
        }
    }

    fn push(&mut self, entry: AuditEntry) {
        let position = self.older.len() + 1;
        self.positions.entry(Part::of(&entry)).or_insert(position);
        self.older.push(entry);
    }
}

/// Returns whether a call and a change are the same action.
fn explains(call: &AuditEntry, change: &AuditEntry) -> bool {
    let subject = Arguments::of_resource(&change.detail);
    is_carrier(call)
        || call.error.is_empty() && Arguments::parse(&call.detail).subject() == subject.subject()
}

/// A page of rows, newest first.
#[derive(Debug)]
pub struct Rows {
    pub rows: Vec<Row>,
    /// The `before` value that continues the search, if there is more.
    pub next: Option<u64>,
    limit: usize,
    /// Whether an entry has found no room.
    is_closed: bool,
    /// The latest row of each client's request.
    requests: HashMap<[String; 4], usize>,
}

impl Rows {
    pub fn new(before: Option<u64>, limit: usize) -> Self {
        Self {
            rows: Vec::new(),
            next: before,
            limit,
            is_closed: false,
            requests: HashMap::new(),
        }
    }

    /// Adds a page of entries, as far as the limit on rows allows.
    pub fn extend(&mut self, entries: Vec<AuditEntry>, next: Option<u64>) {
        self.next = next;
        for entry in entries {
            let request = match entry.request_id.as_str() {
                "" => format!(" {}", entry.at_unix_ms),
                id => id.to_owned(),
            };
            let key = [&entry.user, &entry.credential, &entry.address, &request].map(String::clone);
            let index = self.requests.get(&key).copied();
            if let Some(index) = index.filter(|index| self.rows[*index].accepts(&entry)) {
                self.rows[index].push(entry);
            } else if self.rows.len() < self.limit {
                self.requests.insert(key, self.rows.len());
                self.rows.push(Row::new(entry));
            } else {
                (self.next, self.is_closed) = (Some(entry.sequence + 1), true);
                return;
            }
        }
    }

    pub fn is_full(&self) -> bool {
        self.rows.len() >= self.limit
    }

    /// Returns whether a further page could add to the rows.
    pub fn is_open(&self) -> bool {
        self.next.is_some() && !self.is_closed
    }
}
