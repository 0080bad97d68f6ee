//! The seed and length of a run.

use roadstead_tests::seed::{Seed, number};

/// The default number of random kills per file system.
const KILLS_DEFAULT: usize = 50;

/// Returns the seed from the environment, or a new one.
pub(super) fn from_env() -> Seed {
    Seed::from_env("ROADSTEAD_CRASH_SEED", "crash")
}

/// Returns the number of random kills per file system.
pub(super) fn kills() -> usize {
    let given = number("ROADSTEAD_CRASH_KILLS").and_then(|kills| usize::try_from(kills).ok());
    given.unwrap_or(KILLS_DEFAULT)
}
