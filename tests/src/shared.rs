//! A registry shared by tests that need no special setup and use only their own repositories.
//!
//! It runs as long as a test holds a reference to it. With `ROADSTEAD_SUITE_NODES=3` it is a
//! three-node cluster behind a load balancer, which must behave identically.
//! `ROADSTEAD_SUITE_STORE` selects where blobs are stored (see `BucketRoot`).

use std::sync::{Arc, Mutex, PoisonError, Weak};

use crate::balancer::Balancer;
use crate::seed::number;
use crate::{Client, Group, Registry, Repository, Setup};

const NODES: &str = "ROADSTEAD_SUITE_NODES";

static CURRENT: Mutex<Weak<Kind>> = Mutex::new(Weak::new());

/// A handle to the shared registry, which has deletes enabled and default settings otherwise.
#[derive(Debug)]
pub struct Shared(Arc<Kind>);

#[derive(Debug)]
enum Kind {
    One(Box<Registry>),
    Several(Box<(Balancer, Group)>),
}

impl Kind {
    #[track_caller]
    fn start() -> Self {
        match number(NODES).unwrap_or(1) {
            1 => {
                let setup = Setup::empty()
                    .with("http", "addr: 127.0.0.1:{port}")
                    .with("storage", "delete:\n  enabled: true")
                    .with_data_in("{folder}/data");
                Self::One(Box::new(Registry::start(setup)))
            }
            nodes => {
                let nodes = usize::try_from(nodes).expect("a handful of nodes");
                let group = Group::start(nodes);
                let addresses: Vec<_> = group.nodes.iter().map(Registry::address).collect();
                let balancer = Balancer::start(&addresses);
                balancer.wait_until_all_up();
                Self::Several(Box::new((balancer, group)))
            }
        }
    }
}

/// Returns the shared registry, starting it if no other test holds it.
#[track_caller]
pub fn registry() -> Shared {
    // Ignore poisoning: if startup fails, the next test tries again and reports the failure too.
    let mut current = CURRENT.lock().unwrap_or_else(PoisonError::into_inner);
    let registry = current.upgrade().unwrap_or_else(|| {
        let registry = Arc::new(Kind::start());
        *current = Arc::downgrade(&registry);
        registry
    });
    Shared(registry)
}

/// Returns a repository in the shared registry, and the handle that keeps the registry running.
/// `name` must be unique to the test.
pub fn repository(name: &str) -> (Repository, Shared) {
    let registry = registry();
    (registry.repository(name), registry)
}

impl Shared {
    /// Returns the registry address as `host:port`.
    pub fn address(&self) -> String {
        match &*self.0 {
            Kind::One(registry) => registry.address(),
            Kind::Several(several) => several.0.address(),
        }
    }

    /// Returns a client for the registry.
    pub fn client(&self) -> Client {
        Client::new(&self.address())
    }

    /// Returns a client for one repository.
    pub fn repository(&self, name: &str) -> Repository {
        self.client().repository(name)
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        match &*self.0 {
            Kind::One(registry) => registry.show_if_failing(),
            Kind::Several(several) => {
                several.1.nodes.iter().for_each(Registry::show_if_failing);
            }
        }
    }
}
