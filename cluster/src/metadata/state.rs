//! The tables of the state machine: their keys, and how commands and queries access them.

pub mod invariant;
pub mod keys;
pub(super) mod moment;
pub(super) mod reach;
pub mod read;
pub mod transaction;
pub mod view;
