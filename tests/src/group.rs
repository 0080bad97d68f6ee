//! A test cluster: several node processes that share one blob store.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::cli::{CliOutput, run_cli, run_cli_json};
use crate::directory::{self, Objects};
use crate::process::free_port;
use crate::wait::{self, LONG};
use crate::{BucketRoot, Client, Network, Registry, Setup};

/// The peer port of a node that runs in its own network namespace.
pub(crate) const PORT: u16 = 7400;

/// Disables the drain notice, since there is no load balancer to notify.
const NO_DRAIN_NOTICE: &str = "drain:\n  notice: 0s";

/// A node's applied log index and the hash of its state at that index.
#[derive(Debug)]
struct State {
    index: u64,
    hash: String,
}

/// Returns the node's state hash, or the output of the failed command.
fn state(node: &Registry) -> Result<State, CliOutput> {
    let output = run_cli(node, &["cluster", "hash", "--output", "json"]);
    if output.code != Some(0) {
        return Err(output);
    }
    let reported: Value = serde_json::from_str(&output.stdout).expect("one document");
    Ok(State {
        index: reported["index"].as_u64().expect("the index of an entry"),
        hash: reported["hash"].as_str().expect("a hash").to_owned(),
    })
}

/// The nodes of a cluster.
#[derive(Debug)]
pub struct Group {
    /// The nodes, running or not, in creation order.
    pub nodes: Vec<Registry>,
    addresses: Vec<String>,
    blobs: TempDir,
    // Replaces the blob directory if this run stores blobs in a bucket.
    bucket_root: Option<BucketRoot>,
    // Lines added to every node's `cluster` section.
    lines: String,
}

impl Group {
    /// Starts `count` new nodes concurrently and waits until all are ready.
    #[track_caller]
    pub fn start(count: usize) -> Self {
        let mut group = Self::prepare(count);
        for node in &mut group.nodes {
            node.spawn();
        }
        group.wait_until_ready();
        group
    }

    /// Creates `count` new nodes without starting them.
    pub fn prepare(count: usize) -> Self {
        Self::prepare_with(count, |_directory| NO_DRAIN_NOTICE.to_owned())
    }

    /// Like `prepare`, with extra lines for each node's `cluster` section. `lines` receives a
    /// directory that all nodes share, so that the configuration can refer to files in it.
    pub fn prepare_with(count: usize, lines: impl FnOnce(&Path) -> String) -> Self {
        let addresses = (0..count).map(|_| format!("127.0.0.1:{}", free_port()));
        Self::of(addresses.collect(), count, lines, |_| Self::base())
    }

    /// Like `prepare`, with each node on its own host of `network`. `setup` specifies a node's data
    /// directory and timeouts. The first `bootstrap_nodes` nodes bootstrap the cluster, and the rest join
    /// through the first node.
    pub fn on(
        network: &Network,
        count: usize,
        bootstrap_nodes: usize,
        setup: impl Fn(usize) -> Setup,
    ) -> Self {
        let hosts: Vec<_> = (0..count).map(|node| network.host(node)).collect();
        let addresses = hosts.iter().map(|host| format!("{}:{PORT}", host.address));
        // `insecure` is needed because the addresses are not loopback, although the network is
        // isolated. Local reads by digest during an outage may be stale, which a test cannot
        // distinguish from a bug, so `local_after` is longer than any outage here.
        let reads = "reads:\n  local_after: 10m";
        let lines = |_: &Path| format!("{NO_DRAIN_NOTICE}\ninsecure: true\n{reads}");
        let base = |node: usize| setup(node).on(hosts[node].clone());
        Self::of(addresses.collect(), bootstrap_nodes, lines, base)
    }

    /// Creates nodes that serve HTTPS, with extra lines in the `cluster` section.
    pub fn prepare_https(count: usize, authority: &crate::tls::Authority, lines: &str) -> Self {
        let addresses = (0..count).map(|_| format!("127.0.0.1:{}", free_port()));
        let base = |_| Self::base().with_tls(authority, "");
        Self::of(addresses.collect(), count, |_| lines.to_owned(), base)
    }

    /// Like `prepare`, with changes to the setup of each node.
    pub fn prepare_each(count: usize, change: impl Fn(usize, Setup) -> Setup) -> Self {
        let addresses = (0..count).map(|_| format!("127.0.0.1:{}", free_port()));
        let base = |node| change(node, Self::base());
        Self::of(
            addresses.collect(),
            count,
            |_| NO_DRAIN_NOTICE.to_owned(),
            base,
        )
    }

    fn of(
        addresses: Vec<String>,
        bootstrap_nodes: usize,
        lines: impl FnOnce(&Path) -> String,
        base: impl Fn(usize) -> Setup,
    ) -> Self {
        let blobs = tempfile::Builder::new()
            .prefix("roadstead-blobs-")
            .permissions(fs::Permissions::from_mode(0o755))
            .tempdir()
            .expect("a temporary folder can be made");
        let lines = lines(blobs.path());
        let mut group = Self {
            nodes: Vec::new(),
            addresses,
            blobs,
            bucket_root: BucketRoot::if_enabled(),
            lines,
        };
        let members = format!(
            "members: [{}]",
            group.addresses[..bootstrap_nodes].join(", ")
        );
        let join = format!("join: {}", group.addresses[0]);
        let nodes = group.addresses.iter().enumerate();
        let nodes = nodes.map(|(node, address)| {
            let others = if node < bootstrap_nodes {
                &members
            } else {
                &join
            };
            Registry::prepare(group.setup(base(node), address, others))
        });
        group.nodes = nodes.collect();
        group
    }

