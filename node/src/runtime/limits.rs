//! Limits of the process, derived from its file descriptor limit.

/// Connections that are open at once on a node; further ones wait in the kernel.
pub const CONNECTIONS_MAX: usize = 16_384;

/// Blobs that a node reads at once to send them in chunks: those out of a bucket, and all over
/// HTTP/2. Each holds two chunks of the store's. Further ones wait, then get 429.
pub const BLOBS_IN_CHUNKS_MAX: usize = 1_024;

/// Upload sessions that are open on a node at once. Idle ones make room for others; where there are
/// none, those wait, and get 429.
pub const UPLOADS_OPEN_MAX: usize = 2_048;

/// Files that the databases hold open, and a few for the rest of the process.
pub const FILES_RESERVED: u64 = 640;

/// File descriptors without which the node does not start: databases, connections and uploads.
pub const FILE_DESCRIPTORS_MIN: u64 = 1_024;

/// What a node takes on at once, so that it never runs out of files: each connection may hold a
/// socket and a blob, each upload a file, and so may each blob that is read in chunks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capacity {
    /// Connections, over all workers.
    pub connections: usize,
    /// Upload sessions.
    pub uploads: usize,
    /// Blobs that are sent in chunks.
    pub in_chunks: usize,
}

impl Capacity {
    /// What `files` open files allow; `None` is no limit.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_taken_on_fits_the_files() {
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
