//! Store errors, classified by meaning, and the only mapping from operating system errors to them.
//!
//! The caller decides how an error is reported to a client, because the meaning of `NotFound`
//! depends on what the caller was looking for.

use std::io;
use std::ops::Range;
use std::path::Path;

use crate::limits::KEY_CHARACTERS_SHOWN_MAX;

/// The result type of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The underlying cause of an [`Error`]: an operating system or client library error.
pub type Cause = Box<dyn std::error::Error + Send + Sync>;

/// A store error.
///
/// `subject` describes the operation and its target, so that an operator can act on a single log
/// line.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The object does not exist. This is definitive: an outage is never reported as `NotFound`.
    #[error("{subject}: object not found")]
    NotFound {
        /// The missing object, or the operation that needed it.
        subject: String,
        /// The store's own error, if any.
        source: Option<Cause>,
    },
    /// The key was used before.
    #[error("{subject}: already exists")]
    AlreadyExists {
        /// The object that was being created.
        subject: String,
        /// The store's own error, if any.
        source: Option<Cause>,
    },
    /// A writer in this process still has the key open.
    #[error("{key}: another writer has this key open")]
    Busy {
        /// The key that is in use.
        key: String,
    },
    /// A possibly transient failure. The caller should retry later.
    #[error("{subject}: the store is unavailable")]
    Unavailable {
        /// The operation that failed.
        subject: String,
        /// The cause of the failure.
        source: Cause,
    },
    /// The store asks for fewer requests. This says nothing about the object, however long it lasts.
    #[error("{subject}: the store is unavailable or overloaded")]
    Throttled {
        /// The operation that failed.
        subject: String,
        /// The store's own error.
        source: Cause,
    },
    /// The store keeps failing to read this object while it serves others. The object is damaged
    /// until it can be read again, and must never be taken for absent.
    #[error("{subject}: the store serves other objects, but cannot read this one")]
    Unreadable {
        /// The operation that failed.
        subject: String,
        /// The store's own error.
        source: Cause,
    },
    /// Other uploads use the whole memory budget. The writer remains usable.
    #[error(
        "{subject}: upload buffers are full; retry. Unless the store is slow, raise the driver's buffermemory"
    )]
    NoMemory {
        /// The operation that failed.
        subject: String,
    },
    /// The store is full, or a quota is exhausted.
    #[error("{subject}: storage is full")]
    NoSpace {
        /// The operation that failed.
        subject: String,
        /// The store's own error.
        source: Cause,
    },
    /// The store denied access, because of missing permissions or a read-only mount.
    #[error("{subject}: permission denied")]
    PermissionDenied {
        /// The operation that failed.
        subject: String,
        /// The store's own error.
        source: Cause,
    },
    /// The string is not a valid object key, or this driver cannot store it.
    #[error("invalid object key {key:?}: {reason}")]
    InvalidKey {
        /// The rejected key, truncated if it is long.
        key: String,
        /// The rule that the key violates.
        reason: String,
        /// The store's own error, if the store rejected the key.
        source: Option<Cause>,
    },
    /// The checkpoint cannot be decoded, belongs to another driver, or covers bytes that are not
    /// stored.
    #[error("invalid upload checkpoint: {reason}")]
    InvalidCheckpoint {
        /// The reason that the checkpoint was rejected.
        reason: String,
    },
    /// The range is not within the object.
    #[error(
        "range {}..{} is outside the object ({size} bytes)",
        requested.start,
        requested.end
    )]
    RangeUnsatisfiable {
        /// The requested range.
        requested: Range<u64>,
        /// The size of the whole object.
        size: u64,
    },
    /// The stored data is damaged.
    #[error("{subject}: data is damaged: {reason}")]
    Corrupt {
        /// The damaged object, or the operation that found the damage.
        subject: String,
        /// A description of the damage.
        reason: String,
    },
    /// The store marker has a format that this release does not know. It must not be repaired.
    #[error(
        "{key}: unsupported marker version {version}; a newer release wrote it, or it is damaged",
        key = crate::path::MARKER_KEY
    )]
    NewerMarker {
        /// The version of the format.
        version: u64,
    },
    /// The writer failed earlier and rejects all further calls.
    #[error("{subject}: the writer stopped after an earlier error")]
    Stopped {
        /// The object that was being written.
        subject: String,
    },
    /// The upload is already stored as a complete object. Further bytes must go to a fresh key.
    #[error("{key}: cannot append to a sealed object")]
    Sealed {
        /// The key of the sealed object.
        key: String,
    },
    /// The configured location or settings cannot be used as a store.
    #[error("{subject}: {reason}")]
    Unsuitable {
        /// The location or setting.
        subject: String,
        /// A description of the problem.
        reason: String,
        /// The store's own error, if any.
        source: Option<Cause>,
    },
}

