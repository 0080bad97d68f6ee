//! Public paths of earlier releases. New code imports from the modules that own the items.

pub(crate) mod config;
pub(crate) mod renamed;
pub(crate) mod renamed_gc;

pub use crate::base::integrity::{
    disk_space as space, divergence as heartbeat, marker as store_guard,
};
pub use crate::base::{error, health, integrity, net, runtime, telemetry};
pub use crate::content::registry::{self, self as service, upload};
pub use crate::maintenance::{gc, gc as collection, verify};
pub use crate::server::{self as node, bootstrap as founding, restore as restoring};

/// Actor handles. Each is defined by its feature.
pub mod actor {
    pub use crate::base::runtime::Arbiters;
    pub use crate::content::registry::upload::Uploads;
    pub use crate::content::registry::{Repositories, finish_deletion};
    pub use crate::maintenance::gc::{Collector, CollectorOptions, Running, Status};
}

/// Limits of all features. Each is defined by its feature.
pub mod limits {
    pub use roadstead_storage::batch_delete::TIMEOUT as DELETE_PATIENCE;

    pub use super::renamed::limits::*;
    pub use super::renamed_gc::limits::*;
    pub use super::unused_limits::*;
    pub use crate::admin::limits::*;
    pub use crate::base::error::limits::*;
    pub use crate::base::health::limits::*;
    pub use crate::base::integrity::limits::*;
    pub use crate::base::runtime::limits::*;
    pub use crate::base::telemetry::limits::*;
    pub use crate::cli::limits::*;
    pub use crate::config::limits::*;
    pub use crate::content::registry::limits::*;
    pub use crate::http::limits::*;
    pub use crate::maintenance::archive::limits::BACKUP_PIECE_BYTES_MAX;
    pub use crate::maintenance::gc::limits::*;
    pub use crate::maintenance::verify::limits::*;
    pub use crate::server::limits::*;
}

/// Items that moved out of a module that still exists and re-exports them.
pub(crate) mod moved {
    pub use super::adaptive_pace::Factor;
    pub use crate::base::net::Bound;
    pub use crate::maintenance::gc::{CollectionState, Throttle as Pace};
}

#[allow(
    missing_docs,
    reason = "released constants that no longer affect the GC throttle"
)]
mod unused_limits {
    use std::time::Duration;

    pub const SLOW_REQUEST: Duration = Duration::from_millis(100);
    pub const PACE_LOOK: Duration = Duration::from_millis(500);
    pub const PACE_FACTOR_MIN: f64 = 0.05;
    pub const COLLECTED_BESIDE_REQUESTS: usize = 8;
    pub const REST_PER_WORK: u32 = 99;
    pub const STEP_ALONE: Duration = Duration::from_millis(100);
    pub const LATE_FOR_HALF_RESTS: Duration = Duration::from_secs(15 * 60);
    pub const AWAITED_AS_LATE_AS: Duration = LATE_FOR_HALF_RESTS;
    pub const REST_MAX_MS: u64 = 1_000;
    pub const REGISTRY_MAILBOX: usize = 4_096;
}

mod adaptive_pace {
    use std::sync::Arc;

    use crate::base::runtime::Arbiters;
    use crate::base::telemetry::Metrics;
    use crate::maintenance::gc::{Collector, CollectorOptions, RATE_FACTOR, Throttle, Tools};

    /// The fraction of `gc.rate` in effect.
    #[derive(Debug, Clone)]
    pub struct Factor;

    impl Factor {
        /// Always 1: client traffic does not lower the rate.
        pub fn get(&self) -> f64 {
            RATE_FACTOR
        }
    }

    impl Throttle {
        /// A throttle with a rate limit only.
        pub fn new(rate: u32, _metrics: Arc<Metrics>) -> Self {
            Self::with_limits(rate, 100)
        }

        /// The fraction of `gc.rate` in effect.
        pub fn factor(&self) -> Factor {
            Factor
        }
    }

    impl Collector {
        /// Starts a collector with a rate limit only.
        pub fn start(
            tools: Tools,
            options: CollectorOptions,
            _metrics: Arc<Metrics>,
            arbiters: &Arbiters,
            runtime: tokio::runtime::Handle,
        ) -> Self {
            Self::spawn(tools, options, 100, arbiters, runtime)
        }
    }
}
