//! The identity of a data directory: a random instance ID bound to a node ID, stored in a versioned
//! file.
//!
//! The directory stays locked while the `Identity` exists.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use uuid::Uuid;

use crate::error::OpenError;
use crate::store::directory;

/// The format of the whole data directory. It increases when an older version could not read the
/// directory. Earlier formats were never released and are not supported.
pub(crate) const FORMAT: u64 = 3;

pub(crate) const FILE: &str = "identity";
const LOCK: &str = "lock";

const WRITE_HINT: &str =
    "check that the directory exists or can be created, and that this user has write permission";

/// The ID of the node that bootstraps a cluster. Other nodes receive their IDs when they join.
pub(crate) const FIRST_NODE: u64 = 1;

/// The identity of a node's data directory.
#[derive(Debug)]
pub struct Identity {
    /// A random ID generated with the directory. A wiped directory gets a new one.
    pub instance: Uuid,
    /// The node's ID in its cluster, which is never reused. It is 0 until the node is a member.
    pub node: u64,
    // Whether a vote was ever saved in the directory. If so, a log without a vote has been lost.
    has_voted: AtomicBool,
    datadir: PathBuf,
    // The lock lasts while this file is open, so it is released however the process exits.
    _lock: File,
}

impl Identity {
    /// Returns whether `datadir` contains no node data. One that cannot be read may contain some.
    pub(crate) fn is_fresh(datadir: &Path) -> bool {
        [FILE, "log", "state"]
            .iter()
            .all(|name| matches!(datadir.join(name).try_exists(), Ok(false)))
    }

    /// Whether `datadir` belongs to a node that was given an ID.
    pub(crate) fn has_joined(datadir: &Path) -> bool {
        let text = fs::read_to_string(datadir.join(FILE)).unwrap_or_default();
        parse(datadir, &text).is_ok_and(|(_, node, _)| node != 0)
    }

    /// Locks `datadir` and reads its identity. Creates both if they do not exist.
    pub(crate) fn open(datadir: &Path) -> Result<Self, OpenError> {
        let failed = |path: &Path, hint| {
            let path = path.to_owned();
            move |source| OpenError::Folder { path, hint, source }
        };
        let hint = WRITE_HINT;
        directory::create_private(datadir).map_err(failed(datadir, hint))?;
        let lock = lock(datadir)?;
        let path = datadir.join(FILE);
        let (instance, node, has_voted) = match fs::read_to_string(&path) {
            Ok(text) => parse(datadir, &text)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                refuse_stray_data(datadir)?;
                let instance = Uuid::new_v4();
                write(datadir, instance, 0, false)?;
                (instance, 0, false)
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return Err(corrupt(datadir, "the `identity` file is not valid UTF-8"));
            }
            Err(error) => return Err(failed(&path, hint)(error)),
        };
        Ok(Self {
            instance,
            node,
            has_voted: AtomicBool::new(has_voted),
            datadir: datadir.to_owned(),
            _lock: lock,
        })
    }

    /// See `Metadata::discard_unused`. In this order, an interruption leaves a valid directory.
    pub(crate) fn discard_unused(self) -> io::Result<()> {
        if self.node != 0 || self.has_voted() {
            return Ok(());
        }
        for name in ["snapshots", "state", "log"] {
            directory::remove(&self.datadir.join(name))?;
        }
        fs::remove_file(self.datadir.join(FILE))?;
        fs::remove_file(self.datadir.join(LOCK))
    }

    /// Binds the directory to the node ID that the cluster assigned.
    pub(crate) fn set_node(&mut self, node: u64) -> Result<(), OpenError> {
        write(&self.datadir, self.instance, node, self.has_voted())?;
        self.node = node;
        Ok(())
    }

    /// Returns whether this node has ever saved a vote.
    pub(crate) fn has_voted(&self) -> bool {
        self.has_voted.load(Ordering::Acquire)
    }

    /// Records that a vote exists, so that its loss is detected. The vote must already be on disk.
    pub(crate) fn set_voted(&self) -> Result<(), OpenError> {
        if !self.has_voted() {
            write(&self.datadir, self.instance, self.node, true)?;
            self.has_voted.store(true, Ordering::Release);
        }
        Ok(())
    }
}

