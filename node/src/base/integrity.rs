//! Guards that protect stored data: the store marker, the divergence check and free disk space.

pub(crate) mod disk_space;
pub(crate) mod divergence;
pub(crate) mod limits;
pub(crate) mod marker;
pub(crate) mod ownership;
