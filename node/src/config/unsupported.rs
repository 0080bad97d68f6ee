//! Distribution settings that Roadstead refuses.
//!
//! They are errors rather than warnings: a registry must not silently drop a protection that its
//! operator configured.

/// Those of Distribution's storage drivers that are not built yet.
pub(super) const DRIVERS: [&str; 1] = ["oss"];

/// Why a storage driver must not be ignored.
pub(super) const DRIVER_REASON: &str = "blobs would be stored in the wrong location";

/// Says that a setting is not built, and what would be wrong with ignoring it.
pub(super) fn refusal(path: &str, reason: &str) -> String {
    format!("{path} is not supported; if it were ignored, {reason}. Remove it to start without it")
}
