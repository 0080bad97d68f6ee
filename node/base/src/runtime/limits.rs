//! Limits of the process, derived from its file descriptor limit.

/// Maximum number of open connections per node. Further connections wait in the kernel's backlog.
pub const CONNECTIONS_MAX: usize = 16_384;

/// Maximum number of blobs that a node streams in chunks concurrently: those from a bucket, and all
/// over HTTP/2. Each holds two of the store's chunks in memory. Further requests wait, then get
/// 429.
pub(crate) const BLOBS_IN_CHUNKS_MAX: usize = 1_024;

/// Maximum number of open upload sessions per node. Idle sessions are evicted when the limit is
/// reached. If none is idle, new uploads wait, then get 429.
pub(crate) const UPLOADS_OPEN_MAX: usize = 2_048;

/// File descriptors reserved for the databases, plus a few for the rest of the process.
pub(crate) const FILES_RESERVED: u64 = 640;

/// Minimum file descriptor limit at which the node starts. It covers the databases, connections and
/// uploads.
pub const FILE_DESCRIPTORS_MIN: u64 = 1_024;

/// Concurrency limits that keep a node from running out of file descriptors. Each connection can
/// hold a socket and a blob file. Each upload, and each blob streamed in chunks, can hold one file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capacity {
    /// The maximum number of connections, across all workers.
    pub connections: usize,
    /// The maximum number of upload sessions.
    pub uploads: usize,
    /// The maximum number of blobs streamed in chunks.
    pub in_chunks: usize,
}

impl Capacity {
    /// Returns the capacity for a limit of `files` open files. `None` means unlimited.
    pub fn of(files: Option<u64>) -> Self {
        let spare = files.map_or(u64::MAX, |files| files.saturating_sub(FILES_RESERVED));
        let part = |share: u64, max: usize| {
            usize::try_from(spare / share)
                .unwrap_or(usize::MAX)
                .clamp(16, max)
        };
        Self {
            connections: part(3, CONNECTIONS_MAX),
            uploads: part(6, UPLOADS_OPEN_MAX),
            in_chunks: part(6, BLOBS_IN_CHUNKS_MAX),
        }
    }
}

/// Number of log entries after which a snapshot is taken, unless one is being sent. A restart
/// replays about this many entries.
pub const SNAPSHOT_AFTER_ENTRIES: u64 = 10_000;

/// Log entries kept after a snapshot, for followers and the archive to catch up from.
pub const LOG_ENTRIES_KEPT: u64 = 10_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capacity_fits_the_file_descriptor_limit() {
        for files in [FILE_DESCRIPTORS_MIN, 4_096, 1 << 20] {
            let capacity = Capacity::of(Some(files));
            let files_of = capacity.uploads + capacity.in_chunks;
            let used = FILES_RESERVED + (2 * capacity.connections + files_of) as u64;
            assert!(used <= files, "{used} of {files}");
        }
        let most = Capacity {
            connections: CONNECTIONS_MAX,
            uploads: UPLOADS_OPEN_MAX,
            in_chunks: BLOBS_IN_CHUNKS_MAX,
        };
        for files in [None, Some(1 << 20)] {
            assert_eq!(Capacity::of(files), most);
        }
    }
}
