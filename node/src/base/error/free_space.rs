//! The disk state that an out-of-space error reports.

use std::fmt;
use std::path::PathBuf;

/// The free space on a file system, and the amount that must stay free.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FreeSpace {
    pub(crate) directory: PathBuf,
    pub(crate) has_blobs: bool,
    pub(crate) free: u64,
    pub(crate) reserve: u64,
}

impl fmt::Display for FreeSpace {
    // Clients see this message, so it omits the directory.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "low disk space: {} MiB free, {} MiB reserved",
            self.free >> 20,
            self.reserve >> 20
        )
    }
}
