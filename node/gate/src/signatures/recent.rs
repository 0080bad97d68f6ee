//! Who pushed which manifest in the last minutes, so that a client can read back its own push.
//!
//! The pushes come from the replicated event log, so every node knows them, also after a restart.

use std::net::SocketAddr;
use std::sync::Mutex;

use lru::LruCache;
use roadstead_base::net::agent::{Agent, Product};
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{events, unix_ms};
use roadstead_crash::bound;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Caller, Event};

use super::limits::{CACHE_ENTRIES, READ_BACK_EVENTS_MAX, READ_BACK_EVENTS_PAGE, READ_BACK_MS};

/// A repository, a digest, a user name that is empty for an anonymous client, and a [`machine`].
type Push = (String, String, String, Option<String>);

/// Identifies a Docker daemon by its IP address and its user agent, which includes its kernel.
fn machine(caller: &Caller) -> String {
    let socket = caller.address.parse::<SocketAddr>();
    let host = socket.map_or_else(|_| caller.address.clone(), |it| it.ip().to_string());
    format!("{host} {}", caller.user_agent)
}

#[derive(Debug)]
pub(crate) struct RecentPushes(Mutex<State>);

#[derive(Debug)]
struct State {
    /// The last event that was read.
    position: u64,
    pushed_at_unix_ms: LruCache<Push, u64>,
}

impl RecentPushes {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(State {
            position: 0,
            pushed_at_unix_ms: LruCache::sparse(CACHE_ENTRIES),
        }))
    }

    /// With an `engine`, only its own pushes count, because it already has those images.
    pub(crate) fn contains(
        &self,
        view: &dyn View,
        repository: &str,
        digest: &str,
        user: &str,
        engine: Option<&Caller>,
    ) -> Result<bool, Fault> {
        let mut state = lock(&self.0);
        state.catch_up(view)?;
        let push = (
            repository.to_owned(),
            digest.to_owned(),
            user.to_owned(),
            engine.map(machine),
        );
        let pushed_at = state.pushed_at_unix_ms.peek(&push);
        let window = bound("ROADSTEAD_READ_BACK_MS", READ_BACK_MS);
        Ok(pushed_at.is_some_and(|at| unix_ms().abs_diff(*at) < window))
    }
}

impl State {
    fn catch_up(&mut self, view: &dyn View) -> Result<(), Fault> {
        let last = events::bounds(view)?.last;
        self.position = self.position.max(last.saturating_sub(READ_BACK_EVENTS_MAX));
        while self.position < last {
            let page = events::after(view, self.position, READ_BACK_EVENTS_PAGE)?;
            self.position = page.last().map_or(last, |event| event.sequence);
            for event in page {
                self.record(event);
            }
        }
        Ok(())
    }

    fn record(&mut self, event: Event) {
        // Restoring a tag or filling a cache emits the same kind, but uploads no manifest.
        if event.kind() == Kind::ManifestPush
            && let Some(caller) = event.caller.filter(|caller| caller.method == "PUT")
        {
            let is_engine = Agent::parse(&caller.user_agent).product == Product::Engine;
            let engine = is_engine.then(|| machine(&caller));
            let mut push = (event.repository, event.digest, caller.user, engine);
            self.pushed_at_unix_ms.put(push.clone(), event.at_unix_ms);
            push.3 = None;
            self.pushed_at_unix_ms.put(push, event.at_unix_ms);
        }
    }
}
