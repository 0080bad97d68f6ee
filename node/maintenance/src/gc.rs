//! Online garbage collection.
//!
//! Collection takes no locks and has no mark phase, so its work is proportional to the amount of
//! garbage. The scanner condemns links whose hold has expired, and removing the last link of a blob
//! reclaims its object. The scanner also expires abandoned uploads and, if a policy is set,
//! untagged manifests. After the reading delay, the deleter deletes reclaimed objects from the
//! store and then removes their records. The sweeper deletes objects that the metadata does not
//! refer to. `docs/design/gc-design.md` describes the protocol.
//!
//! The three workers do not import each other. The actor owns and schedules them, and [`Collector`]
//! is its handle. [`Pass`] drives them without the actor.
//!
//! Architecture invariant: this module only proposes removals, and `apply` checks each one again. A
//! worker may have been suspended or its node deposed, so what it read may be stale when its
//! command is applied. A deleted key was either reclaimed or never recorded, and keys are never
//! reused, so a late delete is harmless.

mod actor;
mod deleter;
mod forced;
pub mod limits;
pub mod metrics;
mod options;
mod pass;
mod progress;
mod remover;
mod scanner;
mod settings;
mod spares;
mod status;
mod sweeper;
#[cfg(test)]
mod tests;
mod worker;

pub use actor::collector::{Collector, Running};
pub use metrics::CollectionState;
pub use options::Options as CollectorOptions;
pub(crate) use pass::Pass;
pub use progress::{BacklogSnapshot, Progress, SweepReport};
pub(crate) use progress::{Counts, Phase};
pub use roadstead_base::error::CollectionError;
pub(crate) use roadstead_base::integrity::divergence::change_settings;
pub use scanner::policy::Policy;
pub use scanner::trash::PURGING_USER;
pub use settings::{sync_ages, sync_trash};
pub(crate) use status::Status;
pub(crate) use sweeper::Orphans;
pub(crate) use worker::throttle::Throttle;
pub use worker::{Run, Tools};
