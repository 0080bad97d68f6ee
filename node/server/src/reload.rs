//! Knows which configuration is in force: applies the file on SIGHUP, and reports its other changes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, future, io};

use roadstead_base::conditions;
use roadstead_base::conditions::catalog::RELOAD_REQUIRED;
use roadstead_base::conditions::{Found, THIS_NODE};
use roadstead_base::error::with_causes;
use roadstead_base::runtime::polling::next_poll;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_base::telemetry::logs::Filter;
use roadstead_cluster::conditions::{Board, Reload};
use roadstead_cluster::reload::{Changes, poll_interval};
use roadstead_cluster::{Metadata, milliseconds};
use roadstead_config::flat_keys::{ACCESS_KEYS, FlatKeys, RELOADED, needs_restart};
use roadstead_config::{LoadedConfig, NodeConfig, UnknownKeys};
use roadstead_proto::rpc::metadata::ChangeSettings;
use roadstead_proto::rpc::metadata::command::Action;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Applies changes to the configuration file.
pub(crate) struct Reloader {
    board: Board,
    hangup: Signal,
    file: Option<PathBuf>,
    contents: Changes<Option<Vec<u8>>>,
    filter: Filter,
    /// The settings at startup, with those that SIGHUP has applied since.
    in_force: FlatKeys,
    has_access_rules: bool,

    /// Registered at the first signal or change.
    status: Option<Reload>,
}

impl Reloader {
    /// Publishes the settings and starts to catch SIGHUP. A signal that arrives before
    /// [`Self::run`] waits for it.
    pub(crate) fn listen(board: &Board, loaded: &LoadedConfig, filter: Filter) -> io::Result<Self> {
        let settings = &loaded.config.keys;
        for key in settings.keys() {
            board.set_setting(key, settings.reported(key));
        }
        board.facts().autoreplace = loaded.config.cluster.autoreplace;
        // A pipe cannot be read twice.
        let file = loaded.source.file.clone().filter(|path| path.is_file());
        Ok(Self {
            board: board.clone(),
            hangup: signal(SignalKind::hangup())?,
            contents: Changes::new(file.as_deref().and_then(contents)),
            file,
            filter,
            in_force: settings.clone(),
            has_access_rules: loaded.config.access.is_some(),

            status: None,
        })
    }

    /// Reloads on every signal, and examines the file whenever it changes. Never completes.
    pub(crate) async fn run<T>(mut self, metadata: &Metadata) -> T {
        let Some(file) = self.file.clone() else {
            while self.hangup.recv().await.is_some() {
                tracing::warn!("SIGHUP ignored: this node has no configuration file to reload");
            }
            return future::pending().await;
        };
        loop {
            tokio::select! {
                Some(()) = self.hangup.recv() => self.on_signal(file.clone(), metadata).await,
                () = next_poll(poll_interval()) => self.poll(file.clone()).await,
            }
        }
    }

    fn status(&mut self) -> &Reload {
        let register = || self.board.reload("configuration");
        self.status.get_or_insert_with(register)
    }

    async fn on_signal(&mut self, file: PathBuf, metadata: &Metadata) {
        tracing::debug!(file = %file.display(), "reloading the configuration");
        self.contents = Changes::new(read(file.clone()).await);
        match self.reload(file, metadata).await {
            Ok(keys) => {
                self.status().succeeded();
                tracing::info!(applied = keys.join(", "), "configuration reloaded");
            }
            Err(error) => {
                // The error may quote a value, which could be a secret.
                self.status()
                    .failed("see the node's log, fix the cause and send SIGHUP again");
                tracing::error!(error, "reload failed; keeping the previous configuration");
            }
        }
    }

    async fn poll(&mut self, file: PathBuf) {
        if !self.contents.observe(read(file.clone()).await) {
            return;
        }
        match load(file).await {
            Ok(loaded) => {
                self.status().succeeded();
                self.report_pending(&loaded.config);
            }
            Err(error) => {
                self.status()
                    .failed("the file is unreadable or invalid; see the node's log");
                tracing::error!(error, "the changed configuration file cannot be loaded");
            }
        }
    }

