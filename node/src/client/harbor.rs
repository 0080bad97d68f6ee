//! Leaving Harbor: reads its API, translates its settings to resources, and copies its images.
//! Harbor is only read.

pub(crate) mod api;
pub(crate) mod claims;
pub(crate) mod comparison;
pub(crate) mod findings;
pub(crate) mod hashes;
pub(crate) mod here;
pub(crate) mod images;
pub(crate) mod inventory;
pub(crate) mod limits;
pub(crate) mod plan;
pub(crate) mod settings;
pub(crate) mod source;
mod target;
