//! Crash tests: no acknowledged write may be lost. The registry is killed at random times and at
//! every crash point, with and without losing unsynced data. Further tests suppress fsyncs to
//! verify that the suite detects the loss.
//!
//! Run them with `make crash`. `make test` skips them because they take minutes and need FUSE.
//! `ROADSTEAD_CRASH_SEED` reproduces a run's random choices, and `ROADSTEAD_CRASH_KILLS` sets the
//! number of random kills per file system.

mod checks;
mod clients;
mod damage;
mod deletions;
mod first_start;
mod kills;
mod mistakes;
mod points;
mod record;
mod seed;
mod stage;
