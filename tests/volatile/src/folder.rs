//! The entries of a directory in two versions: visible to processes, and durable across a power
//! failure.
//!
//! Each change, including a rename, is atomic: a power failure undoes it completely or not at all.
//! The nodes that the entries refer to are stored by the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};

use crate::chance::Chance;
use crate::disk::Number;

/// One atomic change: the new inode of each affected name, or `None` to remove the name.
pub(crate) type Step = Vec<(OsString, Option<Number>)>;

/// The visible and durable entries of a directory.
#[derive(Debug, Default)]
pub(crate) struct Folder {
    visible: BTreeMap<OsString, Number>,
    durable: BTreeMap<OsString, Number>,
    // The changes that lead from `durable` to `visible`, in order.
    pending: Vec<Step>,
    /// The source and target directories of pending renames. They become durable together with this
    /// one.
    pub(crate) joined: BTreeSet<Number>,
}

impl Folder {
    pub(crate) fn get(&self, name: &OsStr) -> Option<Number> {
        self.visible.get(name).copied()
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = (&OsString, Number)> {
        self.visible.iter().map(|(name, number)| (name, *number))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.visible.is_empty()
    }

    /// Applies one atomic change to the visible entries.
    pub(crate) fn change(&mut self, step: Step) {
        apply(&mut self.visible, &step);
        self.pending.push(step);
    }

    /// Implements fsync: makes the visible entries durable.
    pub(crate) fn sync(&mut self) {
        for step in self.pending.drain(..) {
            apply(&mut self.durable, &step);
        }
        self.joined.clear();
    }

    /// Simulates a power failure that loses all unsynced changes.
    pub(crate) fn lose_everything(&mut self) {
        self.pending.clear();
        self.joined.clear();
        self.visible = self.durable.clone();
    }

    /// Simulates a power failure that keeps a prefix of the unsynced changes. Keeps none if a
    /// rename across directories is pending.
    pub(crate) fn lose_some(&mut self, chance: &mut Chance) {
        if self.joined.is_empty() {
            let kept = chance.below(self.pending.len() + 1);
            self.pending.truncate(kept);
            self.sync();
        }
        self.lose_everything();
    }
}

fn apply(names: &mut BTreeMap<OsString, Number>, step: &Step) {
    for (name, number) in step {
        match number {
            Some(number) => names.insert(name.clone(), *number),
            None => names.remove(name),
        };
    }
}
