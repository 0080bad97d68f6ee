//! Distribution settings that Roadstead refuses.
//!
//! They are errors rather than warnings: a registry must not silently drop a protection that its
//! operator configured.

/// The Distribution storage drivers that are not supported.
pub(super) const DRIVERS: [&str; 1] = ["oss"];

/// Why a storage driver must not be ignored.
pub(super) const DRIVER_REASON: &str = "blobs would be stored in the wrong location";

/// Formats the error for an unsupported setting, with the risk of ignoring it.
pub(super) fn refusal(path: &str, reason: &str) -> String {
    format!("{path} is not supported; if it were ignored, {reason}. Remove it to start without it")
}
