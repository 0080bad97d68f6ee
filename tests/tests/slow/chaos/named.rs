//! Fixed scenarios, each of which injects one kind of fault where it does the most harm.

use std::time::Duration;

use super::fault::{DELAY, Direction, Fault, HEAVY_LOSS, LONG_DELAY, LOSS, NARROW, Role, Step};
use super::run::{run_scenario, run_schedule, seed};
use super::stage::ClusterOptions;

const NODES: usize = 3;

fn step(fault: Fault, duration_ms: u64, recovery_ms: u64) -> Step {
    Step {
        fault,
        concurrent: None,
        duration: Duration::from_millis(duration_ms),
        recovery: Duration::from_millis(recovery_ms),
    }
}

#[test]
fn leader_is_killed_repeatedly() {
    let kill = Fault::Kill(Role::Leader);
    let steps = [(100, 1_500), (3_000, 500), (500, 0), (1_500, 1_000)];
    let steps = steps.map(|(duration, recovery)| step(kill, duration, recovery));
    run_schedule("leader killed", NODES, &seed(), |_| steps.to_vec());
}

#[test]
fn leader_is_paused_and_resumed() {
    let pause = Fault::Pause(Role::Leader);
    // Pauses both shorter and longer than the election timeout.
    let steps = [(600, 500), (4_000, 1_000), (5_000, 1_000)];
    let steps = steps.map(|(duration, recovery)| step(pause, duration, recovery));
    run_schedule("leader paused", NODES, &seed(), |_| steps.to_vec());
}

#[test]
fn minority_is_partitioned() {
    let cut = |direction| Fault::Cut(Role::Follower, direction);
    let steps = [
        step(cut(Direction::Both), 4_000, 500),
        step(cut(Direction::In), 4_000, 500),
        step(cut(Direction::Out), 4_000, 1_000),
    ];
    run_schedule("minority cut off", NODES, &seed(), |_| steps.to_vec());
}

#[test]
fn leader_is_partitioned() {
    let cut = |direction| Fault::Cut(Role::Leader, direction);
    let steps = [
        step(cut(Direction::Both), 5_000, 500),
        step(cut(Direction::In), 5_000, 500),
        step(cut(Direction::Out), 5_000, 1_000),
    ];
    run_schedule("leader cut off", NODES, &seed(), |_| steps.to_vec());
}

/// The leader's clock is an hour ahead and a follower's an hour behind during a leader change.
/// Correcting the clocks then causes another jump.
#[test]
fn clocks_are_skewed_by_an_hour() {
    let staging = ClusterOptions {
        has_clocks: true,
        ..ClusterOptions::of(3)
    };
    run_scenario("clocks", &staging, &seed(), |mut scene| {
        let kill = [step(Fault::Kill(Role::Leader), 1_500, 1_500)];
        let leader = scene.stage.group.leader();
        let follower = scene.stage.others(leader)[0];
        scene.report("two clocks are an hour off");
        scene.stage.set_clock(leader, "+1h");
        scene.stage.set_clock(follower, "-1h");
        scene.wait(Duration::from_secs(3));
        let hours = [leader, follower].map(|node| {
            let response = scene.stage.group.client(node).get("/livez");
            let hour = response.header("date").split(' ').nth(4);
            hour.and_then(|time| time.split(':').next())
                .map(str::to_owned)
        });
        assert_ne!(hours[0], hours[1], "they go by the same clock");
        scene.inject(&kill);
        scene.report("all clocks are right");
        for node in [leader, follower] {
            scene.stage.set_clock(node, "+0");
        }
        scene.wait(Duration::from_secs(1));
        scene.inject(&kill);
    });
}

/// Two of three nodes fail, so there is no quorum until one returns.
#[test]
fn two_of_three_nodes_fail_concurrently() {
    let with = |fault, concurrent| Step {
        concurrent: Some(concurrent),
        ..step(fault, 7_500, 500)
    };
    let steps = [
        with(Fault::Pause(Role::Leader), Fault::Kill(Role::Follower)),
        with(
            Fault::Cut(Role::Leader, Direction::Both),
            Fault::Pause(Role::Follower),
        ),
        with(
            Fault::Kill(Role::Leader),
            Fault::Cut(Role::Follower, Direction::In),
        ),
    ];
    run_schedule("two lost", NODES, &seed(), |_| steps.to_vec());
}

