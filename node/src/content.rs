//! The registry itself: blobs, manifests, tags and uploads, with their cache and their history.
//!
//! Higher layers add content only through `registry`.

pub(crate) mod audit;
pub(crate) mod blob_cache;
pub(crate) mod cache_warming;
pub(crate) mod gate_rules;
pub(crate) mod image_deletion;
pub(crate) mod in_use;
pub(crate) mod registry;
