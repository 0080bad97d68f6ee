//! The node's own garbage collection settings. The ages are cluster settings; see `settings`.

use std::time::Duration;

use crate::config;

/// The garbage collection settings of this node.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    /// `gc.rate`, in objects per second.
    pub(crate) rate: u32,
    /// The interval between sweeps (`gc.sweep`).
    pub(crate) sweep: Duration,
    /// The interval between scans for untagged manifests.
    pub(crate) untagged_look: Duration,
    /// `storage.maintenance.uploadpurging`.
    pub(crate) purging: config::UploadPurging,
    /// Whether `storage.maintenance.readonly` is set, which disables collection.
    pub(crate) is_read_only: bool,
}
