//! The rules that make Distribution's files and variables work unchanged.

pub(crate) mod environment;
pub(crate) mod leniency;
pub(crate) mod unknown;
