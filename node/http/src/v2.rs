//! Handlers of the OCI distribution API.

pub(crate) mod base;
pub mod blobs;
pub mod cache;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzing;
pub mod importing;
pub(crate) mod lists;
pub(crate) mod location;
pub(crate) mod manifests;
pub(crate) mod negotiation;
pub(crate) mod ollama;
pub(crate) mod questions;
mod ranges;
pub(crate) mod sites;
pub(crate) mod sync;
pub(crate) mod uploads;