    /// Reports each key that has another value in the file than in this node.
    fn report_pending(&self, file: &NodeConfig) {
        let follows_access = self.has_access_rules && file.access.is_some();
        let mut for_restart = self.in_force.changed(&file.keys);
        for_restart.retain(|key| {
            let is_followed = follows_access && ACCESS_KEYS.contains(&key.as_str());
            !is_followed && needs_restart(key)
        });
        // An empty section has no keys.
        if self.has_access_rules != file.access.is_some()
            && !for_restart.iter().any(|key| key.starts_with("access"))
        {
            for_restart.insert("access".to_owned());
        }
        let for_restart = Vec::from_iter(for_restart);
        if !for_restart.is_empty() {
            let settings = for_restart.join(", ");
            tracing::warn!(settings, "changed settings need a restart");
        }
        self.board.facts().pending_restart = for_restart;

        let for_signal = Vec::from_iter(self.reloadable(file)).join(", ");
        let mut found = Found::default();
        if !for_signal.is_empty() {
            let cause = format!("it needs SIGHUP to apply {for_signal}");
            found.add(&RELOAD_REQUIRED, THIS_NODE, cause);
        }
        let changed = self.in_force.changed(&file.keys);
        for key in changed.iter().filter(|key| is_unset_age(file, key)) {
            let cause = format!("{key} was removed from its file, but the cluster keeps the value");
            let condition = found.add(&RELOAD_REQUIRED, THIS_NODE, cause);
            condition.key.clone_from(key);
            condition.remedy = "set the value that you want, and send SIGHUP".to_owned();
        }
        conditions::raise(&self.board, "configuration", found);
    }

    /// Returns the changed keys that SIGHUP applies.
    fn reloadable(&self, file: &NodeConfig) -> BTreeSet<String> {
        let mut changed = self.in_force.changed(&file.keys);

        changed.retain(|key| RELOADED.contains(&key.as_str()) && !is_unset_age(file, key));
        changed
    }

    /// Returns the keys that were applied.
    async fn reload(&mut self, file: PathBuf, metadata: &Metadata) -> Result<Vec<String>, String> {
        let loaded = load(file).await?;
        let config = &loaded.config;
        let settings = &config.keys;
        let changed = self.reloadable(config);
        // This needs a quorum. It comes first, so that nothing else has changed if it fails.
        change_ages(age_changes(config, &changed), metadata).await?;
        if changed.contains("log.level") || changed.contains("loglevel") {
            let set = self.filter.set_level(config.log.level);
            set.map_err(|error| with_causes(&error))?;
        }
        self.board.facts().autoreplace = config.cluster.autoreplace;
        for key in &changed {
            self.board.set_setting(key, settings.reported(key));
            self.in_force.adopt(key, settings);
        }

        for warning in &loaded.warnings {
            tracing::warn!("{warning}");
        }
        self.report_pending(config);
        Ok(Vec::from_iter(changed))
    }
}

fn contents(file: &Path) -> Option<Vec<u8>> {
    file.is_file().then(|| fs::read(file).ok())?
}

async fn read(file: PathBuf) -> Option<Vec<u8>> {
    spawn_blocking(move || contents(&file)).await.ok()?
}

/// Loads the configuration as a restart would.
async fn load(file: PathBuf) -> Result<Box<LoadedConfig>, String> {
    let loaded = spawn_blocking(move || {
        let variables = env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let loaded = NodeConfig::load_with(UnknownKeys::IgnoreHarmless, Some(&file), variables);
        loaded.map(Box::new).map_err(|error| error.to_string())
    });
    loaded.await.map_err(|error| error.to_string())?
}

fn is_unset_age(config: &NodeConfig, key: &str) -> bool {
    key.starts_with("gc.")
        && RELOADED.contains(&key)
        && age_changes(config, &[key.to_owned()].into()) == ChangeSettings::default()
}

/// Returns the garbage collection ages that have changed. As at startup, a key that is not set
/// keeps the cluster's value.
fn age_changes(config: &NodeConfig, changed: &BTreeSet<String>) -> ChangeSettings {
    let age =
        |key: &str, age: Option<Duration>| age.filter(|_| changed.contains(key)).map(milliseconds);
    let collection = &config.collection;
    ChangeSettings {
        grace_ms: age("gc.grace", collection.grace),
        reading_delay_ms: age("gc.readingdelay", collection.reading_delay),
        backup_retention_ms: age("gc.backupretention", collection.backup_retention),
        trash_ms: age("gc.trash", config.collection.trash),
        ..ChangeSettings::default()
    }
}

async fn change_ages(change: ChangeSettings, metadata: &Metadata) -> Result<(), String> {
    if change == ChangeSettings::default() {
        return Ok(());
    }
    let changed = metadata.execute::<()>(Action::ChangeSettings(change)).await;
    changed.map_err(|error| format!("cannot change the `gc` settings: {}", with_causes(&error)))
}
