//! Finds and verifies cosign and notation signatures, for the pull gate.
//!
//! `discovery` finds signatures in the metadata, `verifier` checks them, and `attachment`
//! recognizes the manifests that need no signature of their own.

mod attachment;
mod certificates;
mod cosign;
mod discovery;
mod document;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzing;
mod keyless;
mod limits;
mod notation;
mod recent;
mod rejection;
mod status;
mod upstream;
mod verifier;

pub(crate) use self::attachment::{Inspector, is_attached};
pub(crate) use self::discovery::Candidates;
pub use self::discovery::{Format, format_of, signature_tag};
pub use self::document::{TAR_HEADER_BYTES, is_archive};
pub use self::limits::{ENVELOPE_BYTES_MAX, OFFERED_MAX};
pub(crate) use self::recent::RecentPushes;
pub(crate) use self::rejection::Rejection;
pub use self::status::Status;
pub(crate) use self::upstream::Fetcher;
pub(crate) use self::verifier::{Target, ValidSignature, Verifier};
