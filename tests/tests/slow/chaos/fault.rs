//! Temporary faults that affect one node or all nodes, and schedules of them.

use std::time::{Duration, Instant};

use roadstead_tests::network::Impairment;
use roadstead_tests::{Rng, fixture, wait};
use rustix::process::Signal;
use serde_json::json;

use super::stage::{PADDING, TestCluster};

/// The size of a padding manifest.
const PADDING_BYTES: usize = 1 << 20;

/// The write latency of a slow disk: longer than the heartbeat interval, but shorter than the
/// election timeout.
const SLOW: Duration = Duration::from_millis(250);

/// The longest round trip that the default timers support.
pub(super) const DELAY: Impairment = Impairment::Delay { round_trip_ms: 200 };
/// A round trip at which responses arrive after their timeouts, or after an election.
pub(super) const LONG_DELAY: Impairment = Impairment::Delay {
    round_trip_ms: 2_500,
};
pub(super) const LOSS: Impairment = Impairment::Loss { percent: 5 };
/// A loss at which connections stall for seconds.
pub(super) const HEAVY_LOSS: Impairment = Impairment::Loss { percent: 30 };
/// A link whose queue is smaller than one chunk of an upload.
pub(super) const NARROW: Impairment = Impairment::Narrow {
    kbit_per_second: 2_000,
};

/// The target of a fault.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Role {
    /// The node that is the leader when the fault starts.
    Leader,
    /// Any other node.
    Follower,
}

/// The direction in which a node's traffic is blocked.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Direction {
    Both,
    /// The node receives nothing from its peers.
    In,
    /// The peers receive nothing from the node.
    Out,
}

/// A fault to inject.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Fault {
    /// Sends `SIGKILL`, and restarts the node when the fault ends.
    Kill(Role),
    /// Like `Kill`, for all nodes simultaneously.
    KillAll,
    /// Sends `SIGSTOP`, and `SIGCONT` when the fault ends.
    Pause(Role),
    /// Partitions the node from all peers. Clients can still reach it. Ending one partition heals
    /// all.
    Cut(Role, Direction),
    /// Partitions the node from one peer. The other nodes can reach both.
    CutPair(Role, Direction),
    /// Fills the node's metadata disk.
    Fill(Role),
    /// Blocks all writes to the node's metadata disk.
    Stall(Role),
    /// Like `Stall`, but the disk is thawed about a tenth of the time.
    Slow(Role),
    /// Partitions the node and one peer, which can still reach each other, from the rest.
    CutTwo(Role),
    /// Impairs the node's link. Ending one impairment repairs all of its kind.
    Impair(Role, Impairment),
    /// Like `Impair`, for the links of all nodes.
    ImpairAll(Impairment),
}

/// One step of a schedule: a fault, its duration, and the fault-free period after it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) fault: Fault,
    /// A concurrent fault on another node, during the middle third of this one.
    pub(super) concurrent: Option<Fault>,
    pub(super) duration: Duration,
    pub(super) recovery: Duration,
}

const ROLES: [Role; 2] = [Role::Leader, Role::Follower];
const DIRECTIONS: [Direction; 3] = [Direction::Both, Direction::In, Direction::Out];
const IMPAIRMENTS: [Impairment; 5] = [DELAY, LONG_DELAY, LOSS, HEAVY_LOSS, NARROW];

fn random_fault(rng: &mut Rng) -> Fault {
    let role = ROLES[rng.below(ROLES.len())];
    let direction = DIRECTIONS[rng.below(DIRECTIONS.len())];
    let impairment = IMPAIRMENTS[rng.below(IMPAIRMENTS.len())];
    match rng.below(100) {
        0..19 => Fault::Kill(role),
        19..24 => Fault::KillAll,
        24..39 => Fault::Pause(role),
        39..56 => Fault::Cut(role, direction),
        56..62 => Fault::CutPair(role, direction),
        62..67 => Fault::Fill(role),
        67..71 => Fault::Stall(role),
        71..75 => Fault::Slow(role),
        75..91 => Fault::Impair(role, impairment),
        _ => Fault::ImpairAll(impairment),
    }
}

