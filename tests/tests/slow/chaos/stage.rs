//! A cluster in which each node has its own network namespace and disk.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use roadstead_tests::cli::run_cli;
use roadstead_tests::wait::{self, LONG};
use roadstead_tests::{Client, Group, Mount, Network, Setup};
use serde_json::Value;

/// The client timeout, which normally exceeds the time a node takes to report that it is
/// unavailable.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(6);
/// The size of each node's disk: enough for both write-ahead logs, and small enough to fill quickly.
const DISK_BYTES: u64 = 384 << 20;

/// `gc.grace`: the minimum time that a blob stays usable after a client has seen it.
pub(super) const GRACE: Duration = Duration::from_secs(1);
/// The idle time after which an upload may be purged.
pub(super) const UPLOAD_AGE: Duration = Duration::from_secs(10);

/// The default for `TestCluster::settle_timeout`, far longer than necessary.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The repository for padding manifests, which exist only to use disk space.
pub(super) const PADDING: &str = "padding";

/// Messages with which a node exits because of a transient condition.
const TRANSIENT_EXITS: [&str; 2] = [
    "roadstead: the cluster did not respond within",
    "roadstead: the cluster has no leader or no quorum",
];
const FULL: &str = "No space left";

const CLUSTER: &str = "\
proposaltimeout: 3s";

const COLLECTION: &str = "\
grace: 1s
readingdelay: 0s
rate: 100000
sweep: 2s";

const NO_OFFSET: &str = "+0";

const STORAGE: &str = "\
maintenance:
  uploadpurging:
    enabled: true
    age: 10s
    interval: 1s";

/// The options for starting a cluster.
#[derive(Debug, Clone, Copy)]
pub(super) struct ClusterOptions<'v> {
    pub(super) nodes: usize,
    /// The number of nodes that bootstrap the cluster. The others join later.
    pub(super) bootstrap_nodes: usize,
    /// Environment variables for every node.
    pub(super) variables: &'v [(&'v str, &'v str)],
    /// Whether each node's clock can be set.
    pub(super) has_clocks: bool,
}

impl ClusterOptions<'_> {
    pub(super) const fn of(nodes: usize) -> Self {
        Self {
            nodes,
            bootstrap_nodes: nodes,
            variables: &[],
            has_clocks: false,
        }
    }
}

/// A running cluster.
#[derive(Debug)]
pub(super) struct TestCluster<'n> {
    pub(super) network: &'n Network,
    pub(super) group: Group,
    // Dropped after the nodes, which write to the disks until they exit.
    pub(super) disks: Vec<Mount>,
    /// How long to wait for the cluster to settle. It exceeds the lifetime of an abandoned upload
    /// and a full GC cycle.
    pub(super) settle_timeout: Duration,
    /// The number of faults and other changes so far.
    pub(super) faults: usize,
    /// The number of starts that failed transiently and were retried.
    pub(super) failed_starts: usize,
    /// The number of times that a node exited because its disk was full.
    pub(super) disk_full_exits: usize,
    /// The number of padding manifests sent.
    pub(super) padding: usize,
}

