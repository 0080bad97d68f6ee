//! The seed of a run.

use roadstead_tests::seed::Seed;

/// Returns the seed from the environment, or a new one.
pub(super) fn take() -> Seed {
    Seed::take("ROADSTEAD_STORES_SEED", "stores")
}
