//! Blob storage: the [`BlobStore`] trait, its drivers, and the contract tests that they must pass.
//!
//! This crate stores and retrieves bytes by [`ObjectKey`]. It knows nothing about repositories,
//! tags, digests or Raft.
//!
//! # Driver guarantees
//!
//! - A key is written once. An interrupted write either resumes from a [`Checkpoint`] or is copied
//!   to a fresh key, which late writes from the previous writer cannot reach.
//! - The data that a checkpoint covers is durable when `checkpoint` returns, and an object is
//!   durable and complete when `finish` returns. Durable data survives a power failure, on every
//!   node.
//! - A read is never silently truncated: a reader yields either every byte that it announced or an
//!   error.
//! - A possibly transient failure is reported as [`Error::Unavailable`], never as
//!   [`Error::NotFound`].
//!
//! Each guarantee is documented on [`BlobStore`] or [`BlobWriter`] and tested by a function in the
//! `contract` module (feature `contract`).
//!
//! # Calls during a push
//!
//! ```text
//! create(key) -> writer      the key is fresh, random and already recorded in the metadata
//!   write(bytes) ...         buffered, and sent to the store in large batches
//!   checkpoint()             now durable; the caller replicates the offset and payload
//!   checkpoint_applied()     the driver may delete data that the checkpoint superseded
//!   ... node dies ...
//! resume(key, checkpoint)    the previous writer released the upload: same key
//! take_over(old, checkpoint, new)   the previous writer may still be active: fresh key
//!   write(bytes) ...
//!   finish() -> size         durable and readable; the metadata may now link it
//! ```
//!
//! Modules in reading order: [`path`], [`store`], [`checkpoint`], [`marker`], [`error`],
//! [`memory`], [`filesystem`], the code shared by object stores (`parts`, `remote`), [`s3`], `rest`
//! with [`gcs`], [`azure`] and [`swift`], then the decorators [`middleware`], [`measured`] and
//! `faulty`, which only tests use.

#![warn(missing_debug_implementations, missing_docs)]

pub mod action;
pub mod azure;
mod backoff;
pub mod batch_delete;
pub mod checkpoint;
#[cfg(any(test, feature = "contract"))]
pub mod contract;
mod deferred;
pub mod error;
#[cfg(any(test, feature = "contract"))]
pub mod faulty;
pub mod filesystem;
mod forward;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzing;
pub mod gcs;
mod key_locks;
pub mod limits;
pub mod marker;
pub mod measured;
pub mod memory;
pub mod middleware;
mod mutex;
mod parts;
pub mod path;
pub mod proxy;
pub mod read_ahead;
mod remote;
mod rest;
pub mod s3;
mod secret;
pub mod store;
pub mod swift;
mod transport;

pub use action::Action;
pub use backoff::Backoff;
pub use checkpoint::Checkpoint;
pub use deferred::Deferred;
pub use error::{Error, Result};
#[cfg(any(test, feature = "contract"))]
pub use faulty::Faulty;
pub use filesystem::Filesystem;
pub use marker::Marker;
pub use measured::{Measured, Observer, Outcome};
pub use memory::Memory;
pub use path::ObjectKey;
pub use rest::Buffers;
pub use s3::S3;
pub use secret::Secret;
pub use store::{BlobReader, BlobStore, BlobWriter, FileRegion, ObjectInfo};
