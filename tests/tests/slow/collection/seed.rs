//! The seed and length of a run.

use roadstead_tests::seed::{Seed, number};

const OPERATIONS_DEFAULT: u64 = 50_000;
const KILLS_DEFAULT: u64 = 12;

/// Returns the seed from the environment, or a new one.
pub(super) fn from_env() -> Seed {
    Seed::from_env("ROADSTEAD_COLLECT_SEED", "collect")
}

/// Returns the total number of operations across all clients.
pub(super) fn operations() -> u64 {
    number("ROADSTEAD_COLLECT_OPERATIONS").unwrap_or(OPERATIONS_DEFAULT)
}

/// Returns the number of times that the registry is killed during the run.
pub(super) fn kills() -> u64 {
    number("ROADSTEAD_COLLECT_KILLS").unwrap_or(KILLS_DEFAULT)
}
