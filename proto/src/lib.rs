//! The registry's validated domain types and its protobuf definitions.
//!
//! Every value of these types is valid: text is parsed once at the boundary, and inner functions
//! never check it again. Names follow the OCI specification.
//!
//! Architecture invariant: this crate performs no I/O, reads no clock, and does not depend on HTTP,
//! Raft or an object store.

#![warn(missing_debug_implementations, missing_docs)]

pub mod digest;
pub mod digest_tag;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzing;
pub mod glob;
pub mod limits;
pub mod media_type;
pub mod name;
pub mod platform;
pub mod reference;
pub mod selector;
pub mod wildcard;

pub mod descriptor;
pub mod manifest;

pub mod error_code;
pub mod upload;

pub mod rpc;

pub use descriptor::Descriptor;
pub use digest::{Algorithm, Digest, Hasher};
pub use error_code::ErrorCode;
pub use glob::RepositoryGlob;
pub use manifest::Manifest;
pub use media_type::MediaType;
pub use name::RepositoryName;
pub use reference::{Reference, Tag};
pub use upload::{ContentRange, UploadId};
