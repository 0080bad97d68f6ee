//! The rules that make Distribution's files and variables work unchanged.

pub(super) mod environment;
pub(super) mod leniency;
pub(super) mod unknown;
