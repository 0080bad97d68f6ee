//! Opens the log and the state machine of a data directory, and checks that they belong together.

use std::io;
use std::path::{Path, PathBuf};

use crate::error::OpenError;
use crate::store::log::LogStore;
use crate::store::machine::StateMachine;

/// The open log and state machine of a data directory.
pub(super) struct Stores {
    pub(super) log: LogStore,
    pub(super) machine: StateMachine,
    // Whether the log has never been written.
    pub(super) is_fresh: bool,
}

impl Stores {
    pub(super) fn open(datadir: &Path) -> Result<Self, OpenError> {
        let corrupt = |reason: &str| OpenError::Corrupt {
            path: datadir.to_owned(),
            reason: reason.to_owned(),
        };
        let directory = datadir.join("log");
        let is_log_gone = !directory.exists() && holds_state(datadir);
        if is_log_gone {
            return Err(corrupt("the state exists, but the Raft log is missing"));
        }
        let log = LogStore::open(&directory).map_err(|error| open_error(directory, error))?;
        let machine = StateMachine::open(datadir);
        let machine = machine.map_err(|error| open_error(datadir.to_owned(), error))?;
        let is_fresh = log
            .is_fresh()
            .map_err(|error| OpenError::Raft(error.into()))?;
        let has_state = machine
            .state()
            .applied()
            .is_ok_and(|applied| applied.0.is_some());
        if is_fresh && has_state {
            return Err(corrupt("the state exists, but the Raft log is empty"));
        }
        log.last()
            .and_then(|end| machine.snapshot_if_log_is_behind(end))
            .map_err(|error| open_error(datadir.to_owned(), error))?;
        Ok(Self {
            log,
            machine,
            is_fresh,
        })
    }
}

/// Returns whether a state database was ever created in `datadir`.
fn holds_state(datadir: &Path) -> bool {
    datadir.join("state").join("current").exists()
}

/// Distinguishes damaged data, which needs a restore, from operating system errors, which the
/// operator can fix in place.
pub(super) fn open_error(path: PathBuf, source: io::Error) -> OpenError {
    match source.kind() {
        io::ErrorKind::InvalidData => OpenError::Corrupt {
            path,
            reason: source.to_string(),
        },
        _ => {
            let hint = "check the disk, the permissions and the open file limit";
            OpenError::Folder { path, hint, source }
        }
    }
}
