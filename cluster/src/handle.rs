//! `Metadata`, the handle that proposes commands and reads the state.
//!
//! It is cheap to clone and usable from any runtime. Raft runs on the runtime that called `open`.

mod archive;
mod backup;
mod copy;
mod describe;
mod failover;
mod fence;
mod files;
mod forward;
mod group;
mod leader;
mod level;
mod members;
mod ownership;
mod passed;
mod peers;
mod proposals;
mod reads;
mod replacement;
mod replay;
mod resources;
mod rounds;
mod snapshot;
mod start;
mod statistics;
mod steps;
mod stores;
mod unarchived;
mod uploads;

use crate::boxed;
use std::convert::Infallible;
use std::future::Future;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use openraft::{Config, Raft, ServerState, SnapshotPolicy};
use roadstead_proto::rpc::metadata::{Command, Response};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tonic::service::Routes;

pub use self::archive::ArchiveProgress;
pub use self::backup::{BACKUP_FORMAT, Restore, restore, salvage};
pub use self::describe::{MemberStatus, Members};
use self::group::until;
pub use self::ownership::StoreCheck;
pub use self::passed::Passed;
pub use self::reads::Seen;
pub use self::replay::Replay;
use self::rounds::Rounds;
use self::stores::{Stores, open_error};
use crate::batcher::Batcher;
use crate::clock::LeaderClock;
use crate::conditions::Board;
use crate::consensus::TypeConfig;
use crate::error::{Error, OpenError};
use crate::identity::{FIRST_NODE, Identity};
use crate::limits::{
    CLOSE_POLL_INTERVAL, CLOSE_TIME, ELECTION_MS_MAX, ELECTION_MS_MIN, ENTRIES_PER_PURGE,
    HEARTBEAT_MS, QUIET_ELECTIONS, REQUEST_TIMEOUT, SLACK_MAX, SNAPSHOT_TIMEOUT_MS,
};
use crate::network::calls::Calls;
use crate::network::{LocalNode, Network, Server, ServerHandle, Tls};
use crate::opaque::Opaque;
use crate::request::Serials;
use crate::store::Watch;
use crate::store::log::LogFiles;
use crate::store::machine::StateMachine;
use crate::store::state::{Damage, StateStore};
use crate::{formation, rollback};

/// Directories in `cluster.datadir` for snapshots in transit and for temporary copies of the state.
const SENDING: &str = "sending";
const RECEIVING: &str = "receiving";
const SCRATCH: &str = "scratch";

/// The options for [`Metadata::open`].
#[derive(Debug)]
pub struct Options {
    /// The directory that contains the log, the state and the snapshots.
    pub datadir: PathBuf,
    /// How long a write or read waits for a leader and a quorum.
    pub proposal_timeout: Duration,
    /// The number of log entries after which a snapshot is taken.
    pub snapshot_after_entries: u64,
    /// The number of log entries to keep after a snapshot, so that a slightly lagging follower can
    /// catch up from the log.
    pub keep_entries: u64,
    /// The highest feature level that this version can apply.
    pub feature_level_max: u64,
    /// The cluster configuration. `None` runs a standalone node.
    pub cluster: Option<Cluster>,
}

/// A node's cluster configuration.
#[derive(Debug)]
pub struct Cluster {
    /// `cluster.name`. Nodes with a different name are rejected.
    pub name: String,
    /// `cluster.tls`: the certificates for mutual TLS. `None` uses plaintext.
    pub tls: Option<Arc<Tls>>,
    /// The socket bound to `cluster.listen`.
    pub listener: TcpListener,
    /// `cluster.advertise`: the address at which peers reach this node.
    pub address: String,
    /// `cluster.members`: the nodes that bootstrap the cluster. Empty if `join` is set.
    pub members: Vec<String>,
    /// `cluster.join`: an existing member through which a new node joins.
    pub join: Option<String>,
    /// If set, this node must not bootstrap a cluster, and reports this reason to the operator.
    pub found_refusal: Option<String>,
    /// `cluster.heartbeat` and `cluster.election`, in milliseconds.
    pub timing: Timing,
}

