//! The Roadstead process: configuration, HTTP, actors and the use cases behind them.
//!
//! Architecture invariant: this is the only crate that serves HTTP, uses actors and reads
//! configuration. Each module below is a layer, and imports only from the layers listed after it.
//! The modules within a layer form no cycle.

// Proving that a future is `Send` descends through every function that it awaits.
#![recursion_limit = "256"]

// The blank lines keep rustfmt from sorting the layers by name.

pub mod cli;

mod client;

mod server;

mod http;

mod admin;

mod manage;

mod supply_chain;

mod maintenance;

mod exchange;

mod content;

mod auth;

mod base;

mod config;

// Not layers: test support.
#[cfg(feature = "bench")]
#[doc(hidden)]
#[path = "../../tests/bench/among.rs"]
pub mod among;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzzing;
#[cfg(test)]
mod testing;
