//! The disk state that an out-of-space error reports.

use std::fmt;
use std::path::PathBuf;

use super::FREE_SPACE_HINT;

/// The free space on a file system, and the amount that must stay free.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FreeSpace {
    pub(crate) directory: PathBuf,
    pub has_blobs: bool,
    pub free: u64,
    pub(crate) reserve: u64,
    pub total: u64,
}

impl FreeSpace {
    /// Returns what would free space on this disk.
    pub fn advice(&self) -> &'static str {
        if self.has_blobs {
            FREE_SPACE_HINT
        } else {
            "enlarge it or remove other files from it; it stores no blobs"
        }
    }
}

impl fmt::Display for FreeSpace {
    // Clients see this message, so it omits the directory.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let disk = if self.has_blobs {
            "the blob disk (`rootdirectory`)"
        } else {
            "the metadata disk (`cluster.datadir`)"
        };
        write!(
            formatter,
            "low disk space: {} MiB free, {} MiB reserved on {disk}",
            self.free >> 20,
            self.reserve >> 20
        )
    }
}
