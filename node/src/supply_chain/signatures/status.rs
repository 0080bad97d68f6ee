//! The signature status that the UI and the API show.

/// The signature status of a manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Status {
    Unsigned,
    /// It has a signature, but no rule matches the repository.
    Signed,
    /// It satisfies every matching rule.
    Verified,
    /// It has a signature, but violates a rule for this reason.
    Rejected(String),
}

impl Status {
    pub(crate) fn as_str(&self) -> &'static str {
        match self {
            Self::Unsigned => "unsigned",
            Self::Signed => "signed",
            Self::Verified => "verified",
            Self::Rejected(_) => "rejected",
        }
    }
}
