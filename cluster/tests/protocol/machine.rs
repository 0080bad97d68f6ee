//! The model's state machine, which memoizes the real `apply` on the real tables.
//!
//! Each distinct state of the tables is stored once, and each command is applied to it once,
//! regardless of the rest of the world. This keeps the model's states small enough to use real
//! rows.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, RwLock};

use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::{Memory, ViewExt};
use roadstead_cluster::metadata::{Transaction, apply};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{self as rpc, FoundCluster};

use super::command::Command;
use super::facts::Facts;
use super::mistake::{condemn_unchecked, pretended_release};
use super::relative;
use super::universe::{NOW_MS, TICK_MS};

/// One interned state of the tables. States with the same number are equal.
pub(super) struct Metadata {
    number: u32,
    pub(super) rows: relative::Rows,
    pub(super) facts: Facts,
}

impl PartialEq for Metadata {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Metadata {}

impl Hash for Metadata {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.number.hash(hasher);
    }
}

impl std::fmt::Debug for Metadata {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.facts.fmt(formatter)
    }
}

impl Metadata {
    pub(super) fn number(&self) -> u32 {
        self.number
    }
}

/// The state after a command, and whether the command succeeded rather than being refused.
type Applied = (Arc<Metadata>, bool);

/// Enough shards that the checker's two threads rarely contend for a lock.
const SHARDS: usize = 64;

pub(super) struct Machine {
    grace_ms: u64,
    states: Mutex<HashMap<u64, Vec<Arc<Metadata>>>>,
    count: AtomicU32,
    applied: [RwLock<HashMap<(u32, Command), Applied>>; SHARDS],
}

impl Machine {
    /// Creates a state machine whose grace period is `grace` ticks.
    pub(super) fn new(grace: u8) -> Self {
        Self {
            grace_ms: u64::from(grace) * TICK_MS,
            states: Mutex::default(),
            count: AtomicU32::new(0),
            applied: std::array::from_fn(|_| RwLock::default()),
        }
    }

    /// Returns the number of distinct table states seen so far.
    pub(super) fn count(&self) -> u32 {
        self.count.load(Ordering::Relaxed)
    }

    /// Returns the state after bootstrap, as in production.
    pub(super) fn bootstrap_state(&self) -> Memory {
        let mut state = Memory::default();
        let bootstrap = Action::FoundCluster(FoundCluster {
            cluster_id: "cluster".to_owned(),
            grace_ms: self.grace_ms,
            feature_level: 1,
        });
        execute(&mut state, NOW_MS, bootstrap);
        state
    }

    /// Returns the interned state after bootstrap.
    pub(super) fn bootstrapped(&self) -> Arc<Metadata> {
        self.known(&self.bootstrap_state())
    }

    /// Applies a command.
    pub(super) fn apply(&self, before: &Arc<Metadata>, command: Command) -> Applied {
        let shard = &self.applied[before.number as usize % SHARDS];
        let key = (before.number, command);
        if let Some(applied) = shard.read().expect("no panic").get(&key) {
            return applied.clone();
        }
        let mut state = relative::state(&before.rows);
        let is_done = execute_or_mistake(&mut state, command);
        let applied = (self.known(&state), is_done);
        shard
            .write()
            .expect("no panic")
            .insert(key, applied.clone());
        applied
    }

    /// Interns a state. States that are equal relative to the current time share one instance.
    fn known(&self, state: &Memory) -> Arc<Metadata> {
        let rows = relative::rows(state);
        let mut hasher = DefaultHasher::new();
        rows.hash(&mut hasher);
        let mut states = self.states.lock().expect("no panic");
        let bucket = states.entry(hasher.finish()).or_default();
        if let Some(known) = bucket.iter().find(|known| known.rows == rows) {
            return Arc::clone(known);
        }
        let facts = Facts::of(&relative::state(&rows));
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        let metadata = Arc::new(Metadata {
            number,
            rows,
            facts,
        });
        bucket.push(Arc::clone(&metadata));
        metadata
    }
}

fn execute_or_mistake(state: &mut Memory, command: Command) -> bool {
    match (command, command.action()) {
        (Command::CondemnUnchecked { .. }, Action::Condemn(condemn)) => {
            let mut transaction = Transaction::new(state);
            condemn_unchecked(&mut transaction, &condemn);
            let changes = transaction.into_changes();
            state.write(changes);
            true
        }
        (Command::ClaimKeepingKey { .. }, Action::ClaimUpload(claim)) => {
            let release = pretended_release(state, &claim);
            execute(state, NOW_MS, release) && execute(state, NOW_MS, Action::ClaimUpload(claim))
        }
        (Command::CommitUnchecked { .. }, Action::CommitUpload(commit)) => {
            let remembered = state.row(&keys::committed(&commit.upload, &commit.digest));
            remembered.expect("a row that decodes").is_some()
                || execute(state, NOW_MS, Action::CommitUpload(commit))
        }
        // The model otherwise stays at level 1, because the event log has infinitely many states.
        (Command::ForceCondemn { .. }, action) => {
            set_level(state, 2);
            let is_done = execute(state, NOW_MS, action);
            set_level(state, 1);
            is_done
        }
        (Command::Advance, action) => execute(state, NOW_MS + TICK_MS, action),
        (_, action) => execute(state, NOW_MS, action),
    }
}

fn set_level(state: &mut Memory, level: u64) {
    let mut settings = state
        .row(&keys::settings())
        .expect("a row")
        .expect("settings");
    settings.feature_level = level;
    let mut transaction = Transaction::new(state);
    transaction.put(&keys::settings(), &settings);
    let changes = transaction.into_changes();
    state.write(changes);
}

/// Applies a command as production does, but without Raft. Returns whether it succeeded rather than
/// being refused.
pub(super) fn execute(state: &mut Memory, now_ms: u64, action: Action) -> bool {
    let command = rpc::Command {
        now_ms,
        action: Some(action),
        ..rpc::Command::default()
    };
    let mut transaction = Transaction::new(state);
    let response = apply(&mut transaction, &command).expect("no fault");
    let changes = transaction.into_changes();
    state.write(changes);
    !matches!(response.outcome, Some(Outcome::Refusal(_)) | None)
}
