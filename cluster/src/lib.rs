//! The registry's metadata, replicated to every node with Raft.
//!
//! [`Metadata::propose`] stamps a command with cluster time and passes it to Raft. The log store
//! (`store::log`) writes it to disk. Once a quorum has it, `store::machine` applies it with the
//! pure function in [`metadata`], writes the result in one batch, and only then responds to the
//! proposer. [`Metadata::read`] waits until every previously acknowledged write is applied on this
//! node, then queries the local state.
//!
//! Architecture invariants: this crate never handles blob content; only `consensus`, `store`,
//! `network` and `handle` use openraft; only `store` uses RocksDB.

#![warn(missing_debug_implementations, missing_docs)]

pub mod conditions;
pub mod image;
pub mod metadata;
pub mod reload;
pub mod retention;

mod batcher;
mod clock;
mod consensus;
mod context;
mod error;
mod formation;
mod handle;
mod identity;
mod limits;
mod mutex;
mod network;
mod opaque;
mod outcome;
mod request;
mod rollback;
mod statistics;
mod store;

/// Makes an `async fn` return a boxed future, so that it is compiled once, in its own crate.
///
/// Without it, each crate that awaits the function compiles it again, with all that it awaits. Write
/// `#[boxed(?Send)]` for a future that stays on its thread. An argument that the body does not use as
/// a whole may be dropped before the future runs.
pub use async_recursion::async_recursion as boxed;
pub use clock::{milliseconds, unix_ms};
pub use context::RequestContext;
pub use error::{Error, Full, OpenError};
pub use handle::{
    ArchiveProgress, BACKUP_FORMAT, Cluster, MemberStatus, Members, Metadata, Options, Passed,
    Replay, Restore, Seen, Status, StoreCheck, Timing, restore, salvage,
};
pub use identity::Identity;
pub use metadata::accounts::resources;
pub use metadata::content::{activity, changes};
pub use metadata::policies::{in_use, policy, scans, usage};
pub use metadata::recovery::{deleted, trash};
pub use metadata::state::read;
pub use metadata::upkeep::garbage;
pub use metadata::{FEATURE_LEVEL, events};
pub use network::{Connection, Connector, Tls, TlsError, TlsFiles};
#[doc(hidden)]
pub use opaque::Opaque;
pub use outcome::{CommandError, FromOutcome, expect as expect_outcome};
pub use statistics::{LatencyObserver, Statistics};
pub use store::directory::{create as create_directory, replace_file};
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub use store::fuzzing;
