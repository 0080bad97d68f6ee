//! Building blocks that every feature uses: errors, listeners, actors, telemetry, the object store
//! and the guards that protect it.

pub(crate) mod agent;
pub(crate) mod byte_rate;
pub(crate) mod compression;
pub(crate) mod conditions;
pub(crate) mod download_spool;
pub(crate) mod error;
pub(crate) mod format;
pub(crate) mod health;
pub(crate) mod image;
pub(crate) mod integrity;
pub(crate) mod live_settings;
pub(crate) mod mutex;
pub(crate) mod net;
pub(crate) mod reminders;
pub(crate) mod remote_registry;
pub(crate) mod review;
pub(crate) mod runtime;
pub(crate) mod secrets;
pub(crate) mod store;
pub(crate) mod task;
pub(crate) mod telemetry;
