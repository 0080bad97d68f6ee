//! The policy document, and the facts that its rules judge: usage, scans and images in use.

pub(crate) mod immutability;
pub mod in_use;
pub mod policy;
pub(crate) mod retention;
pub mod scans;
pub mod traffic;
pub mod usage;
