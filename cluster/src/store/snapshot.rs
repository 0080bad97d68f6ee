//! Snapshots, stored as directories with a checkpoint of the state. They are never buffered in
//! memory.
//!
//! A directory with a final name is always complete. It is filled under a temporary name, synced
//! and renamed, and it is renamed again before its files are deleted. Only the newest snapshot is
//! kept, and openraft never purges the log beyond it.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fs, io};

use openraft::Snapshot;
use roadstead_crash::{Point, point};

use super::directory;
use crate::consensus::{Applied, SnapshotMeta, TypeConfig, decode_applied, encode_applied};
use crate::mutex::lock;

/// The file with the snapshot's log position, next to the database directory.
const POSITION: &str = "position";
const DATABASE: &str = "database";

/// The name of a snapshot that is being created, and the extension of one that is being removed.
const PARTIAL: &str = "new.partial";
const OBSOLETE: &str = "obsolete";

/// A snapshot with its position.
pub(crate) type SnapshotOf = openraft::alias::SnapshotOf<TypeConfig, SnapshotDirectory>;

/// A local directory that contains a snapshot.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotDirectory {
    path: PathBuf,
}

impl SnapshotDirectory {
    /// Refers to the snapshot at `path`, which may have been received from another node.
    pub(crate) fn at(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
        }
    }

    /// Returns the path of the snapshot's database.
    pub(crate) fn database(&self) -> PathBuf {
        self.path.join(DATABASE)
    }
}

/// The snapshots of one node. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Snapshots {
    root: PathBuf,
    /// Held while a snapshot is created, because that removes everything else in `root`.
    creating: Arc<Mutex<()>>,
    newest: Arc<Mutex<Option<SnapshotOf>>>,
}

impl Snapshots {
    /// Opens the snapshots in `root`, and removes any that a crash left partly created or partly
    /// removed.
    pub(crate) fn open(root: &Path) -> io::Result<Self> {
        directory::create_private(root)?;
        let mut newest = None::<SnapshotOf>;
        for entry in fs::read_dir(root)? {
            let path = entry?.path();
            if path.extension().is_some() {
                directory::remove(&path)?;
                continue;
            }
            let meta = meta_of(&decode_applied(&fs::read(path.join(POSITION))?)?);
            if newest
                .as_ref()
                .is_none_or(|newest| meta.last_log_id > newest.meta.last_log_id)
            {
                let snapshot = SnapshotDirectory { path };
                newest = Some(Snapshot { meta, snapshot });
            }
        }
        // The process that created the newest snapshot may have crashed before this sync, and log
        // purges rely on that snapshot.
        directory::sync(root)?;
        Ok(Self {
            root: root.to_owned(),
            creating: Arc::default(),
            newest: Arc::new(Mutex::new(newest)),
        })
    }

    /// Creates a snapshot. `fill` writes the database to the given path and returns its log
    /// position.
    pub(crate) fn create(
        &self,
        fill: impl FnOnce(&Path) -> io::Result<Applied>,
    ) -> io::Result<SnapshotOf> {
        let _creating = lock(&self.creating);
        point(Point::SnapshotTake);
        let partial = self.root.join(PARTIAL);
        directory::remove(&partial)?;
        directory::create(&partial)?;
        let applied = fill(&partial.join(DATABASE))?;
        let meta = meta_of(&applied);
        if let Some(newest) = self.newest()
            && newest.meta.last_log_id >= meta.last_log_id
        {
            // The same position implies the same state, and a later snapshot may have been
            // installed concurrently.
            directory::remove(&partial)?;
            return Ok(newest);
        }
        point(Point::SnapshotFilled);
        directory::replace_file(&partial.join(POSITION), &encode_applied(&applied))?;
        point(Point::SnapshotRename);
        let path = self.root.join(name_of(&meta));
        fs::rename(&partial, &path)?;
        point(Point::SnapshotRenamed);
        directory::sync(&self.root)?;
        point(Point::SnapshotKept);
        let snapshot = SnapshotDirectory { path };
        let made = Snapshot { meta, snapshot };
        *lock(&self.newest) = Some(made.clone());
        self.remove_others(&made.snapshot)?;
        point(Point::SnapshotTaken);
        Ok(made)
    }