fn write(datadir: &Path, instance: Uuid, node: u64, has_voted: bool) -> Result<(), OpenError> {
    let path = datadir.join(FILE);
    let begun = if has_voted { "begun yes\n" } else { "" };
    let text = format!("format {FORMAT}\ninstance {instance}\nnode {node}\n{begun}");
    directory::replace_file(&path, text.as_bytes()).map_err(|source| OpenError::Folder {
        path,
        hint: WRITE_HINT,
        source,
    })
}

fn lock(datadir: &Path) -> Result<File, OpenError> {
    let path = datadir.join(LOCK);
    let hint =
        "check that this user has write permission and that the file system is not read-only";
    let failed = |source| OpenError::Folder {
        path: path.clone(),
        hint,
        source,
    };
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path);
    let file = file.map_err(failed)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(OpenError::Locked(datadir.to_owned())),
        Err(TryLockError::Error(source)) => Err(failed(source)),
    }
}

/// Rejects a directory that has databases but no identity, instead of initializing a new node over
/// them.
fn refuse_stray_data(datadir: &Path) -> Result<(), OpenError> {
    for name in ["log", "state"] {
        if datadir.join(name).exists() {
            return Err(corrupt(datadir, "the `identity` file is missing"));
        }
    }
    Ok(())
}

fn corrupt(datadir: &Path, reason: &str) -> OpenError {
    OpenError::Corrupt {
        path: datadir.to_owned(),
        reason: reason.to_owned(),
    }
}

fn parse(datadir: &Path, text: &str) -> Result<(Uuid, u64, bool), OpenError> {
    let field = |name: &str| {
        let mut lines = text.lines();
        lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
    };
    let damaged = || corrupt(datadir, "the `identity` file is malformed");
    let found: u64 = field("format")
        .and_then(|text| text.parse().ok())
        .ok_or_else(damaged)?;
    if found != FORMAT {
        return Err(OpenError::OtherFormat {
            path: datadir.to_owned(),
            found,
            supported: FORMAT,
        });
    }
    let instance = field("instance").and_then(|text| Uuid::try_parse(text).ok());
    let node = field("node").and_then(|text| text.parse().ok());
    let has_voted = field("begun") == Some("yes");
    let known = instance.zip(node).ok_or_else(damaged);
    known.map(|(instance, node)| (instance, node, has_voted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instance_id_survives_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let first = Identity::open(directory.path()).unwrap();
        let instance = first.instance;
        drop(first);
        assert_eq!(Identity::open(directory.path()).unwrap().instance, instance);
    }

    #[test]
    fn locks_the_directory() {
        let directory = tempfile::tempdir().unwrap();
        let _first = Identity::open(directory.path()).unwrap();
        assert!(matches!(
            Identity::open(directory.path()),
            Err(OpenError::Locked(_))
        ));
    }

    #[test]
    fn rejects_a_malformed_or_unsupported_identity_file() {
        for (text, expected) in [
            ("format 4\ninstance x\nnode 1\n", "the version that wrote"),
            ("format 2\ninstance x\nnode 1\n", "the version that wrote"),
            ("format x", "damaged"),
            ("", "damaged"),
            ("format 3\ninstance nonsense\nnode 1\n", "damaged"),
            ("format 3\nnode 1\n", "damaged"),
        ] {
            let directory = tempfile::tempdir().unwrap();
            fs::write(directory.path().join(FILE), text).unwrap();
            let error = Identity::open(directory.path())
                .expect_err(text)
                .to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn rejects_a_directory_with_data_but_no_identity() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("state")).unwrap();
        assert!(matches!(
            Identity::open(directory.path()),
            Err(OpenError::Corrupt { .. })
        ));
    }
}
