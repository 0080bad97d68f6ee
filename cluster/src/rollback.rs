//! Detects a member whose data directory went back in time.
//!
//! Such a member has forgotten votes and entries that the others rely on, so it could elect a
//! leader that lacks committed entries. It must rejoin under a new ID. Two checks find it:
//!
//! - The leader sees it reject an entry that it acknowledged in the same term ([`Followers`]).
//! - The member sees that the cluster has counted more of its starts than it has ([`Record`]).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fs, io};

use crate::mutex::lock;
use crate::store::directory;

/// The explanation for operators. Peers compare it, so its wording must not change.
pub(crate) fn message(node: u64) -> String {
    format!(
        "the Raft log of node {node} went backwards: its data directory was restored from a copy \
         or lost writes. Run `roadstead cluster remove {node}`, delete its `cluster.datadir` and \
         start it with `cluster.join`"
    )
}

/// Returns whether `text` is the [`message`] of any node.
pub(crate) fn is_message(text: &str) -> bool {
    let node = text.split(' ').find_map(|word| word.parse().ok());
    node.is_some_and(|node| text == message(node))
}

/// The entries that followers have acknowledged to this node as their leader.
#[derive(Debug, Default)]
pub(crate) struct Followers(Mutex<Acknowledged>);

#[derive(Debug, Default)]
struct Acknowledged {
    /// The leader's term and the highest index, by node. A later leader may truncate the log.
    last: BTreeMap<u64, (u64, u64)>,
    rolled_back: BTreeSet<u64>,
}

impl Followers {
    pub(crate) fn record(&self, node: u64, term: u64, index: u64) {
        let mut state = lock(&self.0);
        let last = state.last.entry(node).or_default();
        *last = (*last).max((term, index));
    }

    /// The highest index that `node` has acknowledged in `term`.
    pub(crate) fn acknowledged(&self, node: u64, term: u64) -> Option<u64> {
        let (found, index) = *lock(&self.0).last.get(&node)?;
        (found == term).then_some(index)
    }

    pub(crate) fn exclude(&self, node: u64) {
        if lock(&self.0).rolled_back.insert(node) {
            tracing::error!("{}", message(node));
        }
    }

    /// Fails with the explanation if `node` was excluded.
    pub(crate) fn check(&self, node: u64) -> Result<(), String> {
        if lock(&self.0).rolled_back.contains(&node) {
            return Err(message(node));
        }
        Ok(())
    }
}

/// A file in a member's data directory with the number of its last start, or the verdict that it
/// was rolled back. Without the file, nothing is known.
#[derive(Debug, Default)]
pub(crate) struct Record(PathBuf);

const ROLLED_BACK: &str = "rolled back";

impl Record {
    pub(crate) fn of(datadir: &Path) -> Self {
        Self(datadir.join("boot"))
    }

    pub(crate) fn is_rolled_back(&self) -> bool {
        fs::read_to_string(&self.0).is_ok_and(|text| text == ROLLED_BACK)
    }

    pub(crate) fn set_rolled_back(&self) {
        self.write(ROLLED_BACK);
    }

    pub(crate) fn boot(&self) -> Option<u64> {
        fs::read_to_string(&self.0).ok()?.parse().ok()
    }

    pub(crate) fn set_boot(&self, boot: u64) {
        self.write(&boot.to_string());
    }

    /// Forgets the number before the cluster counts a new start, so that a crash in between does
    /// not look like a rollback.
    pub(crate) fn clear(&self) -> io::Result<()> {
        fs::remove_file(&self.0)?;
        directory::sync_parent(&self.0)
    }

    /// A member must be able to start on a full disk, so a failure is only logged.
    fn write(&self, text: &str) {
        if let Err(error) = directory::replace_file(&self.0, text.as_bytes()) {
            tracing::warn!(%error, path = %self.0.display(), "cannot update the boot record");
        }
    }
}
