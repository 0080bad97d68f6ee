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

pub mod content;
pub mod level;
pub mod policies;
pub mod recovery;
pub mod state;
pub mod upkeep;

pub mod apply;

pub mod accounts;
pub mod events;
pub mod limits;
pub mod pair;

pub use apply::apply;
pub use content::manifest::PULL_RULE_CREDENTIAL;
pub use content::upload::REPAIR_CREDENTIAL;
pub use level::FEATURE_LEVEL;
pub use state::keys::{Key, Table};
pub use state::reach::Reach;
pub use state::transaction::Transaction;
pub use state::view::{Fault, View};
pub use upkeep::collection::untagged_age_ms;
