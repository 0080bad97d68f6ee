//! Crash points: named locations at which a test can kill the process.
//!
//! Without the `crash-points` feature, which only test builds enable, every function here is a
//! no-op. With it, the environment variable `ROADSTEAD_CRASH=<point>` kills the process with
//! SIGKILL when it reaches the point, and `ROADSTEAD_CRASH=<point>:<n>` does so the n-th time.
//! `ROADSTEAD_CRASH_AFTER_MS` first pauses the thread that reached the point for that long while
//! all other threads continue. This checks that they do not rely on work that the paused thread has
//! not done.
//!
//! `ROADSTEAD_MISTAKE=<name>` makes the process skip a step that one of its guarantees depends on,
//! so that a test can verify that its checker detects the violation.
//!
//! `ROADSTEAD_CLOCK=<file>` sets the node's clocks ahead by the milliseconds that the file contains, so
//! that a test need not wait for something to grow old.
//!
//! Crash points do not inject errors; use `roadstead_storage::Faulty` for that. At a point, the
//! process either continues unaffected or dies.

#![warn(missing_debug_implementations, missing_docs)]

/// Declares the points and their names, so that none can be misspelled and a test can iterate over
/// all.
macro_rules! points {
    ($($(#[$meta:meta])* $point:ident = $name:literal,)*) => {
        /// A location in the program, named after the step that has just happened or is about to.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Point {
            $($(#[$meta])* $point,)*
        }

        impl Point {
            /// All crash points.
            pub const ALL: &[Self] = &[$(Self::$point,)*];

            /// Returns the name that `ROADSTEAD_CRASH` accepts.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$point => $name,)*
                }
            }
        }
    };
}

points! {
    /// An object's file is about to be created.
    ObjectCreate = "object-create",
    /// An object's file is created, but its directory entry is not durable yet.
    ObjectCreated = "object-created",
    /// Bytes of an object are about to be written.
    ObjectWrite = "object-write",
    /// Bytes of an object are written but not synced.
    ObjectWritten = "object-written",
    /// The bytes of a checkpoint are synced, but the directory entry of a new file is not.
    ObjectSynced = "object-synced",
    /// A checkpoint is durable.
    ObjectCheckpointed = "object-checkpointed",
    /// A finished object is synced, but still has the name of an unfinished write.
    ObjectRename = "object-rename",
    /// A finished object is renamed, but the rename is not durable yet.
    ObjectRenamed = "object-renamed",
    /// A finished object is durable under its final name.
    ObjectFinished = "object-finished",
    /// The bytes of an upload are copied to a fresh key but not synced.
    ObjectCopied = "object-copied",
    /// The copy of an upload under a fresh key is durable.
    ObjectTakenOver = "object-taken-over",
    /// An object is about to be deleted.
    ObjectDelete = "object-delete",
    /// An object is deleted, but the deletion is not durable yet.
    ObjectDeleted = "object-deleted",
    /// The store's marker, or an object written by `put`, is synced under a temporary name.
    MarkerRename = "marker-rename",
    /// The marker or the object written by `put` is renamed, but the rename is not durable yet.
    MarkerRenamed = "marker-renamed",
    /// A command is about to be proposed.
    Propose = "propose",
    /// A command is applied, but the result has not been returned to the proposer.
    Proposed = "proposed",
    /// A vote is about to be written.
    VoteSave = "vote-save",
    /// Entries are about to be appended to the log.
    LogAppend = "log-append",
    /// Log entries are written but not synced.
    LogAppended = "log-appended",
    /// The log is about to be synced.
    LogFlush = "log-flush",
    /// The log is synced, but no waiter has been notified.
    LogFlushed = "log-flushed",
    /// Entries are about to be applied.
    Apply = "apply",
    /// The state changes of log entries are computed but not written.
    ApplyWrite = "apply-write",
    /// The state changes are written, but no response has been sent.
    Applied = "applied",
    /// A snapshot is about to be taken.
    SnapshotTake = "snapshot-take",
    /// A snapshot's database is on disk under a temporary name, without its log position.
    SnapshotFilled = "snapshot-filled",
    /// A snapshot is complete under a temporary name.
    SnapshotRename = "snapshot-rename",
    /// A snapshot is renamed, but the rename is not durable yet.
    SnapshotRenamed = "snapshot-renamed",
    /// A snapshot is durable, and older snapshots still exist.
    SnapshotKept = "snapshot-kept",
    /// An older snapshot is renamed for deletion, and its files still exist.
    SnapshotRetired = "snapshot-retired",
    /// Older snapshots are deleted, but the new one has not been returned to the caller.
    SnapshotTaken = "snapshot-taken",
    /// Entries are about to be purged from the log.
    LogPurge = "log-purge",
    /// Entries are purged from the log.
    LogPurged = "log-purged",
    /// A small file in the metadata directory is synced under a temporary name.
    FileRename = "file-rename",
    /// A small file in the metadata directory is renamed, but the rename is not durable yet.
    FileRenamed = "file-renamed",
    /// The archive has a base, and its head is about to be written.
    ArchiveConfirm = "archive-confirm",
    /// An archive segment is stored, and not yet acknowledged.
    ArchiveAppended = "archive-appended",
    /// The new store of a move has its label, but no marker.
    MoveLabeled = "move-labeled",
    /// Both stores of a move have their labels, and the move is about to be proposed.
    MoveStart = "move-start",
    /// An object is in the destination of a move, but is not recorded there.
    MoveCopied = "move-copied",
    /// A move has switched stores in the metadata, and the destination's label does not show it.
    MoveSwitch = "move-switch",
    /// The destination's label shows the switch, and the other store still has its marker.
    MoveSwitched = "move-switched",
    /// The store that a move has left is retired, and the end of the move is about to be proposed.
    MoveRetired = "move-retired",
    /// A mutating request has succeeded, and its response is about to be sent.
    Answer = "answer",
}

/// Kills the process if a test has selected this point.
#[cfg(not(feature = "crash-points"))]
#[inline]
pub fn point(_: Point) {}

/// Returns the value of a limit, which a test can override with the environment variable of that
/// name.
#[cfg(not(feature = "crash-points"))]
#[inline]
pub fn bound(_: &str, value: u64) -> u64 {
    value
}

/// Returns whether a test has injected the named bug, to verify that a checker detects it.
#[cfg(not(feature = "crash-points"))]
#[inline]
pub fn mistake(_: &str) -> bool {
    false
}

/// Returns how far a test has advanced the clocks.
#[cfg(not(feature = "crash-points"))]
#[inline]
pub fn time_skipped() -> std::time::Duration {
    std::time::Duration::ZERO
}

#[cfg(feature = "crash-points")]
pub use armed::{bound, mistake, point, time_skipped};

#[cfg(feature = "crash-points")]
mod armed {
    use std::ffi::OsString;
    use std::sync::LazyLock;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;
    use std::{env, fs, thread};

    use rustix::process::{Signal, getpid, kill_process};

    use super::Point;

    /// The selected point, and the number of times to pass it before crashing.
    static TARGET: LazyLock<Option<(Point, AtomicU64)>> = LazyLock::new(|| {
        let text = env::var("ROADSTEAD_CRASH")
            .ok()
            .filter(|text| !text.is_empty())?;
        let target = parse(&text);
        assert!(target.is_some(), "ROADSTEAD_CRASH={text}: no such point");
        target.map(|(point, skips)| (point, AtomicU64::new(skips)))
    });

    pub(super) fn parse(text: &str) -> Option<(Point, u64)> {
        let (name, skips) = match text.split_once(':') {
            Some((name, number)) => (name, number.parse::<u64>().ok()?.checked_sub(1)?),
            None => (text, 0),
        };
        let point = Point::ALL.iter().find(|point| point.name() == name)?;
        Some((*point, skips))
    }

    /// Kills the process if a test has selected this point.
    pub fn point(point: Point) {
        if let Some((target, left)) = &*TARGET
            && *target == point
            && left.fetch_sub(1, Ordering::AcqRel) == 0
        {
            thread::sleep(Duration::from_millis(bound("ROADSTEAD_CRASH_AFTER_MS", 0)));
            // Like an external kill, SIGKILL prevents any unwinding, flushing or logging.
            let _ = kill_process(getpid(), Signal::KILL);
            loop {
                thread::park();
            }
        }
    }

    /// Returns the value of a limit, which a test can override with the environment variable of
    /// that name.
    pub fn bound(name: &str, value: u64) -> u64 {
        let given = env::var(name).ok().and_then(|text| text.parse().ok());
        given.unwrap_or(value)
    }

    /// Returns whether a test has injected the named bug with the environment variable
    /// `ROADSTEAD_MISTAKE`.
    pub fn mistake(name: &str) -> bool {
        static SEEDED: LazyLock<Option<String>> =
            LazyLock::new(|| env::var("ROADSTEAD_MISTAKE").ok());
        SEEDED.as_deref() == Some(name)
    }

    /// Returns how far a test has advanced the clocks, through the file that `ROADSTEAD_CLOCK` names.
    pub fn time_skipped() -> Duration {
        static FILE: LazyLock<Option<OsString>> = LazyLock::new(|| env::var_os("ROADSTEAD_CLOCK"));
        let text = FILE.as_ref().and_then(|file| fs::read_to_string(file).ok());
        Duration::from_millis(text.and_then(|text| text.parse().ok()).unwrap_or(0))
    }
}

#[cfg(all(test, feature = "crash-points"))]
mod tests {
    use super::*;

    #[test]
    fn parses_crash_targets() {
        for (text, expected) in [
            ("answer", Some((Point::Answer, 0))),
            ("log-flush:3", Some((Point::LogFlush, 2))),
            ("log-flush:0", None),
            ("log-flush:x", None),
            ("nowhere", None),
        ] {
            assert_eq!(armed::parse(text), expected, "{text}");
        }
    }

    #[test]
    fn point_names_are_unique() {
        let mut names: Vec<_> = Point::ALL.iter().map(|point| point.name()).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), Point::ALL.len());
    }
}
