//! Guards that protect stored data: the store marker, the divergence check and free disk space.

pub mod disk_space;
pub mod divergence;
pub(crate) mod limits;
pub mod marker;
pub(crate) mod ownership;
