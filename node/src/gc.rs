//! Garbage collection: what nobody needs leaves the store, while everything runs.
//!
//! It stops nothing and marks nothing: its work is in proportion to the garbage. In order: links
//! whose hold is over are condemned, and with the last link of a blob its object is reclaimed;
//! after the reading delay reclaimed objects are deleted, and then forgotten. Beside that abandoned
//! uploads are expired and, by policy, untagged manifests; and a sweep looks for what lies in the
//! store and is named by nothing. `docs/garbage-collection.md` has the whole protocol.
//!
//! Architecture invariant: nothing here decides. What this module saw may be outdated when its
//! command arrives, since it may have slept or been replaced; `apply` checks again. A key that is
//! deleted was reclaimed or never named, and is never used again: a delete that comes late is
//! harmless.

mod actor;
mod deleter;
mod forced;
pub(crate) mod limits;
mod metrics;
mod pending;
mod policy;
mod progress;
mod scanner;
mod settings;
mod sweeper;
#[cfg(test)]
mod tests;
mod throttle;
mod untagged;

pub use actor::{Collector, Options as CollectorOptions, Running, Status};
pub use metrics::CollectionState;
pub(crate) use pending::pending;
pub(crate) use policy::Policy;
pub use progress::{Counts, Phase, Progress, Swept, Waits};
pub use scanner::{Pass, Run, Tools};
pub use settings::settle_ages;
pub(crate) use sweeper::Orphans;
pub use throttle::Throttle;

pub use crate::compat::moved::{Factor, Pace};
pub use crate::error::CollectionError;
pub use crate::integrity::divergence::change_settings;

/// The fraction of `gc.rate` in effect, which the API and metrics report. The rate is never lowered.
pub(crate) const RATE_FACTOR: f64 = 1.0;