impl Error {
    /// Returns a lowercase name for the kind of error, for metric labels and log fields.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::NotFound { .. } => "not_found",
            Self::AlreadyExists { .. } => "already_exists",
            Self::Busy { .. } => "busy",
            Self::Unavailable { .. } | Self::Throttled { .. } | Self::Unreadable { .. } => {
                "unavailable"
            }
            Self::NoMemory { .. } => "no_memory",
            Self::NoSpace { .. } => "no_space",
            Self::PermissionDenied { .. } => "permission_denied",
            Self::InvalidKey { .. } => "invalid_key",
            Self::InvalidCheckpoint { .. } => "invalid_checkpoint",
            Self::RangeUnsatisfiable { .. } => "range_unsatisfiable",
            Self::Corrupt { .. } => "corrupt",
            Self::Stopped { .. } => "stopped",
            Self::Sealed { .. } => "sealed",
            Self::Unsuitable { .. } | Self::NewerMarker { .. } => "unsuitable",
        }
    }

    /// Returns whether the same call may succeed later without intervention.
    pub fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Unavailable { .. }
                | Self::Throttled { .. }
                | Self::Unreadable { .. }
                | Self::NoMemory { .. }
                | Self::Busy { .. }
        )
    }

    /// Returns whether a read failed because its object is missing, corrupt or unreadable.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::NotFound { .. } | Self::Corrupt { .. } | Self::Unreadable { .. }
        )
    }

    /// Returns whether the store did not respond, even if a startup probe has wrapped that error in
    /// advice.
    pub fn is_outage(&self) -> bool {
        match self {
            Self::Unsuitable {
                source: Some(source),
                ..
            } => source.downcast_ref().is_some_and(Self::is_outage),
            other => other.is_transient(),
        }
    }

    /// Converts an operating system error. All such conversions go through this function.
    ///
    /// Errors without a definite meaning become [`Error::Unavailable`]: a needless retry does less
    /// harm than mistaking an outage for a missing object.
    pub(crate) fn from_io(action: &str, path: &Path, error: io::Error) -> Self {
        let subject = format!("{action} {}", path.display());
        match error.kind() {
            io::ErrorKind::NotFound => Self::NotFound {
                subject,
                source: Some(error.into()),
            },
            io::ErrorKind::AlreadyExists => Self::AlreadyExists {
                subject,
                source: Some(error.into()),
            },
            io::ErrorKind::StorageFull
            | io::ErrorKind::QuotaExceeded
            | io::ErrorKind::FileTooLarge => Self::NoSpace {
                subject,
                source: error.into(),
            },
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                Self::PermissionDenied {
                    subject,
                    source: error.into(),
                }
            }
            io::ErrorKind::InvalidFilename
            | io::ErrorKind::NotADirectory
            | io::ErrorKind::IsADirectory => Self::InvalidKey {
                key: path.display().to_string(),
                reason: format!("the filesystem rejected the path ({action})"),
                source: Some(error.into()),
            },
            _ => Self::Unavailable {
                subject,
                source: error.into(),
            },
        }
    }

    pub(crate) fn unavailable(subject: impl Into<String>, source: impl Into<Cause>) -> Self {
        Self::Unavailable {
            subject: subject.into(),
            source: source.into(),
        }
    }

    /// Creates the error for an invalid setting. `reason` explains how to fix it.
    pub(crate) fn misconfigured(
        setting: impl Into<String>,
        reason: impl Into<String>,
        source: Option<Cause>,
    ) -> Self {
        Self::Unsuitable {
            subject: setting.into(),
            reason: reason.into(),
            source,
        }
    }

    pub(crate) fn not_found(subject: impl Into<String>) -> Self {
        Self::NotFound {
            subject: subject.into(),
            source: None,
        }
    }

    pub(crate) fn already_exists(subject: impl Into<String>) -> Self {
        Self::AlreadyExists {
            subject: subject.into(),
            source: None,
        }
    }

    pub(crate) fn invalid_key(key: &str, reason: impl Into<String>) -> Self {
        let key = key.chars().take(KEY_CHARACTERS_SHOWN_MAX).collect();
        Self::InvalidKey {
            key,
            reason: reason.into(),
            source: None,
        }
    }

    pub(crate) fn invalid_checkpoint(reason: impl Into<String>) -> Self {
        Self::InvalidCheckpoint {
            reason: reason.into(),
        }
    }

    pub(crate) fn corrupt(subject: impl Into<String>, reason: impl Into<String>) -> Self {
        Self::Corrupt {
            subject: subject.into(),
            reason: reason.into(),
        }
    }
}

/// Formats an error and its chain of sources as one string.
pub(crate) fn with_sources(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(source) = next {
        text.push_str(": ");
        text.push_str(&source.to_string());
        next = source.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;

    use rustix::io::Errno;

    use super::*;

    #[test]
    fn os_errors_keep_their_meaning_and_source() {
        let table = [
            (Errno::NOENT, "not_found"),
            (Errno::EXIST, "already_exists"),
            (Errno::NOSPC, "no_space"),
            (Errno::DQUOT, "no_space"),
            (Errno::FBIG, "no_space"),
            (Errno::ACCESS, "permission_denied"),
            (Errno::PERM, "permission_denied"),
            (Errno::ROFS, "permission_denied"),
            (Errno::NAMETOOLONG, "invalid_key"),
            (Errno::NOTDIR, "invalid_key"),
            (Errno::IO, "unavailable"),
            (Errno::STALE, "unavailable"),
            (Errno::MFILE, "unavailable"),
            (Errno::TIMEDOUT, "unavailable"),
        ];
        for (errno, expected) in table {
            let error = Error::from_io("open", Path::new("/data/x"), errno.into());
            assert_eq!(error.kind(), expected, "{errno:?}");
            assert!(error.to_string().contains("/data/x"), "{errno:?}: {error}");
            assert!(error.source().is_some(), "{errno:?}");
        }
    }

    #[test]
    fn io_error_is_transient_but_full_disk_is_not() {
        let unavailable = Error::from_io("write", Path::new("/x"), Errno::IO.into());
        let full = Error::from_io("write", Path::new("/x"), Errno::NOSPC.into());
        assert!(unavailable.is_transient());
        assert!(!full.is_transient());
    }

    #[test]
    fn long_keys_are_shortened_in_messages() {
        let error = Error::invalid_key(&"k".repeat(5_000), "too long");
        assert!(error.to_string().len() < 300, "{error}");
    }
}
