//! Object stores, the metadata archive and restores.

mod archive;
mod filesystem;
pub(crate) mod restore;
mod s3;
pub(crate) mod store_move;
