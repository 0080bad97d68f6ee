//! Replicated metadata: what the registry knows, the same on every node.
//!
//! A write goes: [`Metadata::propose`] stamps a command with cluster time and gives it to Raft;
//! the log store puts it on disk (`store::log`), a quorum has it, `store::machine` applies it to
//! the state with the pure function in [`metadata`] and writes the result in one batch, and only
//! then the proposer hears. A read goes: [`Metadata::read`] waits until everything acknowledged
//! before is applied here, then looks at the local state.
//!
//! Architecture invariants: this crate never touches blob bytes; only `consensus`, `store`,
//! `network` and `handle` name openraft; only `store` names RocksDB.

pub mod conditions;
pub mod image;
pub mod metadata;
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
mod network;
mod request;
mod rollback;
mod statistics;
mod store;

pub use clock::{milliseconds, unix_ms};
pub use context::RequestContext;
pub use error::{Error, OpenError};
pub use handle::{ArchiveProgress, BACKUP_FORMAT, Replay, Restore, StoreCheck, restore, salvage};
pub use handle::{Cluster, MemberStatus, Members, Metadata, Options, Seen, Status, Timing};
pub use identity::Identity;
pub use metadata::{FEATURE_LEVEL, activity, events, garbage, policy, read, usage};
pub use network::{Connection, Connector, Tls, TlsError, TlsFiles};
pub use statistics::{LatencyObserver, Statistics};
pub use store::folder::create as create_folder;
