//! Handlers of the OCI distribution API.

pub(super) mod base;
pub(super) mod blobs;
pub(super) mod cache;
#[cfg(any(test, fuzzing))]
pub(super) mod fuzzing;
pub(super) mod lists;
pub(super) mod location;
pub(super) mod manifests;
pub(super) mod negotiation;
pub(super) mod ollama;
pub(super) mod questions;
mod ranges;
pub(super) mod sites;
pub(super) mod sync;
pub(super) mod uploads;
