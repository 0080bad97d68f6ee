//! The replicated state machine that holds the registry's metadata.
//!
//! Architecture invariant: `apply` depends only on the state and the command. No code in this
//! module reads a clock, generates random numbers, performs its own I/O, awaits, iterates over a
//! hash map or reads local configuration. `tests/tests/tidy.rs` enforces this.
//!
//! In reading order:
//! - `keys` defines the tables, and `level` what each feature level adds.
//! - `view` and `transaction` read and change them.
//! - `apply` executes commands, with one file for each group of commands.
//! - `invariant` checks the resulting state.
//! - `read` provides queries, and `garbage` those of the garbage collector.

pub mod keys;
pub mod level;
mod moment;
pub mod transaction;
pub mod view;

pub mod apply;

mod blob;
mod collection;
pub(crate) mod command_level;
mod deletion;
mod hold;
pub(crate) mod immutability;
mod last_use;
pub(crate) mod manifest;
mod membership;
mod reach;
mod refusal;
mod repository;
mod request;
pub(crate) mod retention;
mod robot;
mod signing_key;
mod upload;

pub mod accounts;
pub mod activity;
pub mod carry;
pub mod changes;
pub mod deleted;
pub mod deliveries;
pub mod description;
pub mod digests;
pub mod events;
pub mod forced;
pub mod garbage;
pub mod import;
pub mod imported;
pub mod in_use;
pub mod invariant;
pub mod limits;
pub mod notices;
pub mod pair;
pub mod policy;
pub mod project_events;
pub mod pushes;
pub mod read;
pub mod removed;
pub mod resources;
pub mod review;
pub mod scans;
pub mod scrub;
pub mod sightings;
pub mod step_bytes;
pub mod store_move;
pub mod traffic;
pub mod trash;
pub mod usage;

pub use apply::apply;
pub use collection::untagged_age_ms;
pub use keys::{Key, Table};
pub use level::FEATURE_LEVEL;
pub use manifest::PULL_RULE_CREDENTIAL;
pub use reach::Reach;
pub use transaction::Transaction;
pub use upload::REPAIR_CREDENTIAL;
pub use view::{Fault, View};
