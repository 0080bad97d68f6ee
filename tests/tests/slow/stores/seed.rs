//! The seed of a run.

use roadstead_tests::seed::Seed;

/// Returns the seed from the environment, or a new one.
pub(super) fn from_env() -> Seed {
    Seed::from_env("ROADSTEAD_STORES_SEED", "stores")
}
