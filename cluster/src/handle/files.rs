//! Reports damaged and deleted files in the data directory of a running node.

use std::fs;
use std::path::{Path, PathBuf};

use super::Metadata;
use crate::identity;

impl Metadata {
    /// Returns the damage that this process has found in the files of its state or its snapshot.
    pub fn file_damage(&self) -> Option<String> {
        self.state
            .damage()
            .or_else(|| self.shared.local.damage.get())
    }

    /// Returns a file that this node needs, but that was deleted. Writes to an open file still
    /// succeed then, and are lost when the process exits. This call blocks on the disk.
    pub fn missing_file(&self) -> Option<PathBuf> {
        // A compaction or a new snapshot may remove a file during one search.
        self.find_missing_file()?;
        self.find_missing_file()
    }

    fn find_missing_file(&self) -> Option<PathBuf> {
        let datadir = &self.shared.datadir;
        let log = datadir.join("log");
        let fixed = [
            datadir.join(identity::FILE),
            log.join("CURRENT"),
            self.state.path().join("CURRENT"),
        ];
        let mut files = fixed.into_iter().chain(self.state.table_files());
        let missing = files.find(|file| matches!(file.try_exists(), Ok(false)));
        missing.or_else(|| lacks_write_ahead_log(&log).then(|| log.join("*.log")))
    }
}

fn lacks_write_ahead_log(database: &Path) -> bool {
    fs::read_dir(database).is_ok_and(|entries| {
        let mut files = entries.flatten().map(|entry| entry.path());
        !files.any(|file| file.extension().is_some_and(|extension| extension == "log"))
    })
}
