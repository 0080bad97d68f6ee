//! Tests of each state machine command: its response and the rows that it changes.
//!
//! A test consists of the preceding commands and the command under test, in the notation of
//! `apply/notation.rs`, and a snapshot of the response and every changed row. The invariants are
//! also checked after every command. `UPDATE_EXPECT=1` rewrites the snapshots. Review them, because
//! they are the specification.

mod machine;
pub(crate) mod notation;
mod render;

mod accounts;
mod blobs;
mod claims;
mod cluster;
mod collection;
mod commits;
mod credentials;
mod deleted;
mod deletions;
mod events;
mod expiry;
mod garbage;
mod idle;
mod import;
mod leaving;
mod manifests;
mod provenance;
mod reading;
mod repositories;
mod requests;
mod subjects;
mod tags;
mod time;
mod uploads;
