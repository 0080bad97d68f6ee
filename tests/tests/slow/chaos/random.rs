//! A random fault schedule, determined by the seed.

use std::time::Duration;

use roadstead_tests::seed::number;

use super::fault::schedule;
use super::run::{run_schedule, seed};

const SECONDS: &str = "ROADSTEAD_CHAOS_SECONDS";
const SECONDS_DEFAULT: u64 = 30;

const NODES: &str = "ROADSTEAD_CHAOS_NODES";
const NODES_DEFAULT: u64 = 3;

#[test]
fn random_faults_lose_nothing() {
    let seconds = number(SECONDS).unwrap_or(SECONDS_DEFAULT);
    let nodes = number(NODES).unwrap_or(NODES_DEFAULT);
    let seed = seed()
        .extra_variables(SECONDS, seconds)
        .extra_variables(NODES, nodes);
    let nodes = usize::try_from(nodes).expect("a handful of nodes");
    let length = Duration::from_secs(seconds);
    run_schedule("random", nodes, &seed, |rng| schedule(rng, length));
}
