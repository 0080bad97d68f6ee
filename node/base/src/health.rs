//! Periodic health checks of the node's dependencies, and their results.
//!
//! Health is separate from readiness, which depends on the cluster. This module does not serve
//! requests; it reports whether they should be served. Invariant: querying health is cheap, because
//! checks run in their own tasks, and a check that hangs counts as failed.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use check::Check;
use roadstead_config::CheckSchedule;
use roadstead_storage::BlobStore;
use serde_json::Value;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use crate::runtime::mutex::lock;
use crate::runtime::task::SpawnBoxed;

mod check;
pub(crate) mod limits;
#[cfg(test)]
mod tests;

/// The health checks of a node. Dropping this value stops them.
pub struct Health {
    results: Arc<Results>,
    tasks: Vec<AbortHandle>,
}

/// The latest results of the checks.
#[derive(Debug)]
struct Results {
    is_healthy: AtomicBool,
    /// The name of a check whose failure does not make the node unhealthy.
    advisory: Option<String>,
    failures: Mutex<BTreeMap<String, String>>,
}

impl Health {
    /// Starts every configured check on `runtime`. Each check first runs immediately, and counts as
    /// passing until it reaches its failure threshold.
    pub fn start(
        config: &roadstead_config::Health,
        store: Arc<dyn BlobStore>,
        runtime: &Handle,
    ) -> Self {
        let results = Arc::new(Results {
            is_healthy: AtomicBool::new(true),
            advisory: config
                .storage_driver
                .is_advisory
                .then(|| Check::Store(Arc::clone(&store)).name()),
            failures: Mutex::default(),
        });
        let start = |(name, (check, pace))| {
            let monitor = Monitor::new(name, pace, Arc::clone(&results));
            runtime.spawn_boxed(monitor.run(check)).abort_handle()
        };
        let tasks = named(checks(config, store)).into_iter().map(start);
        Self {
            tasks: tasks.collect(),
            results,
        }
    }

    /// Returns whether all checks pass, ignoring an advisory check. This is cheap enough to call
    /// for every request.
    pub fn is_healthy(&self) -> bool {
        self.results.is_healthy.load(Ordering::Acquire)
    }

    /// Returns the name of each failing check, with the reason for its latest failure.
    pub(crate) fn failures(&self) -> Vec<(String, String)> {
        let failures = self.results.failures().clone();
        failures.into_iter().collect()
    }

    /// Returns the body of `/debug/health`: a JSON object that maps the names of failing checks to
    /// reasons. The object is empty if all checks pass.
    pub fn report_json(&self) -> String {
        let failures = self.failures().into_iter();
        let failures = failures.map(|(name, reason)| (name, Value::String(reason)));
        Value::Object(failures.collect()).to_string()
    }

    /// Stops the checks. Their last results remain available.
    pub(crate) fn stop(&self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

impl Drop for Health {
    fn drop(&mut self) {
        self.stop();
    }
}

impl fmt::Debug for Health {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Health")
            .field("found", &self.results)
            .finish_non_exhaustive()
    }
}

impl Results {
    fn failures(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        lock(&self.failures)
    }

    /// Sets or clears the failure of a check. Returns whether the check was failing before.
    fn set(&self, name: &str, reason: Option<String>) -> bool {
        let mut failures = self.failures();
        let before = match reason {
            Some(reason) => failures.insert(name.to_owned(), reason),
            None => failures.remove(name),
        };
        let is_advisory = |name| Some(name) == self.advisory.as_ref();
        self.is_healthy
            .store(failures.keys().all(is_advisory), Ordering::Release);
        before.is_some()
    }
}

fn checks(
    config: &roadstead_config::Health,
    store: Arc<dyn BlobStore>,
) -> Vec<(Check, CheckSchedule)> {
    let mut checks = Vec::new();
    if config.storage_driver.is_enabled {
        checks.push((Check::Store(store), config.storage_driver.pace));
    }
    for file in &config.files {
        checks.push((Check::File(file.file.clone()), file.pace));
    }
    for http in &config.http {
        checks.push((Check::http(http), http.pace));
    }
    for tcp in &config.tcp {
        checks.push((Check::tcp(tcp), tcp.pace));
    }
    checks
}

/// Assigns a unique name to every check. A duplicate name gets a numeric suffix.
fn named(checks: Vec<(Check, CheckSchedule)>) -> BTreeMap<String, (Check, CheckSchedule)> {
    let mut named = BTreeMap::new();
    for (check, pace) in checks {
        let name = check.name();
        let numbered = (2..).map(|number| format!("{name} ({number})"));
        let mut names = std::iter::once(name.clone()).chain(numbered);
        if let Some(free) = names.find(|name| !named.contains_key(name)) {
            named.insert(free, (check, pace));
        }
    }
    named
}

/// The task that runs one check periodically and counts its consecutive failures.
struct Monitor {
    name: String,
    pace: CheckSchedule,
    results: Arc<Results>,
    consecutive_failures: u32,
}

impl Monitor {
    fn new(name: String, pace: CheckSchedule, results: Arc<Results>) -> Self {
        Self {
            name,
            pace,
            results,
            consecutive_failures: 0,
        }
    }

    async fn run(mut self, check: Check) {
        loop {
            self.attempt(&check).await;
            sleep(self.pace.interval).await;
        }
    }

    /// Runs the check once and records the result. While the check hangs, each timeout is recorded
    /// as a failure.
    async fn attempt(&mut self, check: &Check) {
        let limit = check.limit();
        let mut wait = limit;
        let mut attempt = Box::pin(check.run());
        loop {
            let Ok(result) = timeout(wait, &mut attempt).await else {
                self.record(Err(timeout_message(limit)));
                if check.can_be_dropped() {
                    return;
                }
                wait = self.pace.interval;
                continue;
            };
            return self.record(result);
        }
    }

    fn record(&mut self, result: Result<(), String>) {
        match result {
            Ok(()) => self.pass(),
            Err(reason) => self.fail(reason),
        }
    }

    fn pass(&mut self) {
        self.consecutive_failures = 0;
        if self.results.set(&self.name, None) {
            tracing::info!(check = self.name, "health check recovered");
        }
    }

    fn fail(&mut self, reason: String) {
        self.consecutive_failures = self.consecutive_failures.saturating_add(1);
        if self.consecutive_failures < self.pace.threshold {
            tracing::debug!(check = self.name, reason, "health check failed");
        } else if !self.results.set(&self.name, Some(reason.clone())) {
            tracing::error!(
                check = self.name,
                reason,
                "health check reached its failure threshold"
            );
        }
    }
}

fn timeout_message(limit: Duration) -> String {
    format!("timed out after {limit:?}")
}
