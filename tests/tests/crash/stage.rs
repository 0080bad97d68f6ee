//! The crash test fixture: a registry on a directory or volume, its clients, and ways to crash it.

use std::fs;
use std::process::ExitStatus;
use std::sync::atomic::AtomicBool;
use std::thread;

use roadstead_tests::wait::{self, Over};
use roadstead_tests::{Chance, Registry, Setup, Volume, told};

use super::checks;
use super::clients::Worker;
use super::record::Record;

const CLIENTS: u64 = 8;

/// A registry under test and its clients' models.
#[derive(Debug)]
pub(super) struct Stage {
    // The registry must be dropped first, so that the volume is not in use when it is unmounted.
    pub(super) registry: Registry,
    pub(super) volume: Option<Volume>,
    records: Vec<Record>,
    pub(super) chance: Chance,
    // The percentage of power losses that discard all unsynced data.
    whole_losses: usize,
    loses_state: bool,
}

impl Stage {
    /// Uses an ordinary directory, where all written data survives a kill.
    pub(super) fn on_folder(chance: Chance) -> Self {
        Self::new(None, chance)
    }

    /// Uses a volume that loses unsynced data on each kill.
    pub(super) fn on_volume(chance: Chance) -> Self {
        Self::new(Some(Volume::mount()), chance)
    }

    fn new(volume: Option<Volume>, mut chance: Chance) -> Self {
        let root = match &volume {
            // Use a subdirectory, so that the store's root must be made durable too.
            Some(volume) => volume.path().join("root").display().to_string(),
            None => "{folder}/data".to_owned(),
        };
        let setup = Setup::empty()
            .with_data_in(&root)
            .with("storage", "delete:\n  enabled: true")
            .with("http", "addr: 127.0.0.1:{port}");
        let records = (0..CLIENTS).map(|client| {
            // Keep each client's content distinct from the others' and from the shared layers.
            let serial = chance.number() | 1 << 40;
            Record::new(format!("crash/{client}"), serial)
        });
        Self {
            records: records.collect(),
            registry: Registry::prepare(setup),
            volume,
            chance,
            whole_losses: 60,
            loses_state: false,
        }
    }

    /// Makes the registry take snapshots and purge its log very often.
    pub(super) fn with_many_snapshots(mut self) -> Self {
        self.registry.variable("ROADSTEAD_SNAPSHOT_AFTER", "300");
        self.registry.variable("ROADSTEAD_LOG_KEPT", "20");
        self
    }

    /// Makes each power loss discard all unsynced data.
    pub(super) fn merciless(mut self) -> Self {
        self.whole_losses = 100;
        self
    }

    /// Makes each power loss discard only a random part of the unsynced data.
    pub(super) fn merciful(mut self) -> Self {
        self.whole_losses = 0;
        self
    }

    /// Deletes the state database on each power loss. The log and snapshot must suffice to rebuild
    /// it.
    pub(super) fn losing_the_state(mut self) -> Self {
        self.loses_state = true;
        self
    }

    /// Starts the registry on the existing data and checks it against the models.
    pub(super) fn start_and_check(&mut self) -> Result<(), String> {
        self.registry.try_run()?;
        self.check()
    }

    /// Returns whether the last start found a gap in the log or an unusable state database.
    pub(super) fn was_repaired(&self) -> bool {
        let said = self.registry.stderr();
        said.contains("state database lost writes") || said.contains("log at a gap")
    }

    /// Starts the registry. Returns its exit status if it exits before it becomes ready.
    pub(super) fn spawn_until_ready_or_ended(&mut self) -> Option<ExitStatus> {
        self.registry.spawn();
        let client = self.registry.client();
        wait::until("it ended or is ready", wait::LONG, || {
            match self.registry.try_wait() {
                Some(status) => Some(Some(status)),
                None => client.is_ready().then_some(None),
            }
        })
    }

    /// Checks the registry against every client's model.
    pub(super) fn check(&mut self) -> Result<(), String> {
        let registry = &self.registry;
        let complaints: Vec<_> = thread::scope(|scope| {
            let looks: Vec<_> = self
                .records
                .iter_mut()
                .map(|record| {
                    let repository = registry.repository(&record.name);
                    scope.spawn(move || checks::check(record, &repository))
                })
                .collect();
            let found = looks.into_iter().map(|look| look.join());
            let found = found.map(|look| look.unwrap_or_else(|panic| vec![told(&*panic)]));
            found.flatten().collect()
        });
        if complaints.is_empty() {
            return Ok(());
        }
        Err(format!(
            "{}\n{}",
            complaints.join("\n"),
            self.registry.logs()
        ))
    }

    /// Runs the clients until `end` returns, then kills the registry.
    pub(super) fn work<T>(
        &mut self,
        end: impl FnOnce(&mut Registry, &mut Chance) -> T,
    ) -> Result<T, String> {
        let is_over = AtomicBool::new(false);
        let (registry, chance) = (&mut self.registry, &mut self.chance);
        let mut workers = Vec::new();
        for record in &mut self.records {
            workers.push(Worker {
                repository: registry.repository(&record.name),
                record,
                chance: Chance::new(chance.number()),
            });
        }
        thread::scope(|scope| {
            let at_work: Vec<_> = workers
                .iter_mut()
                .map(|worker| scope.spawn(|| worker.work(&is_over)))
                .collect();
            let over = Over(&is_over);
            let result = end(registry, chance);
            registry.kill();
            drop(over);
            for worker in at_work {
                let worked = worker.join().unwrap_or_else(|panic| Err(told(&*panic)));
                worked.map_err(|answer| format!("{answer}\n{}", registry.logs()))?;
            }
            Ok(result)
        })
    }

    /// Simulates a power loss: kills the registry and, on a volume, discards unsynced data.
    pub(super) fn lose_power(&mut self) {
        self.registry.kill();
        let Some(volume) = &mut self.volume else {
            return;
        };
        if self.chance.percent(self.whole_losses) {
            volume.lose_everything();
        } else {
            volume.lose_some(self.chance.number());
        }
        let state = volume.path().join("root/roadstead/metadata/state");
        if self.loses_state && state.exists() {
            fs::remove_dir_all(state).expect("the state can be removed");
        }
    }

    /// Returns the number of acknowledged writes.
    pub(super) fn acknowledged(&self) -> usize {
        self.records.iter().map(|record| record.acknowledged).sum()
    }
}