/// Generates a random schedule that lasts at least `length`.
pub(super) fn schedule(rng: &mut Rng, length: Duration) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut taken = Duration::ZERO;
    while taken < length {
        let fault = random_fault(rng);
        // Covers both faults that are too short to be noticed and ones that cause an election.
        let mut duration = Duration::from_millis(200 + rng.below(5_800) as u64);
        // The excluded faults do their own waiting, so they cannot have a concurrent fault.
        let allows_concurrent = !matches!(fault, Fault::KillAll | Fault::Fill(_) | Fault::Slow(_));
        let concurrent =
            (allows_concurrent && rng.percent(30)).then(|| random_concurrent_fault(rng));
        if concurrent.is_some() {
            // Allow for one election before the concurrent fault and another during it.
            duration += Duration::from_secs(6);
        }
        let recovery = Duration::from_millis(rng.below(2_500) as u64);
        taken += duration + recovery;
        steps.push(Step {
            fault,
            concurrent,
            duration,
            recovery,
        });
    }
    steps
}

fn random_concurrent_fault(rng: &mut Rng) -> Fault {
    let direction = DIRECTIONS[rng.below(DIRECTIONS.len())];
    let impairment = IMPAIRMENTS[rng.below(IMPAIRMENTS.len())];
    match rng.below(4) {
        0 => Fault::Kill(Role::Follower),
        1 => Fault::Pause(Role::Follower),
        2 => Fault::Cut(Role::Follower, direction),
        _ => Fault::Impair(Role::Follower, impairment),
    }
}

