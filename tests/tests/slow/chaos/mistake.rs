//! Verifies that the checks detect deliberate bugs. The linearizability checker must detect reads
//! without a barrier, both in a crafted history and under the normal workload. The final checks
//! must detect lost content, leaked objects and diverged states.

use std::fs;
use std::panic::{self, AssertUnwindSafe};
use std::time::Duration;

use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Rng, directory, panic_message};

use super::caller::{Caller, Common, Violation};
use super::fault::{Direction, Fault, Role, Step};
use super::finish;
use super::mover::Series;
use super::owner::Owner;
use super::register::{Call, History, Verdict};
use super::run::{ClientMix, seed, try_run_scenario};
use super::stage::{ClusterOptions, TestCluster, UPLOAD_AGE, with_nodes};

const MISTAKE: (&str, &str) = ("ROADSTEAD_MISTAKE", "reads-without-barrier");

/// Moves a tag while a node is partitioned, then reads it from that node. Returns whether the read
/// got a response, and the checker's verdict.
fn read_from_partitioned_node(variables: &[(&str, &str)]) -> (bool, Verdict) {
    with_nodes(
        &ClusterOptions {
            variables,
            ..ClusterOptions::of(3)
        },
        |stage| {
            let common = Common::new(stage.clients());
            let series = Series::new(0);
            series
                .begin(&stage.group)
                .expect("a cluster that is whole takes a push");
            let caller = Caller::new(&common, 0);
            let history = History::new("t".to_owned());
            let leader = stage.group.leader();
            let alone = stage.others(leader)[0];
            let call = |client, node, call| {
                let made = series.call(&caller, &history, client, node, call);
                made.expect("no answer is wrong by itself")
            };
            let answered = |what: &str, client, node, of| {
                until(what, LONG, || call(client, node, of).then_some(()));
            };
            answered("a tag is put", 0, leader, Call::Put(series.fresh()));
            answered("it is read", 1, alone, Call::Get);
            for other in stage.others(alone) {
                stage.network.cut(other, alone);
                stage.network.cut(alone, other);
            }
            answered("it is moved", 0, leader, Call::Put(series.fresh()));
            let is_read = call(1, alone, Call::Get);
            stage.network.heal();
            (is_read, history.check())
        },
    )
}

#[test]
fn checker_finds_a_read_without_a_barrier() {
    let expected = (true, Verdict::NotLinearizable);
    assert_eq!(read_from_partitioned_node(&[MISTAKE]), expected);
    let expected = (false, Verdict::Linearizable);
    assert_eq!(read_from_partitioned_node(&[]), expected);
}

#[test]
fn normal_workload_exposes_reads_without_a_barrier() {
    let steps = [Direction::Both, Direction::In].map(|way| Step {
        fault: Fault::Cut(Role::Follower, way),
        concurrent: None,
        duration: Duration::from_secs(3),
        recovery: Duration::ZERO,
    });
    let seed = seed();
    let staging = ClusterOptions {
        variables: &[MISTAKE],
        ..ClusterOptions::of(3)
    };
    let result = try_run_scenario(&ClientMix::MOVERS, &staging, &seed, |mut scene| {
        scene.inject(&steps);
    });
    let message = result.expect_err("reads passed no barrier").0;
    assert!(message.starts_with("NotLinearizable"), "{message}");
}

/// Pushes an image, applies `tamper`, and returns the violation that the final checks report, or an
/// empty string.
fn violation_after(
    variables: &[(&str, &str)],
    tamper: impl Fn(&TestCluster<'_>, &Owner<'_>) + Sync,
) -> String {
    let staging = ClusterOptions {
        variables,
        ..ClusterOptions::of(3)
    };
    with_nodes(&staging, |mut stage| {
        stage.settle_timeout = UPLOAD_AGE * 2;
        let common = Common::new(stage.clients());
        let mut owner = Owner::new(&common, 0, Rng::new(1));
        owner
            .push_image()
            .expect("a cluster that is whole takes a push");
        tamper(&stage, &owner);
        let result = panic::catch_unwind(AssertUnwindSafe(|| {
            finish::check(&stage, &common, &[], &[owner])
        }));
        let result = result.unwrap_or_else(|panic| Err(Violation(panic_message(&*panic))));
        result.map_or_else(|Violation(message)| message, |_| String::new())
    })
}

#[test]
fn final_checks_pass_on_a_healthy_cluster() {
    assert_eq!(violation_after(&[], |_, _| ()), "");
}

#[test]
fn final_checks_detect_a_lost_manifest() {
    let message = violation_after(&[], |stage, owner| {
        let repository = stage.group.client(1).repository(&owner.repository);
        repository
            .delete_manifest(&owner.images[0].digest)
            .expect(202);
    });
    assert!(message.contains("is not as acknowledged"), "{message}");
}

#[test]
fn final_checks_detect_a_lost_blob() {
    let message = violation_after(&[], |stage, _| {
        for file in directory::files(&stage.group.blobs().join("roadstead/v1/objects")) {
            fs::remove_file(file).expect("an object can be removed");
        }
    });
    assert!(message.contains("missing or damaged"), "{message}");
}

#[test]
fn final_checks_detect_leaked_objects() {
    let purging = "REGISTRY_STORAGE_MAINTENANCE_UPLOADPURGING_ENABLED";
    let message = violation_after(&[(purging, "false")], |stage, owner| {
        let repository = stage.group.client(1).repository(&owner.repository);
        repository
            .start_upload()
            .patch(b"nobody goes on")
            .expect(202);
    });
    assert!(message.contains("that nothing needs"), "{message}");
}

#[test]
fn final_checks_detect_diverged_states() {
    let mistake = ("ROADSTEAD_MISTAKE", "applies-at-its-own-time");
    let message = violation_after(&[mistake], |_, _| ());
    assert!(message.starts_with("states differ"), "{message}");
}