/// The Raft timeouts that determine how quickly a failed leader is detected, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The interval between the leader's heartbeats.
    pub heartbeat: u64,
    /// The lower bound of the randomized time that a follower waits without hearing from the leader
    /// before it starts an election. Must exceed [`Self::heartbeat`].
    pub election_min: u64,
    /// The upper bound of that time. Must exceed [`Self::election_min`].
    pub election_max: u64,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: HEARTBEAT_MS,
            election_min: ELECTION_MS_MIN,
            election_max: ELECTION_MS_MAX,
        }
    }
}

/// Releases an upload for which this node has a session.
type Release = Arc<dyn Fn(String) -> BoxFuture<'static, ()> + Send + Sync>;

type StateRaft = Raft<TypeConfig, StateMachine>;

/// A node's Raft role and log positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Status {
    /// Whether this node is the leader.
    pub is_leader: bool,
    /// The current term.
    pub term: u64,
    /// Index of the last entry in the log.
    pub last_log_index: u64,
    /// Index of the last entry applied on this node.
    pub last_applied_index: u64,
    /// Index of the last entry in the latest snapshot.
    pub snapshot_index: u64,
    /// Index up to which the log was purged.
    pub purged_index: u64,
}

/// The metadata of the registry.
#[derive(Clone)]
pub struct Metadata {
    raft: Opaque<StateRaft>,
    state: StateStore,
    log_watch: Watch,
    log_files: LogFiles,
    shared: Opaque<Shared>,
}

struct Shared {
    board: Board,
    identity: Arc<Identity>,
    datadir: PathBuf,
    began: Instant,
    last_read: describe::LastRead,
    feature_level_max: u64,
    proposal_timeout: Duration,
    clock: LeaderClock,
    serials: Serials,
    boot: AtomicU64,
    // The last term in which this node, as the leader, applied its first entry. Initially 0.
    own_entry_in_term: AtomicU64,
    runtime: Handle,
    local: Arc<LocalNode>,
    role: group::Role,
    calls: Arc<Calls>,
    appends: Batcher<Command, Result<Response, Error>>,
    rounds: Mutex<Rounds>,
    resources: resources::Current,
    archive: ArchiveProgress,
    changes: tokio::sync::Mutex<unarchived::Changes>,
    fence: fence::Fence,
    store_check: tokio::sync::watch::Sender<StoreCheck>,
    peer_server: Option<ServerHandle>,
    release: Mutex<Option<Release>>,
    is_draining: AtomicBool,
    // Whether the cluster is known to be at `feature_level_max`.
    has_highest_level: AtomicBool,
    // Whether this process has raised the cluster to the floor.
    has_raised_to_floor: AtomicBool,
    // Held from counting the reachable voters until the membership change completes.
    changing: tokio::sync::Mutex<()>,
    // Held while a member is replaced automatically.
    replacing: tokio::sync::Mutex<()>,
    // Held while a step of a long operation is proposed. The next step waits until this time.
    stepping: tokio::sync::Mutex<Option<Instant>>,
    leadership: failover::Leadership,
    peers: peers::Peers,
    // Notified when a drain is requested.
    drains: Notify,
    // The members that the bootstrapping node waits for. Empty on other nodes and after a restart.
    initial_members: Vec<String>,
}

impl std::fmt::Debug for Metadata {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Metadata")
            .field("node", &self.shared.identity.node)
            .finish_non_exhaustive()
    }
}

impl Metadata {
    /// Opens the data directory and starts Raft on the current Tokio runtime, which must be
    /// multi-threaded. A joining node has caught up when this returns, but remains a learner until
    /// [`Self::vote`].
    ///
    /// # Errors
    /// [`OpenError`]. A data directory that cannot be trusted is left unchanged.
    #[boxed]
    pub async fn open(board: &Board, options: &Options) -> Result<Self, OpenError> {
        Self::open_and_start(board.clone(), options).await
    }

