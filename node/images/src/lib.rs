//! What people do with images in the CLI, the web UI and the JSON API: list and inspect them, copy and
//! block them, and restore them from the trash.
//!
//! Every interface calls these use cases, so that they all give the same result.

// Proving that a future is `Send` descends through every function that it awaits.
#![recursion_limit = "256"]

pub mod blocking;
pub mod browse;
pub mod promotion;
pub mod trash;