/// Starts the bootstrap nodes and runs `test` against the cluster.
pub(super) fn with_nodes<T: Send>(
    options: &ClusterOptions<'_>,
    test: impl FnOnce(TestCluster<'_>) -> T + Send,
) -> T {
    let ClusterOptions {
        nodes,
        bootstrap_nodes,
        variables,
        has_clocks,
    } = *options;
    Network::with(nodes, CLIENT_TIMEOUT, |network| {
        let disks: Vec<_> = (0..nodes).map(|_| Mount::ext4(DISK_BYTES)).collect();
        let mut group = Group::on(network, nodes, bootstrap_nodes, |node| {
            let data = data(&disks[node]);
            let setup = Setup::empty()
                .with("cluster", CLUSTER)
                .with("cluster", &format!("datadir: {}", data.display()))
                .with("storage", STORAGE)
                .with("gc", COLLECTION);
            let with = |setup: Setup, (name, value): &(&str, &str)| setup.variable(name, value);
            let setup = variables.iter().fold(setup, with);
            if has_clocks {
                set_clock(&disks[node], NO_OFFSET);
                setup.with_clock(&clock(&disks[node]))
            } else {
                setup
            }
        });
        for node in &mut group.nodes[..bootstrap_nodes] {
            node.spawn();
        }
        group.wait_until_ready();
        test(TestCluster {
            network,
            group,
            disks,
            settle_timeout: SETTLE_TIMEOUT,
            faults: 0,
            failed_starts: 0,
            disk_full_exits: 0,
            padding: 0,
        })
    })
}

/// Returns a node's metadata directory.
fn data(disk: &Mount) -> PathBuf {
    disk.path().join("metadata")
}

/// Returns the file that holds a node's clock offset, if its clock can be set.
fn clock(disk: &Mount) -> PathBuf {
    disk.path().join("clock")
}

fn set_clock(disk: &Mount, offset: &str) {
    // Replace the file atomically, because libfaketime reads it constantly.
    let fresh = disk.path().join("clock.fresh");
    fs::write(&fresh, offset).expect("a clock can be written");
    fs::rename(&fresh, clock(disk)).expect("a clock can be set");
}

impl TestCluster<'_> {
    pub(super) fn nodes(&self) -> usize {
        self.group.nodes.len()
    }

    /// Returns all nodes except one.
    pub(super) fn others(&self, excluded: usize) -> Vec<usize> {
        (0..self.nodes()).filter(|node| *node != excluded).collect()
    }

    pub(super) fn clients(&self) -> Vec<Client> {
        (0..self.nodes())
            .map(|node| self.group.client(node))
            .collect()
    }

    /// Sets a node's clock offset, such as `-1h`.
    pub(super) fn set_clock(&self, node: usize, offset: &str) {
        set_clock(&self.disks[node], offset);
    }

    /// Kills a node and deletes its metadata.
    pub(super) fn wipe(&mut self, node: usize) {
        self.group.nodes[node].kill();
        fs::remove_dir_all(data(&self.disks[node])).expect("its folder can be removed");
    }

    /// Starts a stopped, empty node so that it joins through node `by`.
    pub(super) fn join(&mut self, node: usize, by: usize) {
        let config = self.group.nodes[node].config();
        let text = fs::read_to_string(config).expect("its configuration can be read");
        let is_about_others = |line: &str| {
            let line = line.trim_start();
            line.starts_with("members:") || line.starts_with("join:")
        };
        let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
        for line in lines.iter_mut().filter(|line| is_about_others(line)) {
            *line = format!("  join: {}", self.group.address(by));
        }
        self.group.nodes[node].write_config(&lines.join("\n"));
        self.group.nodes[node].spawn();
    }

    /// Waits until node `via` reports `count` voters.
    #[track_caller]
    pub(super) fn wait_for_voters(&mut self, count: usize, via: usize) {
        let voting = wait::poll(LONG, || {
            self.restart_exited_nodes();
            let output = run_cli(
                &self.group.nodes[via],
                &["cluster", "status", "--output", "json"],
            );
            let status: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
            let members = status["members"].as_array().into_iter().flatten();
            let voters = members.filter(|member| member["is_voter"] == true).count();
            (voters == count).then_some(())
        });
        let logs = || self.logs();
        assert!(voting.is_some(), "not {count} voters\n{}", logs());
    }

    /// Restarts a node that was killed or has exited.
    pub(super) fn restart(&mut self, node: usize) {
        self.group.nodes[node].kill();
        self.group.nodes[node].spawn();
    }

    /// Restarts nodes that exited for lack of a quorum at startup or of disk space, as a service
    /// manager would. Any other exit fails the test.
    #[track_caller]
    pub(super) fn restart_exited_nodes(&mut self) {
        for node in 0..self.nodes() {
            let registry = &mut self.group.nodes[node];
            if !registry.is_started() {
                continue;
            }
            if let Some(status) = registry.try_wait() {
                let stderr = registry.stderr();
                if stderr.contains(FULL) {
                    self.disk_full_exits += 1;
                } else {
                    let has_given_up = TRANSIENT_EXITS.iter().any(|words| stderr.contains(words));
                    let logs = registry.logs();
                    assert!(has_given_up, "node {node} has ended with {status}\n{logs}");
                    self.failed_starts += 1;
                }
                self.restart(node);
            }
        }
    }

    /// Heals all partitions, and waits until every node is ready and there is a leader.
    #[track_caller]
    pub(super) fn heal(&mut self) {
        self.network.heal();
        let clients = self.clients();
        let are_ready = wait::poll(LONG, || {
            self.restart_exited_nodes();
            clients.iter().all(Client::is_ready).then_some(())
        });
        assert!(
            are_ready.is_some(),
            "not ready after {LONG:?}\n{}",
            self.logs()
        );
        self.group.leader();
    }

    /// Returns the tail of each node's log.
    pub(super) fn logs(&self) -> String {
        let logs = self.group.nodes.iter().enumerate();
        let logs = logs.map(|(node, registry)| format!("node {node}:\n{}", registry.logs()));
        logs.collect()
    }

    /// Deletes the file that fills a node's disk.
    pub(super) fn free_disk(&self, node: usize) {
        let filler = self.disks[node].path().join("filler");
        fs::remove_file(filler).expect("the filler can be removed");
    }
}
