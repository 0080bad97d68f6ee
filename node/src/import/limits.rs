//! Limits of an import.

use std::time::Duration;

/// Repositories that are scanned concurrently.
pub(super) const REPOSITORIES_CONCURRENT: usize = 4;

/// Entries of one repository, or directories of the tree, that are read concurrently.
pub(super) const READS_CONCURRENT: usize = 16;

/// Directories in the tree of repository names, which is held in memory.
pub(super) const DIRECTORIES_MAX: usize = 2_000_000;

/// Entries in one command. Client writes wait while it is applied.
pub(super) const BATCH_ENTRIES_MAX: usize = 128;

/// Encoded size at which a command is proposed.
pub(super) const BATCH_BYTES: usize = 256 << 10;

/// Encoded size of the manifests and blob records of one entry. With a batch, it fits in a command.
pub(super) const ENTRY_BYTES_MAX: usize = 11 << 20;

/// Levels of nested indexes in one entry.
pub(super) const NESTING_MAX: usize = 8;

/// Size of a link file.
pub(super) const LINK_BYTES_MAX: u64 = 1024;

/// How often a background import logs its progress.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// How often the idle worker checks for a new term.
pub(super) const IDLE_INTERVAL: Duration = Duration::from_secs(1);
