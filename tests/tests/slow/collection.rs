//! Garbage collection while clients repeatedly push the same content. Nothing that is guaranteed to
//! stay may be collected, and everything else must be collected eventually.
//!
//! Run these tests with `make collect`. `make test` skips them because they take minutes.
//! `ROADSTEAD_COLLECT_SEED` reproduces a run's random choices. `ROADSTEAD_COLLECT_OPERATIONS` and
//! `ROADSTEAD_COLLECT_KILLS` set its length.

mod clock;
mod content;
mod copied;
mod deleter;
mod end;
mod head;
mod history;
mod marker;
mod measured;
mod read_only;
mod record;
mod seed;
mod stress;
mod verifier;
mod worker;
