//! Transactions, which buffer the changes of commands on top of a view.
//!
//! A transaction reads its own changes, so many commands can be applied in sequence and then
//! written in one batch.

use std::collections::BTreeMap;

use prost::Message;
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{Event, Forwarded, TrashRecord};

use super::keys::{Key, Prefix, Table, after};
use super::view::{Fault, Row, View, ViewExt};

/// Changed rows by table and key. `None` marks a deleted row.
pub type Changes = BTreeMap<(Table, Vec<u8>), Option<Vec<u8>>>;

/// An ordered overlay on a view.
#[derive(Debug)]
pub struct Transaction<'a, V: View + ?Sized> {
    view: &'a V,
    changes: Changes,
    written_level: u64,
    emitted: Vec<Event>,
    /// The user who proposed the current command.
    pub(in crate::metadata) user: String,
    /// The pull rule that proposed the current command.
    pub(in crate::metadata) pull_rule: Option<String>,
    /// Whether the current command belongs to the repair of a damaged blob.
    pub(in crate::metadata) is_repair: bool,
    /// Describes what the current command removes. Without it, nothing enters the trash.
    pub(in crate::metadata) removal: Option<TrashRecord>,
    /// Why the current command removes something, with or without a trash.
    pub(in crate::metadata) cause: Option<Cause>,
    /// The deletion at another site that the current command repeats.
    pub(in crate::metadata) forwarded: Option<Forwarded>,
    /// The size of the current command's step, as its proposer chose it.
    pub(in crate::metadata) step_items: u32,
}

impl<'a, V: View + ?Sized> Transaction<'a, V> {
    /// Creates an empty transaction on top of `view`.
    pub fn new(view: &'a V) -> Self {
        Self {
            view,
            changes: Changes::new(),
            written_level: 0,
            emitted: Vec::new(),
            user: String::new(),
            pull_rule: None,
            is_repair: false,
            removal: None,
            cause: None,
            forwarded: None,
            step_items: 0,
        }
    }

    /// Writes a row.
    pub fn put<R: Message>(&mut self, key: &Key<R>, row: &R) {
        let encoded = row.encode_to_vec();
        self.change(key.table(), key.bytes().to_vec(), Some(encoded));
    }

    /// Removes a row, if it exists.
    pub fn delete<R>(&mut self, key: &Key<R>) {
        self.delete_raw(key.table(), key.bytes().to_vec());
    }

    /// Removes a row whose key came from a scan.
    pub(crate) fn delete_raw(&mut self, table: Table, key: Vec<u8>) {
        self.change(table, key, None);
    }

    fn change(&mut self, table: Table, key: Vec<u8>, row: Option<Vec<u8>>) {
        self.written_level = self.written_level.max(table.feature_level());
        self.changes.insert((table, key), row);
    }

    /// Returns whether any key begins with `prefix`. A row written here saves the search.
    pub(in crate::metadata) fn any_written_or_stored<R>(
        &self,
        prefix: &Prefix<R>,
    ) -> Result<bool, Fault> {
        let (table, start) = (prefix.table(), prefix.bytes());
        let first = self.changes.range((table, start.to_vec())..).next();
        let is_written = first.is_some_and(|((at, key), row)| {
            *at == table && key.starts_with(start) && row.is_some()
        });
        Ok(is_written || self.any(prefix)?)
    }

    /// Returns the highest feature level among the tables changed since the previous call.
    pub(in crate::metadata) fn take_written_level(&mut self) -> u64 {
        std::mem::take(&mut self.written_level)
    }

    /// Reports a change. `apply` appends it to the event log when the command ends.
    pub(in crate::metadata) fn emit(&mut self, event: Event) {
        self.emitted.push(event);
    }

    pub(in crate::metadata) fn emitted_count(&self) -> u64 {
        self.emitted.len() as u64
    }

    /// Returns the events emitted since the previous call.
    pub(in crate::metadata) fn take_emitted(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.emitted)
    }

    /// Consumes the transaction and returns the changes to write.
    pub fn into_changes(self) -> Changes {
        self.changes
    }
}

