//! A rule on a running node.

pub mod forwarding;
mod repair;
pub(crate) mod route;
mod usage;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use roadstead_base::live_settings::Version;
use roadstead_config::ReplicationRule;
use roadstead_registry::Transfers;
use roadstead_remote::Client;
use tokio::sync::Notify;

use self::route::Route;
use crate::Error;
use crate::site::local::Local;

pub struct Rule {
    pub config: ReplicationRule,
    /// `None` for a rule of the file.
    pub(crate) version: Option<Version>,
    pub(crate) local: Transfers,
    pub remote: Arc<Client>,
    pub(crate) route: Route,
    /// Set when something failed that the next reconciliation must repair.
    pub(crate) needs_repair: AtomicBool,
    /// Signals a reconciliation without failures.
    pub(crate) has_succeeded: Notify,
}

impl Rule {
    pub(crate) fn new(config: &ReplicationRule, local: Local, remote: Arc<Client>) -> Self {
        let remote = match config.bandwidth {
            Some(_) => Arc::new(remote.limited()),
            None => remote,
        };
        Self {
            config: config.clone(),
            version: local.version.clone(),
            local: local.transfers.clone(),
            remote: Arc::clone(&remote),
            route: Route::new(config, Box::new(local), remote),
            needs_repair: AtomicBool::new(false),
            has_succeeded: Notify::new(),
        }
    }

    pub(crate) fn follows_events(&self) -> bool {
        self.config.follows_events()
    }

    /// Returns 0 for a rule of the file.
    pub(crate) fn version_number(&self) -> u64 {
        self.version.as_ref().map_or(0, |it| it.number)
    }

    pub(crate) fn check_current(&self) -> Result<(), Error> {
        self.route.local.check_current()
    }
}
