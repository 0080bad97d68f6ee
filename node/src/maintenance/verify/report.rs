//! The findings and totals that a verification reports.

/// The running totals of a verification.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Report {
    /// Blobs that were checked.
    pub(crate) blobs: u64,
    /// The total size of the checked blobs: the bytes read, or the recorded sizes.
    pub(crate) bytes: u64,
    /// Objects and unfinished writes that the store listed.
    pub(crate) objects: u64,
    /// Blobs without an object.
    pub(crate) missing: u64,
    /// Blobs whose object has the wrong size.
    pub(crate) wrong_size: u64,
    /// Blobs whose object has the wrong digest, or data that the disk has lost.
    pub(crate) wrong_hash: u64,
    /// Blobs and directories that the store failed to read.
    pub(crate) unreadable: u64,
    /// Blobs that were already marked damaged and remain so, although their object has the right
    /// size. Only hashing clears the mark.
    pub(crate) marked_before: u64,
    /// Objects that the metadata does not refer to.
    pub(crate) orphans: u64,
    /// Blobs that this verification marked damaged.
    pub(crate) marked_now: u64,
}

/// The kind of problem found with an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "each name says it")]
pub(crate) enum Kind {
    Missing,
    WrongSize,
    WrongHash,
    Unreadable,
    /// The blob could not be checked. It is reported as unreadable, but never marked.
    Throttled,
    /// The blob was already marked damaged, but no problem was found now.
    Marked,
    Orphan,
}

/// A problem found by a verification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Finding {
    /// The kind of problem.
    pub(crate) kind: Kind,
    /// The digest of the blob, or empty for an orphan.
    pub(crate) digest: String,
    /// The key of the object.
    pub(crate) object_key: String,
    /// A human-readable description.
    pub(crate) detail: String,
    /// The first few repositories that contain the blob.
    pub(crate) repositories: Vec<String>,
}

/// An update that is streamed to the caller of a verification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event {
    /// The current phase and the totals so far.
    Progress(&'static str, Report),
    /// A problem was found.
    Finding(Finding),
    /// The verification has finished with these totals.
    Report(Report),
}

impl Kind {
    /// Returns whether this is damage that a push of the digest repairs.
    pub(super) fn is_damage(self) -> bool {
        matches!(
            self,
            Self::Missing | Self::WrongSize | Self::WrongHash | Self::Unreadable
        )
    }
}

impl Report {
    pub(super) fn count(&mut self, kind: Kind) {
        *match kind {
            Kind::Missing => &mut self.missing,
            Kind::WrongSize => &mut self.wrong_size,
            Kind::WrongHash => &mut self.wrong_hash,
            Kind::Unreadable | Kind::Throttled => &mut self.unreadable,
            Kind::Marked => &mut self.marked_before,
            Kind::Orphan => &mut self.orphans,
        } += 1;
    }
}
