//! Checks that every scenario satisfies the properties, and that every seeded bug is detected.

use std::time::{Duration, Instant};

use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any, prop_assert_eq, proptest};
use proptest::test_runner::RngSeed;
use stateright::{Checker, HasDiscoveries, Model};

use super::command::Command;
use super::machine::{Machine, execute};
use super::mistake::Mistake;
use super::properties::{
    BYTES_KEPT, GARBAGE_IS_COLLECTED, GRACE_KEPT, MANIFESTS_HAVE_BYTES, NOT_DELETED_IN_USE,
    ONE_WRITER, WRITTEN_BEFORE_LINKED,
};
use super::relative;
use super::scenario::{
    CLAIM_AND_PUSH, CLAIM_WITH_COLLECTORS, CLAIMS, CLAIMS_AGAIN, FORCED, FORCED_ALONE, GRACE,
    PUSHES, Scenario,
};
use super::universe::{NOW_MS, Set, TICK_MS};
use super::world::{Action, Protocol};

/// Far longer than any scenario takes. A check that reaches this deadline fails.
const DEADLINE: Duration = Duration::from_secs(3_600);

/// Explores every state of a scenario, and asserts that all properties hold and all its hard cases
/// are reached.
#[expect(
    clippy::print_stdout,
    reason = "shown by `--nocapture`: what silence stands for"
)]
fn holds(scenario: Scenario) {
    let began = Instant::now();
    let checker = Protocol::new(scenario).checker();
    let checker = checker
        .threads(2)
        .timeout(DEADLINE)
        .finish_when(HasDiscoveries::AnyFailures)
        .spawn_bfs()
        .join();
    let (states, steps) = (checker.unique_state_count(), checker.state_count());
    let (name, seconds) = (scenario.name, began.elapsed().as_secs_f32());
    let tables = checker.model().machine.count();
    println!("{name}: {states} states by {steps} steps, {tables} of the tables, {seconds:.1} s");
    assert!(began.elapsed() < DEADLINE, "{name} was cut off");
    checker.assert_properties();
    assert!(
        states >= scenario.states_min,
        "{name} has shrunk to {states} states"
    );
}

#[test]
#[ignore = "millions of states; run by `make models`"]
fn pushes() {
    holds(PUSHES);
}

#[test]
#[ignore = "millions of states; run by `make models`"]
fn grace() {
    holds(GRACE);
}

#[test]
#[ignore = "millions of states; run by `make models`"]
fn claims() {
    holds(CLAIMS);
}

#[test]
#[ignore = "millions of states; run by `make models`"]
fn claims_again() {
    holds(CLAIMS_AGAIN);
}

#[test]
#[ignore = "millions of states; run by `make models`"]
fn claim_and_push() {
    holds(CLAIM_AND_PUSH);
}

#[test]
fn claim_with_concurrent_collectors() {
    holds(CLAIM_WITH_COLLECTORS);
}

#[test]
fn forced_collection_alone() {
    holds(FORCED_ALONE);
}

#[test]
#[ignore = "millions of states; run by `make models`"]
fn forced_collection() {
    holds(FORCED);
}

#[test]
fn detects_a_forced_run_that_ignores_references() {
    fails(
        FORCED,
        Mistake::ForceIgnoresReferences,
        MANIFESTS_HAVE_BYTES,
    );
}

/// Asserts that the seeded bug violates the named property, and prints the shortest counterexample.
#[expect(
    clippy::print_stdout,
    reason = "shown by `--nocapture`: how the mistake does harm"
)]
fn fails(scenario: Scenario, mistake: Mistake, name: &'static str) {
    let mistake = Some(mistake);
    // A single thread visits states in order of depth, so the counterexample is the shortest.
    let checker = Protocol::new(Scenario {
        mistake,
        ..scenario
    })
    .checker();
    let checker = checker
        .timeout(DEADLINE)
        .finish_when(HasDiscoveries::AnyOf([name].into()))
        .spawn_bfs()
        .join();
    let states = checker.unique_state_count();
    let path = checker.discovery(name);
    let path = path.unwrap_or_else(|| panic!("{mistake:?} is not seen in {states} states"));
    let condition = checker.model().property(name).condition;
    let mut actions: Vec<Action> = Vec::new();
    // The checker runs briefly past the first violation, so cut the path there.
    for (world, action) in path.into_vec() {
        if !condition(checker.model(), &world) {
            break;
        }
        actions.extend(action);
    }
    println!("{mistake:?}: not true that {name}: {actions:?}");
}