impl TestCluster<'_> {
    fn target(&self, role: Role, rng: &mut Rng) -> usize {
        let leader = self.group.leader();
        match role {
            Role::Leader => leader,
            Role::Follower => {
                let followers = self.others(leader);
                followers[rng.below(followers.len())]
            }
        }
    }

    pub(super) fn cut(&self, node: usize, others: &[usize], direction: Direction) {
        for other in others {
            if direction != Direction::Out {
                self.network.cut(*other, node);
            }
            if direction != Direction::In {
                self.network.cut(node, *other);
            }
        }
    }

    /// Pushes a large manifest through a node other than `excluded`, which forces every node to write
    /// it.
    fn pad(&mut self, excluded: usize) {
        self.padding += 1;
        let others = self.others(excluded);
        let client = self.group.client(others[self.padding % others.len()]);
        let padding = fixture::index(&[])
            .with(
                "annotations",
                json!({ "padding": "x".repeat(PADDING_BYTES) }),
            )
            .with("number", json!(self.padding));
        let path = format!("manifests/t{}", self.padding);
        let request = client.repository(PADDING).request("PUT", &path);
        let request = request.header("content-type", &padding.media_type);
        // No check depends on the outcome.
        let _ = request.body(padding.bytes()).try_send();
    }

    /// Injects a fault, waits for its duration and heals it. Reports its start and end to `report`.
    pub(super) fn inject(
        &mut self,
        step: &Step,
        rng: &mut Rng,
        is_over: &dyn Fn() -> bool,
        report: &dyn Fn(String),
    ) {
        self.inject_avoiding(None, step, rng, is_over, report);
    }

    /// Like `inject`, but avoids the node in `faulty_node`, which already has a fault.
    fn inject_avoiding(
        &mut self,
        faulty_node: Option<usize>,
        step: &Step,
        rng: &mut Rng,
        is_over: &dyn Fn() -> bool,
        report: &dyn Fn(String),
    ) {
        let fault = step.fault;
        let node = match (faulty_node, fault) {
            // Pick at random, because finding the current leader may take a long time.
            (Some(faulty_node), _) => {
                let left = self.others(faulty_node);
                left[rng.below(left.len())]
            }
            (None, Fault::KillAll) => 0,
            // A concurrent fault avoids this node, and can affect the leader or a follower.
            (None, Fault::ImpairAll(_)) => rng.below(self.nodes()),
            (
                None,
                Fault::Kill(role)
                | Fault::Pause(role)
                | Fault::Cut(role, _)
                | Fault::CutPair(role, _)
                | Fault::Fill(role)
                | Fault::Stall(role)
                | Fault::Slow(role)
                | Fault::CutTwo(role)
                | Fault::Impair(role, _),
            ) => self.target(role, rng),
        };
        report(format!("{fault:?} on node {node} for {:?}", step.duration));
        self.faults += 1;
        match fault {
            Fault::Kill(_) => {
                self.group.nodes[node].kill();
                self.sustain(node, step, rng, is_over, report);
                self.restart(node);
            }
            Fault::KillAll => {
                for node in &mut self.group.nodes {
                    node.kill();
                }
                wait::sleep_unless(step.duration, is_over);
                for node in &mut self.group.nodes {
                    node.spawn();
                }
            }
            Fault::Pause(_) => {
                self.group.nodes[node].signal(Signal::STOP);
                self.sustain(node, step, rng, is_over, report);
                self.group.nodes[node].signal(Signal::CONT);
            }
            Fault::Cut(_, direction) => {
                self.cut(node, &self.others(node), direction);
                self.sustain(node, step, rng, is_over, report);
                self.network.heal();
            }
            Fault::CutPair(_, direction) => {
                let others = self.others(node);
                let other = others[rng.below(others.len())];
                self.cut(node, &[other], direction);
                self.sustain(node, step, rng, is_over, report);
                self.network.heal();
            }
            Fault::Fill(_) => {
                self.disks[node].fill();
                // Existing files can still absorb some writes, so write a lot of data.
                let has_ended = wait::poll(step.duration, || {
                    self.pad(node);
                    let ended = self.group.nodes[node].try_wait();
                    (ended.is_some() || is_over()).then_some(ended.is_some())
                });
                self.free_disk(node);
                if has_ended == Some(true) {
                    report(format!("node {node} has ended on its full disk"));
                    self.disk_full_exits += 1;
                    self.restart(node);
                }
            }
            Fault::Stall(_) => {
                let frozen = self.disks[node].freeze();
                self.sustain(node, step, rng, is_over, report);
                frozen.thaw();
            }
            Fault::Slow(_) => {
                let began = Instant::now();
                while began.elapsed() < step.duration && !is_over() {
                    let frozen = self.disks[node].freeze();
                    wait::sleep_unless(SLOW, is_over);
                    frozen.thaw();
                    wait::sleep_unless(SLOW / 10, is_over);
                }
            }
            Fault::CutTwo(_) => {
                let mut rest = self.others(node);
                let other = rest.swap_remove(rng.below(rest.len()));
                for one in [node, other] {
                    self.cut(one, &rest, Direction::Both);
                }
                self.sustain(node, step, rng, is_over, report);
                self.network.heal();
            }
            Fault::Impair(_, impairment) => {
                self.network.impair(&[node], impairment);
                self.sustain(node, step, rng, is_over, report);
                self.network.repair(impairment);
            }
            Fault::ImpairAll(impairment) => {
                let all = Vec::from_iter(0..self.nodes());
                self.network.impair(&all, impairment);
                self.sustain(node, step, rng, is_over, report);
                self.network.repair(impairment);
            }
        }
        report(format!("{fault:?} on node {node} is over"));
    }

    /// Waits for the step's duration, and injects its concurrent fault if it has one.
    fn sustain(
        &mut self,
        node: usize,
        step: &Step,
        rng: &mut Rng,
        is_over: &dyn Fn() -> bool,
        report: &dyn Fn(String),
    ) {
        let Some(fault) = step.concurrent else {
            wait::sleep_unless(step.duration, is_over);
            return;
        };
        let part = step.duration / 3;
        let inner = Step {
            fault,
            concurrent: None,
            duration: part,
            recovery: Duration::ZERO,
        };
        wait::sleep_unless(part, is_over);
        self.inject_avoiding(Some(node), &inner, rng, is_over, report);
        wait::sleep_unless(part, is_over);
    }
}

#[test]
fn same_seed_gives_the_same_schedule() {
    let text = |seed| {
        let length = Duration::from_secs(300);
        let steps = schedule(&mut Rng::new(seed), length);
        let taken: Duration = steps.iter().map(|step| step.duration + step.recovery).sum();
        assert!(taken >= length, "{taken:?}");
        format!("{steps:?}")
    };
    assert_eq!(text(1), text(1));
    assert_ne!(text(1), text(2));
}
