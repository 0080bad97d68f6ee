//! The node's own garbage collection settings. The ages are cluster settings; see `settings`.

use std::time::Duration;

/// The garbage collection settings of this node.
#[derive(Debug, Clone)]
pub struct Options {
    /// `gc.rate`, in objects per second.
    pub rate: u32,
    /// The interval between sweeps (`gc.sweep`).
    pub sweep: Duration,
    /// The interval between scans for untagged manifests.
    pub untagged_look: Duration,
    /// `storage.maintenance.uploadpurging`.
    pub purging: roadstead_config::UploadPurging,
    /// Whether `storage.maintenance.readonly` is set, which disables collection.
    pub is_read_only: bool,
}
