//! A rule on a running node.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio::sync::Notify;

use super::Error;
use super::local::Local;
use super::route::Route;
use crate::base::live_settings::Version;
use crate::base::remote_registry::Client;
use crate::config::ReplicationRule;
use crate::content::registry::Transfers;

pub(crate) struct Rule {
    pub(crate) config: ReplicationRule,
    /// `None` for a rule of the file.
    pub(super) version: Option<Version>,
    pub(super) local: Transfers,
    pub(crate) remote: Arc<Client>,
    pub(super) route: Route,
    /// Set when something failed that the next reconciliation must repair.
    pub(super) needs_repair: AtomicBool,
    /// Signals a reconciliation without failures.
    pub(super) has_succeeded: Notify,
}

impl Rule {
    pub(super) fn new(config: &ReplicationRule, local: Local, remote: Arc<Client>) -> Self {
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

    pub(super) fn follows_events(&self) -> bool {
        self.config.follows_events()
    }

    /// Returns 0 for a rule of the file.
    pub(super) fn version_number(&self) -> u64 {
        self.version.as_ref().map_or(0, |it| it.number)
    }

    pub(super) fn check_current(&self) -> Result<(), Error> {
        self.route.local.check_current()
    }
}
