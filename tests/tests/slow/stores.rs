//! The storage drivers against real servers and emulators.
//!
//! `make stores` runs this suite once for each server. Modules named after a driver or server apply
//! only there; `tests/stores/run` selects them. `ROADSTEAD_STORES_SEED` repeats a run's choices.

mod azure;
mod blob_cache;
mod chunks;
mod contract;
mod damage;
mod faults;
mod front;
mod gcs;
mod migration;
mod minio;
mod mock;
mod object_lock;
mod paging;
mod ranged_reads;
mod seaweedfs;
mod seed;
mod serving;
mod stage;
mod stateless;
mod swift;
mod upload_memory;

mod s3;
