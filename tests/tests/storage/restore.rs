//! Explicit restores: what they report, keep and hold back, and the documented procedures.

mod effects;
mod marker;
mod newer_state;
mod procedures;
mod repairs;
pub(crate) mod scenario;
mod signatures;
mod trust;
mod verdicts;
mod withheld;
