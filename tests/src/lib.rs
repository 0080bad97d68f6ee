//! The harness for the black-box tests: registry processes, clients and test content.
//!
//! The harness does not use the registry's internals. It starts the binary that was built with the
//! tests, sends it HTTP requests, and inspects its data directory from outside.
//!
//! Invariant: each test owns its ports and directories, waits for conditions with a deadline, and
//! stops the processes that it started. Tests can therefore run in parallel, and none passes
//! because of lucky timing.

#![warn(missing_debug_implementations, missing_docs)]

use std::any::Any;

// Cargo.toml explains why these are dependencies of the library.
use {proptest as _, stateright as _};

pub mod archive;
pub mod balancer;
pub mod bucket;
pub mod bucket_root;
pub mod cli;
pub mod client;
pub mod directory;
pub mod distribution;
pub mod fixture;
pub mod form;
pub mod group;
pub mod mount;
pub mod moving;
pub mod network;
pub mod process;
pub mod proxy;
pub mod raw;
pub mod receiver;
pub mod recent;
pub mod release;
pub mod response;
pub mod rng;
pub mod seed;
pub mod setup;
pub mod shared;
pub mod tls;
pub mod tree;
mod unprivileged;
pub mod visitor;
pub mod volume;
pub mod wait;
pub mod web_login;

pub use bucket::Bucket;
pub use bucket_root::BucketRoot;
pub use client::{Client, Repository, Upload};
pub use group::Group;
pub use mount::Mount;
pub use network::Network;
pub use process::Registry;
pub use proxy::Proxy;
pub use recent::Recent;
pub use response::Response;
pub use rng::Rng;
pub use setup::Setup;
pub use volume::Volume;

/// Returns the message of a panic. Test clients panic when a response violates an invariant.
pub fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>();
    text.map_or_else(|| "a client has panicked".to_owned(), String::clone)
}
