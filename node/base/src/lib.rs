//! Building blocks that every feature uses: errors, conditions, listeners, actors, telemetry, the object
//! store and the guards that protect it.

pub mod compression;
pub mod conditions;
pub mod error;
pub mod format;
pub mod health;
pub mod integrity;
pub mod live_settings;
pub mod net;
pub mod runtime;
pub mod secrets;
pub mod telemetry;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
