//! The tables of the state machine: their keys, and what all commands and queries share.

pub mod invariant;
pub mod keys;
pub(super) mod moment;
pub(super) mod reach;
pub mod read;
pub(super) mod refusal;
pub mod step_bytes;
pub mod transaction;
pub mod view;
