//! Tests of each state machine command: its response and the rows that it changes.
//!
//! A test consists of the preceding commands and the command under test, in the notation of
//! `apply/notation.rs`, and a snapshot of the response and every changed row. The invariants are
//! also checked after every command. `UPDATE_EXPECT=1` rewrites the snapshots. Review them, because
//! they are the specification.

#[path = "apply/machine.rs"]
mod machine;
#[path = "apply/notation.rs"]
mod notation;
#[path = "apply/render.rs"]
mod render;

#[path = "apply/cluster.rs"]
mod cluster;
#[path = "apply/time.rs"]
mod time;

#[path = "apply/uploads.rs"]
mod uploads;

#[path = "apply/claims.rs"]
mod claims;

#[path = "apply/commits.rs"]
mod commits;

#[path = "apply/blobs.rs"]
mod blobs;

#[path = "apply/manifests.rs"]
mod manifests;

#[path = "apply/tags.rs"]
mod tags;

#[path = "apply/deletions.rs"]
mod deletions;

#[path = "apply/collection.rs"]
mod collection;

#[path = "apply/idle.rs"]
mod idle;

#[path = "apply/expiry.rs"]
mod expiry;

#[path = "apply/subjects.rs"]
mod subjects;

#[path = "apply/repositories.rs"]
mod repositories;

#[path = "apply/leaving.rs"]
mod leaving;

#[path = "apply/requests.rs"]
mod requests;

#[path = "apply/garbage.rs"]
mod garbage;

#[path = "apply/reading.rs"]
mod reading;

#[path = "apply/credentials.rs"]
mod credentials;

#[path = "apply/events.rs"]
mod events;

#[path = "apply/accounts.rs"]
mod accounts;

#[path = "apply/import.rs"]
mod import;

#[path = "apply/provenance.rs"]
mod provenance;
