//! The policy document and the pull gate.

pub(crate) mod gate;
pub(crate) mod policies;
pub(crate) mod scanning;
pub(crate) mod signatures;
