//! Setting a registry up and keeping it healthy: `init`, the scrub, repairs and `doctor`.

mod certificates;
mod doctor;
mod init;
mod repair;
mod scenario;
mod scrub;
