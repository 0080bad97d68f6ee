//! Reloads the configuration file on SIGHUP.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;
use std::{env, future, io};

use roadstead_cluster::conditions::{self, Reload};
use roadstead_cluster::{Metadata, milliseconds};
use roadstead_proto::rpc::metadata::ChangeSettings;
use roadstead_proto::rpc::metadata::command::Action;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::spawn_blocking;

use crate::base::error::with_causes;
use crate::base::telemetry::logs::Filter;
use crate::config::flat_keys::{ACCESS_KEYS, FlatKeys};
use crate::config::{LoadedConfig, NodeConfig, UnknownKeys};

/// The keys that SIGHUP applies.
const RELOADED: [&str; 7] = [
    "cluster.autoreplace",
    "gc.backupretention",
    "gc.grace",
    "gc.readingdelay",
    "gc.trash",
    "log.level",
    "loglevel",
];

/// Applies changes to the configuration file.
pub(super) struct Reloader {
    hangup: Signal,
    file: Option<PathBuf>,
    filter: Filter,
    /// The settings at startup, which are in effect unless they can be reloaded.
    started: FlatKeys,
    /// The settings at the last successful reload.
    reloaded: FlatKeys,
    has_access_rules: bool,
    /// Registered at the first signal.
    status: Option<Reload>,
}

impl Reloader {
    /// Publishes the settings and starts to catch SIGHUP. A signal that arrives before
    /// [`Self::run`] waits for it.
    pub(super) fn listen(loaded: &LoadedConfig, filter: Filter) -> io::Result<Self> {
        let settings = &loaded.config.keys;
        for key in settings.keys() {
            conditions::set_setting(key, settings.reported(key));
        }
        conditions::set_autoreplace(loaded.config.cluster.autoreplace);
        Ok(Self {
            hangup: signal(SignalKind::hangup())?,
            // A pipe cannot be read twice.
            file: loaded.source.file.clone().filter(|path| path.is_file()),
            filter,
            started: settings.clone(),
            reloaded: settings.clone(),
            has_access_rules: loaded.config.access.is_some(),
            status: None,
        })
    }

    /// Reloads on every signal. Never completes.
    pub(super) async fn run<T>(mut self, metadata: &Metadata) -> T {
        while self.hangup.recv().await.is_some() {
            let Some(file) = self.file.clone() else {
                tracing::warn!("SIGHUP ignored: this node has no configuration file to reload");
                continue;
            };
            tracing::debug!(file = %file.display(), "reloading the configuration");
            let result = self.reload(file, metadata).await;
            let status = self
                .status
                .get_or_insert_with(|| Reload::new("configuration"));
            match result {
                Ok(keys) => {
                    status.succeeded();
                    tracing::info!(applied = keys.join(", "), "configuration reloaded");
                }
                Err(error) => {
                    // The error may quote a value, which could be a secret.
                    status.failed("see the node's log, fix the cause and send SIGHUP again");
                    tracing::error!(error, "reload failed; keeping the previous configuration");
                }
            }
        }
        future::pending().await
    }

    /// Returns the keys that were applied.
    async fn reload(&mut self, file: PathBuf, metadata: &Metadata) -> Result<Vec<String>, String> {
        let loaded = spawn_blocking(move || {
            let variables = env::vars_os().filter_map(|(name, value)| {
                Some((name.into_string().ok()?, value.into_string().ok()?))
            });
            let loaded = NodeConfig::load_with(UnknownKeys::IgnoreHarmless, Some(&file), variables);
            loaded.map(Box::new).map_err(|error| error.to_string())
        });
        let loaded = loaded.await.map_err(|error| error.to_string())??;
        let (config, settings) = (&loaded.config, &loaded.config.keys);
        let mut changed = self.reloaded.changed(settings);
        changed.retain(|key| RELOADED.contains(&key.as_str()));
        // This needs a quorum. It comes first, so that nothing else has changed if it fails.
        change_ages(config, &changed, metadata).await?;
        if changed.contains("log.level") || changed.contains("loglevel") {
            let set = self.filter.set_level(config.log.level);
            set.map_err(|error| with_causes(&error))?;
        }
        conditions::set_autoreplace(config.cluster.autoreplace);
        for key in &changed {
            conditions::set_setting(key, settings.reported(key));
        }
        self.reloaded = settings.clone();

        for warning in &loaded.warnings {
            tracing::warn!("{warning}");
        }
        let follows_access = self.has_access_rules && config.access.is_some();
        let mut pending = Vec::from_iter(self.started.changed(settings));
        pending.retain(|key| {
            let is_followed = follows_access && ACCESS_KEYS.contains(&key.as_str());
            !is_followed && !RELOADED.contains(&key.as_str())
        });
        if !pending.is_empty() {
            tracing::warn!(
                settings = pending.join(", "),
                "changed settings need a restart"
            );
        }
        conditions::set_pending_restart(pending);
        Ok(Vec::from_iter(changed))
    }
}

/// Replicates the garbage collection ages that have changed. As at startup, a key that is not set
/// keeps the cluster's value.
async fn change_ages(
    config: &NodeConfig,
    changed: &BTreeSet<String>,
    metadata: &Metadata,
) -> Result<(), String> {
    let age =
        |key: &str, age: Option<Duration>| age.filter(|_| changed.contains(key)).map(milliseconds);
    let collection = &config.collection;
    let change = ChangeSettings {
        grace_ms: age("gc.grace", collection.grace),
        reading_delay_ms: age("gc.readingdelay", collection.reading_delay),
        backup_retention_ms: age("gc.backupretention", collection.backup_retention),
        trash_ms: age("gc.trash", config.collection.trash),
        ..ChangeSettings::default()
    };
    if change == ChangeSettings::default() {
        return Ok(());
    }
    let changed = metadata.execute::<()>(Action::ChangeSettings(change)).await;
    changed.map_err(|error| format!("cannot change the `gc` settings: {}", with_causes(&error)))
}
