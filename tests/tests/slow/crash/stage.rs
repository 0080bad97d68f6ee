//! The crash test fixture: a registry on a directory or volume, its clients, and ways to crash it.

use std::process::ExitStatus;
use std::sync::atomic::AtomicBool;
use std::{fs, thread};

use roadstead_tests::wait::{self, SetOnDrop};
use roadstead_tests::{Registry, Rng, Setup, Volume, panic_message};

use super::checks;
use super::clients::Worker;
use super::record::Record;

const CLIENTS: u64 = 8;

/// A registry under test and its clients' models.
#[derive(Debug)]
pub(super) struct Fixture {
    // The registry must be dropped first, so that the volume is not in use when it is unmounted.
    pub(super) registry: Registry,
    pub(super) volume: Option<Volume>,
    records: Vec<Record>,
    pub(super) rng: Rng,
    // The percentage of power losses that discard all unsynced data.
    total_loss_percent: usize,
    loses_state: bool,
}

impl Fixture {
    /// Uses an ordinary directory, where all written data survives a kill.
    pub(super) fn on_directory(rng: Rng) -> Self {
        Self::new(None, rng)
    }

    /// Uses a volume that loses unsynced data on each kill.
    pub(super) fn on_volume(rng: Rng) -> Self {
        Self::new(Some(Volume::mount()), rng)
    }

    fn new(volume: Option<Volume>, mut rng: Rng) -> Self {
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
            let serial = rng.number() | 1 << 40;
            Record::new(format!("crash/{client}"), serial)
        });
        Self {
            records: records.collect(),
            registry: Registry::prepare(setup),
            volume,
            rng,
            total_loss_percent: 60,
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
    pub(super) fn losing_all_unsynced(mut self) -> Self {
        self.total_loss_percent = 100;
        self
    }

    /// Makes each power loss discard only a random part of the unsynced data.
    pub(super) fn losing_some_unsynced(mut self) -> Self {
        self.total_loss_percent = 0;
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
        let stderr = self.registry.stderr();
        stderr.contains("state database lost writes") || stderr.contains("log at a gap")
    }

    /// Starts the registry. Returns its exit status if it exits before it becomes ready.
    pub(super) fn spawn_until_ready_or_exited(&mut self) -> Option<ExitStatus> {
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
        let violations: Vec<_> = thread::scope(|scope| {
            let threads: Vec<_> = self
                .records
                .iter_mut()
                .map(|record| {
                    let repository = registry.repository(&record.name);
                    scope.spawn(move || checks::check(record, &repository))
                })
                .collect();
            let found = threads.into_iter().map(|handle| handle.join());
            let found =
                found.map(|handle| handle.unwrap_or_else(|panic| vec![panic_message(&*panic)]));
            found.flatten().collect()
        });
        if violations.is_empty() {
            return Ok(());
        }
        Err(format!(
            "{}\n{}",
            violations.join("\n"),
            self.registry.logs()
        ))
    }

    /// Runs the clients until `end` returns, then kills the registry.
    pub(super) fn work<T>(
        &mut self,
        end: impl FnOnce(&mut Registry, &mut Rng) -> T,
    ) -> Result<T, String> {
        let is_over = AtomicBool::new(false);
        let (registry, rng) = (&mut self.registry, &mut self.rng);
        let mut workers = Vec::new();
        for record in &mut self.records {
            workers.push(Worker {
                repository: registry.repository(&record.name),
                record,
                rng: Rng::new(rng.number()),
            });
        }
        thread::scope(|scope| {
            let threads: Vec<_> = workers
                .iter_mut()
                .map(|worker| scope.spawn(|| worker.work(&is_over)))
                .collect();
            let over = SetOnDrop(&is_over);
            let result = end(registry, rng);
            registry.kill();
            drop(over);
            for worker in threads {
                let worked = worker
                    .join()
                    .unwrap_or_else(|panic| Err(panic_message(&*panic)));
                worked.map_err(|response| format!("{response}\n{}", registry.logs()))?;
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
        if self.rng.percent(self.total_loss_percent) {
            volume.lose_everything();
        } else {
            volume.lose_some(self.rng.number());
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
