//! The signature status that the UI and the API show.

use serde::Serialize;

/// The signature status of a manifest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// The signatures could not be read.
    Unknown,
    Unsigned,
    /// It has a signature, but no rule matches the repository.
    Signed,
    /// It satisfies every matching rule.
    Verified,
    /// It has a signature, but violates a rule for this reason.
    Rejected(#[serde(skip)] String),
}
