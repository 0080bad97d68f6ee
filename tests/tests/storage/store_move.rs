//! Moving a running registry between two directories. The `moves` suite uses object stores.

mod cluster;
mod content;
mod phases;
mod recovery;
mod refusals;
pub(crate) mod scenario;