    fn base() -> Setup {
        Setup::empty().with("cluster", "datadir: {folder}/metadata\nproposaltimeout: 5s")
    }

    fn setup(&self, base: Setup, address: &str, others: &str) -> Setup {
        let storage = match &self.bucket_root {
            None => format!("filesystem:\n  rootdirectory: {}", self.blobs().display()),
            // The suites test the nodes' own responses, not the store's.
            Some(bucket_root) => bucket_root.storage() + "\nredirect:\n  disable: true",
        };
        base.with("http", "addr: {host}:{port}")
            .with_debug()
            .with("storage", &storage)
            .with("storage", "delete:\n  enabled: true")
            .with("cluster", "name: test")
            .with("cluster", &format!("listen: {address}\n{others}"))
            .with("cluster", &self.lines)
    }

    /// Adds a node that will join through the first node, without starting it.
    pub fn add(&mut self) -> &mut Registry {
        let address = format!("127.0.0.1:{}", free_port());
        let join = format!("join: {}", self.addresses[0]);
        let node = Registry::prepare(self.setup(Self::base(), &address, &join));
        self.addresses.push(address);
        self.nodes.push(node);
        self.nodes.last_mut().expect("it was just added")
    }

    /// Adds a node with no `join` or `members` setting, without starting it. Returns its index.
    pub fn add_without_join(&mut self) -> usize {
        let address = format!("127.0.0.1:{}", free_port());
        let setup = self.setup(Self::base(), &address, "");
        self.nodes.push(Registry::prepare(setup));
        self.addresses.push(address);
        self.nodes.len() - 1
    }

    /// Replaces a removed node with an empty one at the same peer address, without starting it.
    pub fn replace(&mut self, node: usize) -> &mut Registry {
        let other = (node + 1) % self.addresses.len();
        let join = format!("join: {}", self.addresses[other]);
        let setup = self.setup(Self::base(), &self.addresses[node], &join);
        self.nodes[node] = Registry::prepare(setup);
        &mut self.nodes[node]
    }

    /// Waits until every started node is ready.
    #[track_caller]
    pub fn wait_until_ready(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| node.is_started()) {
            let client = node.client();
            let ready = wait::poll(LONG, || {
                let ended = node.try_wait();
                assert!(ended.is_none(), "it ended: {ended:?}\n{}", node.logs());
                client.is_ready().then_some(())
            });
            assert!(ready.is_some(), "not ready after {LONG:?}\n{}", node.logs());
        }
    }

    /// Returns a node's peer address.
    pub fn address(&self, node: usize) -> &str {
        &self.addresses[node]
    }

    /// Returns the name that messages give a running node.
    pub fn name(&self, node: usize) -> String {
        format!("node {} at {}", self.id(node), self.address(node))
    }

    /// Returns a directory that all nodes share.
    pub fn directory(&self) -> &Path {
        self.blobs.path()
    }

    /// Returns a node's ID, as reported by the node.
    #[track_caller]
    pub fn id(&self, node: usize) -> String {
        let status = run_cli_json(&self.nodes[node], &["cluster", "status"]);
        status["answered_by"].to_string()
    }

    /// Returns a client for one node.
    pub fn client(&self, node: usize) -> Client {
        self.nodes[node].client()
    }

    /// Waits until a node's metrics report that it is the leader, and returns its index.
    ///
    /// # Panics
    /// If no leader is elected in time.
    #[track_caller]
    pub fn leader(&self) -> usize {
        let found = wait::poll(LONG, || {
            let mut nodes = 0..self.nodes.len();
            nodes.find(|node| self.is_leader(*node))
        });
        found.expect("some node leads")
    }

    /// Returns whether the node responds and reports that it is the leader.
    pub fn is_leader(&self, node: usize) -> bool {
        let client = self.nodes[node].debug_client();
        let metrics = client.request("GET", "/metrics").try_send();
        metrics.is_ok_and(|response| {
            String::from_utf8_lossy(&response.body).contains("\nroadstead_raft_is_leader 1\n")
        })
    }

    /// Waits until all nodes have applied the same log index, then compares their state hashes.
    ///
    /// # Errors
    /// If the nodes do not converge within `limit` or their hashes differ. The message includes
    /// each node's state.
    pub fn check_convergence(&self, limit: Duration) -> Result<(), String> {
        let mut last = Vec::new();
        let settled = wait::poll(limit, || {
            last = self.nodes.iter().map(state).collect();
            let first = last.first()?.as_ref().ok()?;
            let is_same_entry = |reported: &Result<State, CliOutput>| {
                let reported = reported.as_ref();
                reported.is_ok_and(|reported| reported.index == first.index && reported.index > 0)
            };
            let is_settled = last.iter().all(is_same_entry);
            is_settled.then(|| {
                last.iter()
                    .flatten()
                    .all(|reported| reported.hash == first.hash)
            })
        });
        match settled {
            Some(true) => Ok(()),
            Some(false) => Err(format!("states differ at the same entry: {last:?}")),
            None => Err(format!("nodes do not apply the same entries: {last:?}")),
        }
    }

    /// Returns the root directory of the shared blob store.
    pub fn blobs(&self) -> PathBuf {
        self.blobs.path().join("blobs")
    }

    /// Counts the objects in the shared store.
    pub fn objects(&self) -> Objects {
        match &self.bucket_root {
            None => directory::objects(&self.blobs()),
            Some(bucket_root) => bucket_root.count_objects(),
        }
    }
}