    async fn open_and_start(board: Board, options: &Options) -> Result<Self, OpenError> {
        let mut identity = Identity::open(&options.datadir)?;
        let cluster = options.cluster.as_ref();
        let datadir = options.datadir.clone();
        // Remove the remains of transfers and backups that a crash interrupted.
        for name in [SENDING, RECEIVING, SCRATCH] {
            let path = datadir.join(name);
            crate::store::directory::remove(&path).map_err(|error| open_error(path, error))?;
        }
        let stores = Stores::open(&datadir)?;
        if stores.is_fresh && identity.has_voted() {
            // The node has forgotten its vote and could vote again for another candidate.
            return Err(OpenError::Corrupt {
                path: datadir,
                reason:
                    "the Raft log and state are missing, but this node has already voted. If they \
                     cannot be recovered, run `roadstead cluster remove` for this node, delete \
                     its data directory and rejoin"
                        .to_owned(),
            });
        }
        let mut local = local_node(&identity, &options.datadir, cluster);
        local.feature_level_max = options.feature_level_max;
        local.record = rollback::Record::of(&datadir);
        if local.record.is_rolled_back() {
            return Err(OpenError::Refused(rollback::message(identity.node)));
        }
        local.recorder = stores.log.recorder();
        let local = Arc::new(local);
        let mut peer_server = None;
        let mut initial_members = Vec::new();
        if let Some(cluster) = cluster {
            let receiving = datadir.join(RECEIVING);
            let listener = cluster.listener.try_clone().map_err(OpenError::Listen)?;
            let serving = Server::start(listener, Arc::clone(&local), receiving);
            peer_server = Some(serving.map_err(OpenError::Listen)?);
            if identity.node == 0 {
                let found = formation::find(&local, cluster, &board).await?;
                board.facts().wait_reason = None;
                identity.set_node(found.node)?;
                if found.node == FIRST_NODE {
                    initial_members.clone_from(&local.members);
                } else {
                    local.set_cluster_id(&found.cluster_id);
                }
            }
        } else if identity.node == 0 {
            identity.set_node(FIRST_NODE)?;
        }
        local.set_node(identity.node);
        let Stores {
            log,
            mut machine,
            is_fresh,
        } = stores;
        // Set the limit before Raft applies any entry.
        let supported = machine.set_feature_level_max(options.feature_level_max);
        supported.map_err(|error| OpenError::Refused(error.to_string()))?;
        machine.set_transfers(Arc::clone(&local.transfers));
        machine.set_recorder(Arc::clone(&local.recorder));
        if !is_fresh {
            // The previous process may have exited between saving its first vote and recording that
            // in the identity.
            identity.set_voted()?;
        }
        let identity = Arc::new(identity);
        let log = log.with_identity(Arc::clone(&identity));
        let (state, log_watch, log_files) = (machine.state(), log.watch(), log.files());
        let config = Arc::new(raft_config(options)?);
        // Raft starts from the stored data, so a failure means that the log, state and snapshots
        // are inconsistent.
        let calls = Arc::new(Calls::new(Arc::clone(&local), options.proposal_timeout));
        let network = Network::new(Arc::clone(&local), Arc::clone(&calls));
        let raft = Raft::new(identity.node, config, network, log, machine)
            .await
            .map_err(|error| OpenError::Corrupt {
                path: datadir.clone(),
                reason: error.to_string(),
            })?;
        let shared = Shared {
            board,
            identity,
            datadir,
            began: Instant::now(),
            last_read: describe::LastRead::default(),
            feature_level_max: options.feature_level_max,
            proposal_timeout: options.proposal_timeout,
            clock: LeaderClock::default(),
            serials: Serials::default(),
            boot: AtomicU64::new(0),
            own_entry_in_term: AtomicU64::new(0),
            runtime: Handle::current(),
            role: group::watch_role(raft.server_metrics()),
            calls,
            appends: Batcher::new(Handle::current()),
            rounds: Mutex::new(Rounds::new(local.allow(REQUEST_TIMEOUT))),
            local,
            resources: resources::Current::default(),
            archive: ArchiveProgress::default(),
            changes: tokio::sync::Mutex::default(),
            fence: fence::Fence::default(),
            store_check: tokio::sync::watch::Sender::default(),
            peer_server,
            release: Mutex::default(),
            is_draining: AtomicBool::new(false),
            has_highest_level: AtomicBool::new(false),
            has_raised_to_floor: AtomicBool::new(false),
            changing: tokio::sync::Mutex::default(),
            replacing: tokio::sync::Mutex::default(),
            stepping: tokio::sync::Mutex::default(),
            leadership: failover::Leadership::default(),
            peers: peers::Peers::default(),
            drains: Notify::new(),
            initial_members,
        };
        let metadata = Self {
            raft: Opaque::new(raft),
            state,
            log_watch,
            log_files,
            shared: Opaque::new(shared),
        };
        if let Some(peer_server) = &metadata.shared.peer_server {
            peer_server.open(metadata.clone());
            tokio::spawn(metadata.clone().watch_leader());
            tokio::spawn(metadata.clone().watch_peers());
        }
        let started = metadata.start(is_fresh).await;
        if started.is_err() {
            // The caller gets no handle with which to stop Raft.
            let _ = metadata.shutdown().await;
        }
        started.map(|()| metadata)
    }

