//! Blobs, uploads, manifests, tags and repositories.

pub mod activity;
pub(super) mod blob;
pub mod changes;
pub(super) mod deletion;
pub mod description;
pub mod digests;
pub(super) mod hold;
pub mod import;
pub(crate) mod manifest;
pub(super) mod repository;
pub mod sightings;
pub(super) mod upload;
