//! A test cluster: several node processes that share one blob store.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::asked::{Asked, ask, ask_json};
use crate::folder::{self, Objects};
use crate::process::free_port;
use crate::wait::{self, LONG};
use crate::{Client, Network, Place, Registry, Setup};

/// The peer port of a node that runs in its own network namespace.
const PORT: u16 = 7400;

/// Disables the drain notice, since there is no load balancer to notify.
const AT_ONCE: &str = "drain:\n  notice: 0s";

/// A node's applied log index and the hash of its state at that index.
#[derive(Debug)]
struct State {
    index: u64,
    hash: String,
}

/// Returns the node's state hash, or the output of the failed command.
fn state(node: &Registry) -> Result<State, Asked> {
    let asked = ask(node, &["cluster", "hash", "--output", "json"]);
    if asked.code != Some(0) {
        return Err(asked);
    }
    let told: Value = serde_json::from_str(&asked.out).expect("one document");
    Ok(State {
        index: told["index"].as_u64().expect("the index of an entry"),
        hash: told["hash"].as_str().expect("a hash").to_owned(),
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
    place: Option<Place>,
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
        group.are_ready();
        group
    }

    /// Creates `count` new nodes without starting them.
    pub fn prepare(count: usize) -> Self {
        Self::prepare_with(count, |_folder| AT_ONCE.to_owned())
    }

    /// Like `prepare`, with extra lines for each node's `cluster` section. `lines` receives a
    /// directory that all nodes share, so that the configuration can refer to files in it.
    pub fn prepare_with(count: usize, lines: impl FnOnce(&Path) -> String) -> Self {
        let addresses = (0..count).map(|_| format!("127.0.0.1:{}", free_port()));
        Self::of(addresses.collect(), count, lines, |_| Self::base())
    }

    /// Like `prepare`, with each node on its own host of `network`. `setup` specifies a node's data
    /// directory and timeouts. The first `founders` nodes bootstrap the cluster, and the rest join
    /// through the first node.
    pub fn on(
        network: &Network,
        count: usize,
        founders: usize,
        setup: impl Fn(usize) -> Setup,
    ) -> Self {
        let hosts: Vec<_> = (0..count).map(|node| network.host(node)).collect();
        let addresses = hosts.iter().map(|host| format!("{}:{PORT}", host.address));
        // `insecure` is needed because the addresses are not loopback, although the network is
        // isolated. Local reads by digest during an outage may be stale, which a test cannot
        // distinguish from a bug, so `local_after` is longer than any outage here.
        let reads = "reads:\n  local_after: 10m";
        let lines = |_: &Path| format!("{AT_ONCE}\ninsecure: true\n{reads}");
        let base = |node: usize| setup(node).on(hosts[node].clone());
        Self::of(addresses.collect(), founders, lines, base)
    }

    /// Creates nodes that serve HTTPS, with extra lines in the `cluster` section.
    pub fn prepare_https(count: usize, authority: &crate::tls::Authority, lines: &str) -> Self {
        let addresses = (0..count).map(|_| format!("127.0.0.1:{}", free_port()));
        let base = |_| Self::base().with_tls(authority, "");
        Self::of(addresses.collect(), count, |_| lines.to_owned(), base)
    }

    fn of(
        addresses: Vec<String>,
        founders: usize,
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
            place: Place::if_chosen(),
            lines,
        };
        let members = format!("members: [{}]", group.addresses[..founders].join(", "));
        let join = format!("join: {}", group.addresses[0]);
        let nodes = group.addresses.iter().enumerate();
        let nodes = nodes.map(|(node, address)| {
            let others = if node < founders { &members } else { &join };
            Registry::prepare(group.setup(base(node), address, others))
        });
        group.nodes = nodes.collect();
        group
    }

    fn base() -> Setup {
        Setup::empty().with("cluster", "datadir: {folder}/metadata\nproposaltimeout: 5s")
    }

    fn setup(&self, base: Setup, address: &str, others: &str) -> Setup {
        let storage = match &self.place {
            None => format!("filesystem:\n  rootdirectory: {}", self.blobs().display()),
            // The suites test the nodes' own responses, not the store's.
            Some(place) => place.storage() + "\nredirect:\n  disable: true",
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
    pub fn add_untold(&mut self) -> usize {
        let address = format!("127.0.0.1:{}", free_port());
        let setup = self.setup(Self::base(), &address, "");
        self.nodes.push(Registry::prepare(setup));
        self.addresses.push(address);
        self.nodes.len() - 1
    }

    /// Replaces a removed node with an empty one at the same peer address, without starting it.
    pub fn renew(&mut self, node: usize) -> &mut Registry {
        let other = (node + 1) % self.addresses.len();
        let join = format!("join: {}", self.addresses[other]);
        let setup = self.setup(Self::base(), &self.addresses[node], &join);
        self.nodes[node] = Registry::prepare(setup);
        &mut self.nodes[node]
    }

    /// Waits until every started node is ready.
    #[track_caller]
    pub fn are_ready(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| node.is_started()) {
            let client = node.client();
            let come = wait::poll(LONG, || {
                let ended = node.try_wait();
                assert!(ended.is_none(), "it ended: {ended:?}\n{}", node.logs());
                client.is_ready().then_some(())
            });
            assert!(come.is_some(), "not ready after {LONG:?}\n{}", node.logs());
        }
    }

    /// Returns a node's peer address.
    pub fn address(&self, node: usize) -> &str {
        &self.addresses[node]
    }

    /// Returns a directory that all nodes share.
    pub fn folder(&self) -> &Path {
        self.blobs.path()
    }

    /// Returns a node's ID, as reported by the node.
    #[track_caller]
    pub fn id(&self, node: usize) -> String {
        let status = ask_json(&self.nodes[node], &["cluster", "status"]);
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
            nodes.find(|node| self.leads(*node))
        });
        found.expect("some node leads")
    }

    /// Returns whether the node responds and reports that it is the leader.
    pub fn leads(&self, node: usize) -> bool {
        let client = self.nodes[node].debug_client();
        let metrics = client.request("GET", "/metrics").try_send();
        metrics.is_ok_and(|answer| {
            String::from_utf8_lossy(&answer.body).contains("\nroadstead_raft_is_leader 1\n")
        })
    }

    /// Waits until all nodes have applied the same log index, then compares their state hashes.
    ///
    /// # Errors
    /// If the nodes do not converge within `limit` or their hashes differ. The message includes
    /// each node's state.
    pub fn have_one_state(&self, limit: Duration) -> Result<(), String> {
        let mut last = Vec::new();
        let settled = wait::poll(limit, || {
            last = self.nodes.iter().map(state).collect();
            let first = last.first()?.as_ref().ok()?;
            let is_same_entry = |told: &Result<State, Asked>| {
                let told = told.as_ref();
                told.is_ok_and(|told| told.index == first.index && told.index > 0)
            };
            let is_settled = last.iter().all(is_same_entry);
            is_settled.then(|| last.iter().flatten().all(|told| told.hash == first.hash))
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
        match &self.place {
            None => folder::objects(&self.blobs()),
            Some(place) => place.counted(),
        }
    }
}
