//! The model test applies random commands to the state machine and to a naive, independently
//! written model of the registry (`model/naive.rs`).
//!
//! After each command, both must return the same response and show the same facts. The state's own
//! invariants (`metadata::invariant`) and the architecture invariants (`model/architecture.rs`)
//! must also hold. At the end, the commands are applied again from scratch, in batches, and from a
//! copy of an intermediate state. Each run must yield the same state.
//!
//! A failure prints the shrunk steps. `PROPTEST_CASES` sets the number of histories, and
//! `PROPTEST_RNG_SEED` replaces the fixed seed.

mod actions;
mod architecture;
mod consequences;
mod events;
mod facts;
mod members;
mod naive;
mod policies;
mod scenario;
mod steps;
mod trash;
mod universe;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use architecture::InvariantChecker;
use expect_test::expect;
use facts::Facts;
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, TestCaseError, prop_assert, prop_assert_eq, proptest};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{RngSeed, TestRunner, contextualize_config};
use prost::Message;
use roadstead_cluster::metadata::state::invariant;
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::metadata::{Table, Transaction, View, apply};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{Command, RaiseFeatureLevel, Response};
use roadstead_proto::rpc::state::Upload;
use scenario::Scenario;
use steps::Step;

const STEPS_MAX: usize = 120;

/// The feature levels at which a history starts. Its own steps rarely raise the level.
const LEVELS: RangeInclusive<u64> = 1..=3;

/// Returns a configuration with a fixed seed, which the environment can override.
fn configuration(cases: u32) -> ProptestConfig {
    contextualize_config(ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })
}

proptest! {
    #![proptest_config(configuration(256))]

    #[test]
    fn the_state_machine_matches_the_naive_model(
        steps in steps::sequences(STEPS_MAX),
        batches in vec(1..9_usize, 1..9),
        middle in 0..STEPS_MAX,
        level in LEVELS,
    ) {
        let (commands, state) = run_and_check(level, &steps, |_, _, _| ())?;
        prop_assert_eq!(&apply_all(Memory::default(), &commands, &[1]), &state, "replayed");
        prop_assert_eq!(&apply_all(Memory::default(), &commands, &batches), &state, "batched");
        let (first, rest) = commands.split_at(middle.min(commands.len()));
        let copied = copy(&apply_all(Memory::default(), first, &batches));
        prop_assert_eq!(&apply_all(copied, rest, &batches), &state, "from a snapshot");
    }
}

/// Applies random steps one at a time and checks each. Returns their commands and the final state.
fn run_and_check(
    level: u64,
    steps: &[Step],
    mut seen: impl FnMut(&Command, &Response, [&Facts; 2]),
) -> Result<(Vec<Command>, Memory), TestCaseError> {
    let mut scenario = Scenario::default();
    let (mut state, mut watch) = (Memory::default(), InvariantChecker::default());
    let mut bootstrap = Vec::from(Scenario::bootstrap_actions());
    bootstrap.push(Action::RaiseFeatureLevel(RaiseFeatureLevel { level }));
    let bootstrap = Vec::from_iter(bootstrap.into_iter().map(|action| Command {
        action: Some(action),
        ..Command::default()
    }));
    for command in &bootstrap {
        scenario.execute(command);
    }
    state = apply_all(state, &bootstrap, &[1]);
    let mut before = Facts::of(&state);
    let mut position = 0;
    for step in steps {
        let command = scenario.command(step);
        let response = apply_one(&mut state, &decoded(&command)?);
        let predicted = scenario.execute(&command);
        prop_assert_eq!(&response, &predicted, "{:?}", command);
        let after = Facts::of(&state);
        after.must_equal(&scenario.naive.facts())?;
        let violations = invariant::check(&state).expect("rows that decode");
        prop_assert!(
            violations.is_empty(),
            "{:?} after {:?}",
            violations,
            command
        );
        watch.step(&before, &command, &after)?;
        let emitted = roadstead_cluster::events::after(&state, position, usize::MAX);
        let emitted = emitted.expect("events that decode");
        events::check(&before, &emitted, &after)?;
        position += emitted.len() as u64;
        seen(&command, &response, [&before, &after]);
        before = after;
    }
    Ok((scenario.commands, state))
}

/// Returns the command after a round trip through its log encoding.
fn decoded(command: &Command) -> Result<Command, TestCaseError> {
    let decoded = Command::decode(command.encode_to_vec().as_slice());
    let decoded = decoded.expect("a command that decodes");
    prop_assert_eq!(&decoded, command);
    Ok(decoded)
}

fn apply_one(state: &mut Memory, command: &Command) -> Response {
    let mut transaction = Transaction::new(state);
    let response = apply(&mut transaction, command).expect("no fault");
    let changes = transaction.into_changes();
    state.write(changes);
    response
}

/// Applies commands in transactions whose sizes cycle through `sizes`.
fn apply_all(mut state: Memory, commands: &[Command], sizes: &[usize]) -> Memory {
    let mut rest = commands;
    for size in sizes.iter().cycle() {
        if rest.is_empty() {
            break;
        }
        let (batch, later) = rest.split_at((*size).min(rest.len()));
        let mut transaction = Transaction::new(&state);
        for command in batch {
            apply(&mut transaction, command).expect("no fault");
        }
        let changes = transaction.into_changes();
        state.write(changes);
        rest = later;
    }
    state
}

/// Copies the state row by row, as a snapshot does.
fn copy(state: &Memory) -> Memory {
    let mut copied = Memory::default();
    for table in Table::ALL {
        let rows = state.scan(table, &[], &[], usize::MAX).expect("a scan");
        for (key, row) in rows {
            copied.write([((table, key), Some(row))].into());
        }
    }
    copied
}

