//! Guards that protect stored data: the store marker, the divergence check and free disk space.

pub mod bootstrap;
pub mod disk_space;
pub mod divergence;
pub mod limits;
pub mod marker;
pub mod ownership;
pub mod store;