    /// Saves a received snapshot as one of this node's own.
    pub(crate) fn keep(
        &self,
        applied: &Applied,
        received: &SnapshotDirectory,
    ) -> io::Result<SnapshotDirectory> {
        if received.path.parent() == Some(self.root.as_path()) {
            return Ok(received.clone());
        }
        let made = self.create(|target| {
            directory::copy_database(&received.database(), target)?;
            Ok(applied.clone())
        });
        Ok(made?.snapshot)
    }

    fn remove_others(&self, kept: &SnapshotDirectory) -> io::Result<()> {
        for entry in fs::read_dir(&self.root)? {
            let path = entry?.path();
            if path != kept.path {
                self.remove(&path)?;
            }
        }
        Ok(())
    }

    /// Removes a snapshot or a leftover. A snapshot is renamed first, so that a partial one never
    /// has a final name.
    fn remove(&self, path: &Path) -> io::Result<()> {
        if path.extension().is_some() {
            return directory::remove(path);
        }
        let obsolete = path.with_extension(OBSOLETE);
        directory::remove(&obsolete)?;
        match fs::rename(path, &obsolete) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            renamed => renamed?,
        }
        directory::sync(&self.root)?;
        point(Point::SnapshotRetired);
        directory::remove(&obsolete)
    }

    /// Returns the newest snapshot.
    pub(crate) fn newest(&self) -> Option<SnapshotOf> {
        lock(&self.newest).clone()
    }
}

fn meta_of((last_log_id, last_membership): &Applied) -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: *last_log_id,
        last_membership: last_membership.clone(),
    }
}

fn name_of(meta: &SnapshotMeta) -> String {
    meta.last_log_id.map_or_else(
        || "empty".to_owned(),
        |log_id| format!("{}-{}", log_id.leader_id.term, log_id.index),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::CommittedLeaderId;

    fn applied(index: u64) -> Applied {
        let leader = CommittedLeaderId::from(1);
        (
            Some(openraft::LogId::new(leader, index)),
            openraft::StoredMembership::default(),
        )
    }

    fn create(snapshots: &Snapshots, index: u64) {
        let created = snapshots.create(|target| {
            fs::create_dir(target)?;
            Ok(applied(index))
        });
        created.unwrap();
    }

    fn newest(snapshots: &Snapshots) -> Option<u64> {
        let newest = snapshots.newest()?;
        newest.meta.last_log_id.map(|log_id| log_id.index)
    }

    #[test]
    fn keeps_only_the_newest_snapshot() {
        let root = tempfile::tempdir().unwrap();
        let snapshots = Snapshots::open(root.path()).unwrap();
        assert_eq!(newest(&snapshots), None);
        for index in [5, 9] {
            create(&snapshots, index);
            assert_eq!(newest(&snapshots), Some(index));
            assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
        }
        // An older snapshot never replaces a newer one, which may have been installed while the
        // older one was built.
        for index in [9, 7] {
            create(&snapshots, index);
            assert_eq!(newest(&snapshots), Some(9));
            assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
        }
    }

    #[test]
    fn removes_partial_snapshots_when_opened() {
        let root = tempfile::tempdir().unwrap();
        let snapshots = Snapshots::open(root.path()).unwrap();
        create(&snapshots, 5);
        for name in ["1-3.obsolete", PARTIAL] {
            fs::create_dir(root.path().join(name)).unwrap();
        }
        assert_eq!(newest(&snapshots), Some(5));
        let snapshots = Snapshots::open(root.path()).unwrap();
        assert_eq!(newest(&snapshots), Some(5));
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
    }
}
