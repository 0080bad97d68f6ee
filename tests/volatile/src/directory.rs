//! The entries of a directory in two versions: visible to processes, and durable across a power
//! failure.
//!
//! Each change, including a rename, is atomic: a power failure undoes it completely or not at all.
//! The nodes that the entries refer to are stored by the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};

use crate::disk::Inode;
use crate::rng::Rng;

/// One atomic change: the new inode of each affected name, or `None` to remove the name.
pub(crate) type Step = Vec<(OsString, Option<Inode>)>;

/// The visible and durable entries of a directory.
#[derive(Debug, Default)]
pub(crate) struct Directory {
    visible: BTreeMap<OsString, Inode>,
    durable: BTreeMap<OsString, Inode>,
    // The changes that lead from `durable` to `visible`, in order.
    pending: Vec<Step>,
    /// The source and target directories of pending renames. They become durable together with this
    /// one.
    pub(crate) joined: BTreeSet<Inode>,
}

impl Directory {
    pub(crate) fn get(&self, name: &OsStr) -> Option<Inode> {
        self.visible.get(name).copied()
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = (&OsString, Inode)> {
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
    pub(crate) fn lose_some(&mut self, rng: &mut Rng) {
        if self.joined.is_empty() {
            let kept = rng.below(self.pending.len() + 1);
            self.pending.truncate(kept);
            self.sync();
        }
        self.lose_everything();
    }
}

fn apply(names: &mut BTreeMap<OsString, Inode>, step: &Step) {
    for (name, number) in step {
        match number {
            Some(number) => names.insert(name.clone(), *number),
            None => names.remove(name),
        };
    }
}