impl<V: View + ?Sized> View for Transaction<'_, V> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        match self.changes.get(&(table, key.to_vec())) {
            Some(row) => Ok(row.clone()),
            None => self.view.get(table, key),
        }
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        let (mut rows, mut from, mut page) = (Vec::new(), prefix.max(from).to_vec(), limit);
        let mut changed = self
            .changes
            .range((table, from.clone())..)
            .take_while(|((at, key), _)| *at == table && key.starts_with(prefix))
            .peekable();
        // A search often follows the deletion of a row that it would find.
        if changed.peek().is_some_and(|(_, row)| row.is_none()) {
            page = page.saturating_add(1);
        }
        // Only the changes among the returned rows are visited, so that a command's cost does not
        // grow with what it has already changed.
        while rows.len() < limit {
            let stored = self.view.scan(table, prefix, &from, page)?;
            let end = stored.get(page - 1).map(|(key, _)| after(key));
            let is_within = |key: &Vec<u8>| end.as_ref().is_none_or(|end| key < end);
            let (mut merged, mut written) = (BTreeMap::from_iter(stored), 0);
            while written < limit
                && let Some(((_, key), row)) = changed.next_if(|((_, key), _)| is_within(key))
            {
                written += usize::from(row.is_some());
                match row {
                    Some(row) => merged.insert(key.clone(), row.clone()),
                    None => merged.remove(key),
                };
            }
            rows.extend(merged.into_iter().take(limit - rows.len()));
            let Some(end) = end else { break };
            (from, page) = (end, page.saturating_mul(2));
        }
        Ok(rows)
    }
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::state::Tag;

    use super::super::keys;
    use super::super::view::Memory;
    use super::*;

    fn tag(digest: &str) -> Tag {
        Tag {
            digest: digest.to_owned(),
            ..Tag::default()
        }
    }

    /// Each of five keys is stored or not, and then kept, written or deleted.
    #[test]
    fn a_scan_equals_that_of_the_written_changes() {
        let key = |at: u32| keys::tag("r", &at.to_string());
        for case in 0..6_u32.pow(5) {
            let choices = (0..5).map(|at| (key(at), case / 6_u32.pow(at) % 6));
            let empty = Memory::default();
            let mut first = Transaction::new(&empty);
            for (key, _) in choices.clone().filter(|it| it.1 >= 3) {
                first.put(&key, &tag("old"));
            }
            let (mut before, mut after) = (Memory::default(), Memory::default());
            before.write(first.changes.clone());
            after.write(first.changes);
            let mut second = Transaction::new(&before);
            for (key, choice) in choices {
                match choice % 3 {
                    1 => second.put(&key, &tag("new")),
                    2 => second.delete(&key),
                    _ => {}
                }
            }
            after.write(second.changes.clone());
            for (from, limit) in [(0, 1), (0, 2), (1, 3), (0, usize::MAX)] {
                let (tags, from) = (keys::tags("r"), key(from));
                assert_eq!(
                    second.rows(&tags, from.bytes(), limit).unwrap(),
                    after.rows(&tags, from.bytes(), limit).unwrap(),
                    "{case}"
                );
            }
        }
    }

    #[test]
    fn reads_its_own_changes_over_the_view() {
        let mut memory = Memory::default();
        let mut first = Transaction::new(&memory);
        for name in ["a", "b", "c", "d"] {
            first.put(&keys::tag("r", name), &tag("old"));
        }
        first.put(&keys::tag("s", "a"), &tag("other"));
        let changes = first.into_changes();
        memory.write(changes);

        let mut second = Transaction::new(&memory);
        second.delete(&keys::tag("r", "a"));
        second.delete(&keys::tag("r", "b"));
        second.put(&keys::tag("r", "bb"), &tag("new"));
        second.put(&keys::tag("r", "c"), &tag("new"));
        let names = |limit| -> Vec<String> {
            let rows = second.keys(&keys::tags("r"), &[], limit).unwrap();
            rows.iter().map(|key| keys::last_part(key)).collect()
        };
        assert_eq!(names(10), ["bb", "c", "d"]);
        assert_eq!(names(2), ["bb", "c"]);
        assert_eq!(names(0), [] as [&str; 0]);
        assert_eq!(second.row(&keys::tag("r", "c")).unwrap(), Some(tag("new")));
        assert_eq!(second.row(&keys::tag("r", "a")).unwrap(), None);
        assert!(!second.has(&keys::tag("r", "b")).unwrap());

        let page = second
            .keys(&keys::tags("r"), &keys::tags("r").at("c\u{1}"), 10)
            .unwrap();
        assert_eq!(
            page.iter()
                .map(|key| keys::last_part(key))
                .collect::<Vec<_>>(),
            ["d"]
        );
    }
}