#[test]
fn detects_a_reused_key() {
    fails(PUSHES, Mistake::ReusedKey, NOT_DELETED_IN_USE);
    fails(PUSHES, Mistake::ReusedKey, WRITTEN_BEFORE_LINKED);
}

#[test]
fn detects_a_condemn_without_a_recheck() {
    fails(PUSHES, Mistake::NoSecondCheck, MANIFESTS_HAVE_BYTES);
}

#[test]
fn detects_a_sweep_that_looks_up_keys_before_listing() {
    fails(PUSHES, Mistake::LookUpBeforeList, NOT_DELETED_IN_USE);
}

#[test]
fn detects_a_claim_that_keeps_an_unreleased_key() {
    fails(CLAIMS, Mistake::ClaimKeepsKey, ONE_WRITER);
}

#[test]
fn detects_a_release_with_a_write_in_flight() {
    fails(CLAIMS, Mistake::ReleaseWithWriteInFlight, ONE_WRITER);
}

#[test]
fn detects_a_sweep_that_deletes_a_former_key() {
    fails(CLAIMS, Mistake::SweepTakesFormerKey, BYTES_KEPT);
}

#[test]
fn detects_a_head_that_does_not_renew_the_hold() {
    fails(GRACE, Mistake::HeadRenewsNothing, GRACE_KEPT);
}

#[test]
fn detects_a_repeated_commit_that_skips_the_link_check() {
    fails(PUSHES, Mistake::RepeatedCommitUnchecked, GRACE_KEPT);
}

#[test]
fn detects_a_cluster_that_never_sweeps() {
    fails(PUSHES, Mistake::NoSweep, GARBAGE_IS_COLLECTED);
}

/// Builds an arbitrary command of the model from random bytes.
fn command(kind: u8, which: u8, epoch: u8) -> Command {
    let (upload, repository, manifest) = (which % 2, which % 2, which % 4);
    let (key, links, keys) = (
        which / 4 % 3,
        Set::from_iter([0, 1]),
        Set::from_iter([0, 1, 2]),
    );
    let (owner, epoch_seen, fresh_key) = (which % 3, epoch, key);
    match kind % 15 {
        0 | 1 => Command::BeginUpload {
            upload,
            repository,
            key,
            owner,
        },
        2 => Command::CheckpointUpload { upload, epoch },
        3 => Command::ReleaseUpload { upload, epoch },
        4 => Command::ClaimUpload {
            upload,
            epoch_seen,
            owner,
            fresh_key,
        },
        5 | 6 => Command::CommitUpload {
            upload,
            epoch,
            repository,
        },
        7 => Command::CancelUpload { upload, epoch },
        8 => Command::MountBlob,
        9 => Command::RenewHold { repository },
        10 => Command::PutManifest { manifest },
        11 => Command::DeleteManifest { manifest },
        12 => Command::Condemn { links },
        13 => Command::Forget { keys },
        _ => Command::Advance,
    }
}

fn configuration() -> ProptestConfig {
    ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(configuration())]

    /// Compares the model's tables, in which the current time is fixed, with real tables, in which
    /// time advances. Every command must have the same outcome, and the rows must be equal relative
    /// to the current time.
    #[test]
    fn relative_time_is_equivalent_to_absolute_time(
        kinds in vec((any::<u8>(), any::<u8>(), 1..4_u8), 1..120),
    ) {
        let machine = Machine::new(2);
        let (mut state, mut now_ms) = (machine.bootstrap_state(), NOW_MS);
        let mut metadata = machine.bootstrapped();
        for (kind, which, epoch) in kinds {
            let command = command(kind, which, epoch);
            if command == Command::Advance {
                now_ms += TICK_MS;
            }
            let is_done = execute(&mut state, now_ms, command.action());
            let (next, is_done_too) = machine.apply(&metadata, command);
            prop_assert_eq!(is_done, is_done_too, "{:?}", command);
            metadata = next;
            prop_assert_eq!(&relative::rows(&state), &metadata.rows, "{:?}", command);
        }
    }
}