/// Lists the outcomes that the random commands reach from a fixed seed, because the model test
/// cannot check a case that it never generates.
#[test]
fn random_commands_reach_every_outcome() {
    let mut runner = TestRunner::deterministic();
    let mut reached: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for level in LEVELS.cycle().take(800) {
        let steps = steps::sequences(STEPS_MAX).new_tree(&mut runner);
        let steps = steps.expect("steps").current();
        let seen = |command: &Command, response: &Response, facts: [&Facts; 2]| {
            if let Some((name, outcome)) = outcome(command, response, facts) {
                reached.entry(name).or_default().insert(outcome);
            }
        };
        run_and_check(level, &steps, seen).expect("a history as predicted");
    }
    let line = |(name, outcomes): (&String, &BTreeSet<&str>)| {
        let outcomes: Vec<_> = outcomes.iter().copied().collect();
        format!("{name}: {}\n", outcomes.join(", "))
    };
    let lines: String = reached.iter().map(line).collect();
    expect![[r#"
        AdmitNode: FEATURE_LEVEL, IDENTITY_MISMATCH, admitted
        BeginUpload: DELETING, KEY_USED, done
        CancelUpload: EPOCH_STALE, UPLOAD_UNKNOWN, done
        ChangeSettings: done
        CheckpointUpload: EPOCH_STALE, OFFSET_BEHIND, UPLOAD_UNKNOWN, done
        ClaimUpload: EPOCH_STALE, KEY_USED, UPLOAD_UNKNOWN, resumed, taken over
        CommitUpload: BLOB_UNKNOWN, DELETING, EPOCH_STALE, UPLOAD_UNKNOWN, done
        Condemn: links, nothing, objects, pinned
        ConfirmMarker: IDENTITY_MISMATCH, done
        ConfirmVerified: OUTRUN, done
        ContinueDeletion: finished, to be continued
        DeleteBlob: BLOB_UNKNOWN, STILL_REFERENCED, done
        DeleteManifest: MANIFEST_UNKNOWN, finished, to be continued
        DeleteRepository: REPOSITORY_UNKNOWN, finished, pinned, to be continued
        DeleteTag: TAG_UNKNOWN, done
        ExpireManifests: expired, nothing, parked
        ExpireUploads: expired, nothing
        Forget: done
        FoundCluster: IDENTITY_MISMATCH, done
        MarkDamaged: BLOB_UNKNOWN, done
        MountBlob: BLOB_UNKNOWN, DELETING, done
        PutManifest: BLOB_UNKNOWN, DELETING, done
        RaiseFeatureLevel: FEATURE_LEVEL, done
        ReleaseUpload: EPOCH_STALE, OFFSET_BEHIND, UPLOAD_UNKNOWN, done
        RemoveNode: IDENTITY_MISMATCH, done
        RenewHold: BLOB_UNKNOWN, done
        RestoreCluster: IDENTITY_MISMATCH, done
        StartNode: FEATURE_LEVEL, IDENTITY_MISMATCH, started
        any request: BOOT_STALE, SERIAL_FORGOTTEN
    "#]]
    .assert_eq(&lines);
}

/// Classifies the result of a command. For a command with an origin, reports only deduplication
/// refusals, because a repeated serial gets the response of another command.
fn outcome(
    command: &Command,
    response: &Response,
    [before, after]: [&Facts; 2],
) -> Option<(String, &'static str)> {
    let action = command.action.as_ref().expect("an action");
    let debug = format!("{action:?}");
    let name = debug.split('(').next().unwrap_or_default();
    let outcome = match response.outcome.as_ref().expect("an outcome") {
        Outcome::Refusal(refusal) => refusal.reason().as_str_name(),
        _ if !pinned(after).is_subset(&pinned(before)) => "pinned",
        Outcome::Done(_) => "done",
        Outcome::Started(_) => "started",
        Outcome::Admitted(_) => "admitted",
        Outcome::Removed(_) => "removed",
        Outcome::Leased(_) => "leased",
        Outcome::Described(_) => "described",
        Outcome::TrashChanged(_) => "trash changed",
        Outcome::ReportBegun(_) => "report begun",
        Outcome::Claimed(claimed) => claim(action, claimed.upload.as_ref().expect("a row")),
        Outcome::Deletion(deletion) if deletion.is_finished => "finished",
        Outcome::Deletion(_) => "to be continued",
        Outcome::Condemned(condemned) => match (condemned.links, condemned.objects) {
            (0, _) => "nothing",
            (_, 0) => "links",
            _ => "objects",
        },
        Outcome::Expired(expired) if expired.count > 0 => "expired",
        // The manifest's subject still exists.
        Outcome::Expired(_) if after.unheld.len() < before.unheld.len() => "parked",
        Outcome::Expired(_) => "nothing",
    };
    match (&command.origin, outcome) {
        (None, outcome) => Some((name.to_owned(), outcome)),
        (Some(_), "BOOT_STALE" | "SERIAL_FORGOTTEN") => Some(("any request".to_owned(), outcome)),
        (Some(_), _) => None,
    }
}

/// Returns the blobs that only the trash keeps.
fn pinned(facts: &Facts) -> BTreeSet<&String> {
    let is_linked = |digest: &String| facts.links.keys().any(|link| link.1 == *digest);
    facts.blobs.keys().filter(|it| !is_linked(it)).collect()
}

fn claim(action: &Action, row: &Upload) -> &'static str {
    match action {
        Action::ClaimUpload(claim) if claim.fresh_key != row.object_key => "resumed",
        _ => "taken over",
    }
}
