//! The metadata archive: a copy of the metadata in the object store, kept current by the leader.
//!
//! A *timeline* is an unbroken stretch of the Raft log. It consists of *bases* (backups), *segments*
//! (applied entries) and a *head* (how far it reaches, and whether its writer is running). A leader
//! continues the newest timeline if its own log does, and starts another otherwise.
//! `docs/design/restore.md` explains why this needs no conditional writes.

mod archiver;
pub(crate) mod backup_file;
mod base;
mod base_times;
mod catalog;
mod comparison;
mod error;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod layout;
pub(crate) mod limits;
mod maintenance;
pub(crate) mod metrics;
mod points;
mod read_only;
mod readback;
mod recovery;
mod retained;
mod segment;
mod wall_clock;
mod writer;

pub(crate) use archiver::Archiver;
pub(crate) use catalog::{Catalog, list};
pub(crate) use comparison::compare;
pub(crate) use error::{Error, timestamp};
pub(crate) use layout::{Head, Timeline, is_head};
pub(crate) use points::{Position, Span, restorable_times};
pub(crate) use read_only::UnarchivedChanges;
pub(crate) use readback::inspect;
pub(crate) use recovery::{Rebuilt, Recovery};
pub(crate) use retained::Retained;
pub(crate) use writer::{Context, Writer};
