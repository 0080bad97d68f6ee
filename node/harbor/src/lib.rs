//! Leaving Harbor: reads its API, translates its settings to resources, and copies its images.
//! Harbor is only read.

pub mod api;
pub mod claims;
pub(crate) mod comparison;
pub(crate) mod findings;
pub mod hashes;
pub mod here;
pub mod images;
pub(crate) mod inventory;
pub mod limits;
pub mod plan;
pub mod settings;
pub(crate) mod source;
mod target;
