//! The findings and totals that a verification reports.

use roadstead_proto::rpc::admin::VerifyReport;

/// The running totals of a verification.
pub type Report = VerifyReport;

/// The kind of problem found with an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "each name says it")]
pub enum Kind {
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
pub struct Finding {
    /// The kind of problem.
    pub kind: Kind,
    /// The digest of the blob, or empty for an orphan.
    pub digest: String,
    /// The key of the object.
    pub object_key: String,
    /// A human-readable description.
    pub detail: String,
    /// The first few repositories that contain the blob.
    pub repositories: Vec<String>,
}

/// An update that is streamed to the caller of a verification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The current phase and the totals so far.
    Progress(&'static str, Report),
    /// A problem was found.
    Finding(Finding),
    /// The verification has finished with these totals.
    Report(Report),
}

impl Kind {
    /// Returns whether this is damage that a push of the digest repairs.
    pub(crate) fn is_damage(self) -> bool {
        matches!(
            self,
            Self::Missing | Self::WrongSize | Self::WrongHash | Self::Unreadable
        )
    }

    /// Adds a problem of this kind to the totals.
    pub(crate) fn count(self, report: &mut Report) {
        *match self {
            Self::Missing => &mut report.missing,
            Self::WrongSize => &mut report.wrong_size,
            Self::WrongHash => &mut report.wrong_hash,
            Self::Unreadable | Self::Throttled => &mut report.unreadable,
            Self::Marked => &mut report.marked_before,
            Self::Orphan => &mut report.orphans,
        } += 1;
    }
}
