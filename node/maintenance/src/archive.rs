//! The metadata archive: a copy of the metadata in the object store, kept current by the leader.
//!
//! A *timeline* is an unbroken stretch of the Raft log. It consists of *bases* (backups), *segments*
//! (applied entries) and a *head* (how far it reaches, and whether its writer is running). A leader
//! continues the newest timeline if its own log does, and starts another otherwise.
//! `docs/design/restore.md` explains why this needs no conditional writes.

mod archiver;
pub mod backup_file;
mod base;
mod base_times;
mod catalog;
mod comparison;
mod error;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzing;
mod layout;
pub mod limits;
mod maintenance;
pub mod metrics;
mod points;
mod read_only;
mod readback;
mod recovery;
mod retained;
mod segment;
mod wall_clock;
mod writer;

pub use archiver::Archiver;
pub use catalog::Catalog;
pub(crate) use catalog::list;
pub use comparison::compare;
pub use error::{Error, timestamp};
pub(crate) use layout::is_head;
pub use layout::{Head, Timeline};
pub use points::{Position, Span, restorable_times};
pub use read_only::UnarchivedChanges;
pub(crate) use readback::inspect;
pub use recovery::{Rebuilt, Recovery};
pub(crate) use retained::Retained;
pub use writer::{Context, Writer};
