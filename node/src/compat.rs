//! Public paths of earlier releases. New code imports from the modules that own the items.

pub use crate::integrity::{disk_space as space, divergence as heartbeat, marker as store_guard};
pub use crate::registry::upload;
pub use crate::server::{bootstrap as founding, restore as restoring};
pub use crate::{gc as collection, registry as service, server as node};

/// Actor handles. Each is defined by its feature.
pub mod actor {
    pub use crate::gc::{Collector, CollectorOptions, Running, Status};
    pub use crate::registry::upload::Uploads;
    pub use crate::registry::{Repositories, finish_deletion};
    pub use crate::runtime::Arbiters;
}

/// Limits of all features. Each is defined by its feature.
pub mod limits {
    pub use crate::admin::limits::*;
    pub use crate::cli::limits::*;
    pub use crate::config::limits::*;
    pub use crate::error::limits::*;
    pub use crate::gc::limits::*;
    pub use crate::health::limits::*;
    pub use crate::http::limits::*;
    pub use crate::integrity::limits::*;
    pub use crate::registry::limits::*;
    pub use crate::runtime::limits::*;
    pub use crate::server::limits::*;
    pub use crate::telemetry::limits::*;
    pub use crate::verify::limits::*;
}

/// Items that moved out of a module that still exists and re-exports them.
pub(crate) mod moved {
    pub use crate::gc::CollectionState;
    pub use crate::net::Bound;
}