    /// Returns whether `datadir` contains no node data. The directory need not exist.
    pub fn is_fresh(datadir: &Path) -> bool {
        Identity::is_fresh(datadir)
    }

    /// Removes what a node left in `datadir` if it never joined a cluster, and so has no metadata.
    ///
    /// # Errors
    /// [`OpenError`] if the directory is in use, damaged or not writable.
    pub fn discard_unused(datadir: &Path) -> Result<(), OpenError> {
        if Self::is_fresh(datadir) {
            return Ok(());
        }
        let discarded = Identity::open(datadir)?.discard_unused();
        discarded.map_err(|error| open_error(datadir.to_owned(), error))
    }

    /// Whether `datadir` belongs to a member of a cluster.
    pub fn has_joined(datadir: &Path) -> bool {
        Identity::has_joined(datadir)
    }

    /// Returns the status that this node shows to its peers.
    pub fn board(&self) -> &Board {
        &self.shared.board
    }

    /// Returns the identity of this node's data directory.
    pub fn identity(&self) -> &Identity {
        &self.shared.identity
    }

    /// Returns the address at which peers reach this node. Empty for a standalone node.
    pub fn address(&self) -> &str {
        &self.shared.local.address
    }

    /// Serves the admin API on the peer port.
    pub fn administer(&self, routes: Routes) {
        if let Some(peer_server) = &self.shared.peer_server {
            peer_server.administer(routes);
        }
    }

    /// Returns a channel to the admin API on a member's peer address. It connects on first use.
    ///
    /// # Errors
    /// Fails if the address is malformed.
    pub fn admin_channel(
        &self,
        address: &str,
    ) -> Result<tonic::transport::Channel, tonic::transport::Error> {
        crate::network::connection(address, &self.shared.local)
    }

    /// Returns the expiry of this node's peer certificate in seconds since the Unix epoch, or
    /// `None` without TLS.
    pub fn certificate_expires(&self) -> Option<i64> {
        self.shared.local.tls.as_ref().map(|tls| tls.expires())
    }

    /// The highest feature level that this node can apply.
    pub fn feature_level_max(&self) -> u64 {
        self.shared.feature_level_max
    }

    /// Returns the boot number of this process, or 0 before [`Self::set_boot`].
    pub fn boot(&self) -> u64 {
        self.shared.boot.load(Ordering::Acquire)
    }

    /// Sets the boot number that `StartNode` returned. All later proposals carry it.
    pub fn set_boot(&self, boot: u64) {
        self.shared.boot.store(boot, Ordering::Release);
        if !self.is_sole_voter()
            && self
                .feature_level()
                .is_ok_and(crate::metadata::level::records_every_boot)
        {
            self.shared.local.record.set_boot(boot);
        }
    }

    /// Returns a function that estimates the temporary disk space for compacting the state, in
    /// bytes. Compaction writes new files before it deletes the old ones. The function does not
    /// keep the database open.
    pub fn compaction_bytes(&self) -> impl Fn() -> u64 + Send + use<> {
        self.state.compaction_bytes()
    }

    /// Returns this node's Raft role and log positions.
    pub fn status(&self) -> Status {
        let data = self.raft.data_metrics().borrow_watched().clone();
        let server = self.raft.server_metrics().borrow_watched().clone();
        let index = |log_id: Option<crate::consensus::LogId>| log_id.map_or(0, |id| id.index);
        Status {
            is_leader: server.state == ServerState::Leader,
            term: server.vote.leader_id.term,
            last_log_index: index(data.last_log),
            last_applied_index: index(data.last_applied),
            snapshot_index: index(data.snapshot),
            purged_index: index(data.purged),
        }
    }

