//! Setting a registry up and keeping it healthy: `init`, the scrub, repairs and `doctor`.

mod certificates;
mod conditions;
mod doctor;
mod first_hour;
pub(crate) mod init;
mod init_update;
mod renewal;
mod repair;
pub(crate) mod scenario;
mod scrub;
mod services;
mod sickness;
