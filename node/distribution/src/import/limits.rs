//! Limits of an import.

use std::time::Duration;

/// Repositories that are scanned concurrently.
pub(super) const REPOSITORIES_CONCURRENT: usize = 8;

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

/// Tags of one repository, whose times are held in memory.
pub(super) const TAGS_MAX: usize = 2_000_000;

/// Longest pause between two links that one copy or one push writes.
pub(super) const BURST_GAP_MS: u64 = 30_000;

/// Longest time that a copy of the tree is assumed to take for the tags of one repository.
pub(super) const COPY_DURATION_MAX_MS: u64 = 24 * 60 * 60 * 1000;

/// How much newer than its record a link may be. A copy writes the two in either order.
pub(super) const RECORD_DELAY_MAX_MS: u64 = 60_000;

/// Size of a link file, or of the record next to it.
pub(super) const LINK_BYTES_MAX: u64 = 1024;

/// How often a background import logs its progress.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// How often the idle worker checks for a new term.
pub(super) const IDLE_INTERVAL: Duration = Duration::from_secs(1);