    /// Completes when Raft stops because its storage failed, or when this node is removed from its
    /// cluster or halted. The process must then exit.
    pub fn failed(&self) -> impl Future<Output = Error> + Send + use<> {
        let (role, metrics) = (self.shared.role.clone(), self.raft.metrics());
        let (local, halted) = (Arc::clone(&self.shared.local), self.shared.fence.halted());
        async move {
            // The full metrics contain the reason, but they are published on every iteration of
            // Raft's loop and would wake this task for each entry.
            let ended = until(role, |_| None::<Infallible>);
            tokio::select! {
                biased;
                Err(ended) = ended => {
                    let reason = metrics.borrow_watched().running_state.clone().err();
                    reason.map_or(ended, stopped)
                }
                _ = local.removed() => local.exclusion(),
                error = halted => error,
            }
        }
    }

    /// Stops Raft and waits until the databases are closed, so that this process can reopen the
    /// data directory. All other clones must have been dropped.
    ///
    /// # Errors
    /// As [`Self::shutdown`], and [`Error::TimedOut`] if a database is still in use.
    #[boxed]
    pub async fn close(self) -> Result<(), Error> {
        self.shutdown().await?;
        let (state, log) = (self.state.watch(), self.log_watch.clone());
        drop(self);
        let deadline = Instant::now() + CLOSE_TIME;
        while state.is_open() || log.is_open() {
            if Instant::now() >= deadline {
                return Err(Error::TimedOut(CLOSE_TIME));
            }
            sleep(CLOSE_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Stops Raft. All acknowledged writes are on disk.
    ///
    /// # Errors
    /// [`Error::Stopped`] if Raft did not stop cleanly.
    #[boxed]
    pub async fn shutdown(&self) -> Result<(), Error> {
        if let Some(peer_server) = &self.shared.peer_server {
            peer_server.stop();
        }
        self.set_release(None);
        self.raft
            .shutdown()
            .await
            .map_err(|error| Error::Stopped(error.into()))
    }
}

fn stopped(fatal: Fatal<TypeConfig>) -> Error {
    Error::Stopped(fatal.into())
}

fn local_node(identity: &Identity, datadir: &Path, cluster: Option<&Cluster>) -> LocalNode {
    let (name, address, mut members) = match cluster {
        Some(cluster) => (
            cluster.name.clone(),
            cluster.address.clone(),
            cluster.members.clone(),
        ),
        None => Default::default(),
    };
    members.sort();
    members.dedup();
    let tls = cluster.and_then(|cluster| cluster.tls.clone());
    let local = LocalNode::new(name, identity.instance, address, members);
    let mut local = local.with(datadir.join(SENDING), tls);
    local.damage = Damage::recorded_in(&datadir.join("state"));
    let election_max = cluster.map_or(0, |cluster| cluster.timing.election_max);
    let beyond_default = Duration::from_millis(election_max.saturating_sub(ELECTION_MS_MAX));
    local.slack = beyond_default.min(SLACK_MAX);
    if identity.node > 0 {
        local.set_node(identity.node);
    }
    local
}

fn raft_config(options: &Options) -> Result<Config, OpenError> {
    let timing = options.cluster.as_ref();
    let timing = timing.map(|cluster| cluster.timing).unwrap_or_default();
    let config = Config {
        cluster_name: "roadstead".to_owned(),
        heartbeat_interval: timing.heartbeat,
        election_timeout_min: timing.election_min,
        election_timeout_max: timing.election_max,
        install_snapshot_timeout: SNAPSHOT_TIMEOUT_MS,
        enable_pre_vote: Some(true),
        // Otherwise a leader without a quorum keeps the followers that it still reaches from
        // voting for another.
        quorum_loss_probe_interval: Some(timing.election_max.saturating_mul(QUIET_ELECTIONS)),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(options.snapshot_after_entries),
        max_in_snapshot_log_to_keep: options.keep_entries,
        // openraft uses this only to decide when a blocking `add_learner` has caught up. It sends a
        // snapshot when the entries that a follower needs are purged.
        replication_lag_threshold: options.snapshot_after_entries.saturating_mul(2),
        purge_batch_size: ENTRIES_PER_PURGE,
        // `rollback` excludes a follower whose log went backwards before Raft sees its response.
        allow_log_reversion: Some(false),
        // A restarted leader that resumed its previous term could not distinguish its new entries
        // from those of the previous process, which it may not have reapplied yet. Its reads would
        // miss them.
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    config
        .validate()
        .map_err(|error| OpenError::Raft(error.into()))
}