/// The other three nodes keep the quorum. In the last step, one more node is killed as well.
#[test]
fn two_of_five_nodes_are_partitioned() {
    let steps = [
        step(Fault::CutTwo(Role::Leader), 5_000, 500),
        step(Fault::CutTwo(Role::Follower), 4_000, 500),
        Step {
            concurrent: Some(Fault::Kill(Role::Follower)),
            ..step(Fault::CutTwo(Role::Leader), 6_000, 500)
        },
    ];
    run_schedule("two of five cut off", 5, &seed(), |_| steps.to_vec());
}

/// The leader has no quorum, but still reaches one of the three voters that could elect another.
#[test]
fn three_of_five_nodes_replace_a_leader_without_a_quorum() {
    let options = ClusterOptions::of(5);
    run_scenario("leader cut off from two", &options, &seed(), |mut scene| {
        let leader = scene.stage.group.leader();
        let others = scene.stage.others(leader);
        let (killed, connected, unreachable) = (others[0], &others[1..], &others[2..]);
        scene.report(&format!("node {killed} is killed"));
        scene.stage.group.nodes[killed].kill();
        scene.expect_writes(connected);
        scene.report(&format!("node {leader} is cut off from {unreachable:?}"));
        scene.stage.cut(leader, unreachable, Direction::Both);
        scene.expect_writes(connected);
        // The former leader can still reach a voter, and must not disrupt its successor.
        scene.wait(Duration::from_secs(5));
        scene.expect_writes(connected);
        let group = &scene.stage.group;
        assert!(connected.iter().any(|node| group.is_leader(*node)));
        scene.stage.restart(killed);
    });
}

/// The cluster may be unavailable, but late and repeated messages must do no harm.
#[test]
fn links_are_too_bad_for_the_timers() {
    let steps = [LONG_DELAY, HEAVY_LOSS].map(|impairment| {
        [
            step(Fault::Impair(Role::Leader, impairment), 5_000, 500),
            step(Fault::Impair(Role::Follower, impairment), 3_000, 500),
            step(Fault::ImpairAll(impairment), 5_000, 1_000),
        ]
    });
    run_schedule("bad links", NODES, &seed(), |_| steps.concat());
}

#[test]
fn a_node_fails_while_a_link_is_impaired() {
    let faults = [
        (
            Fault::Impair(Role::Leader, DELAY),
            Fault::Kill(Role::Follower),
        ),
        (
            Fault::Impair(Role::Follower, LOSS),
            Fault::Stall(Role::Follower),
        ),
        (Fault::ImpairAll(NARROW), Fault::Pause(Role::Follower)),
        (
            Fault::Cut(Role::Leader, Direction::Out),
            Fault::Impair(Role::Follower, DELAY),
        ),
    ];
    let steps = faults.map(|(fault, concurrent)| Step {
        concurrent: Some(concurrent),
        ..step(fault, 7_500, 500)
    });
    run_schedule("link and node", NODES, &seed(), |_| steps.to_vec());
}

#[test]
fn all_nodes_are_killed_simultaneously() {
    let steps = [(200, 2_500), (1_000, 1_000), (0, 500), (500, 2_000)];
    let steps = steps.map(|(duration, recovery)| step(Fault::KillAll, duration, recovery));
    run_schedule("all killed", NODES, &seed(), |_| steps.to_vec());
}

#[test]
fn disks_fill_up_stall_and_slow_down() {
    let steps = [
        step(Fault::Fill(Role::Follower), 2_000, 500),
        step(Fault::Stall(Role::Leader), 4_000, 500),
        step(Fault::Fill(Role::Leader), 2_000, 1_000),
        step(Fault::Stall(Role::Follower), 3_000, 500),
        step(Fault::Slow(Role::Leader), 4_000, 500),
        step(Fault::Slow(Role::Follower), 4_000, 500),
    ];
    run_schedule("disks", NODES, &seed(), |_| steps.to_vec());
}
