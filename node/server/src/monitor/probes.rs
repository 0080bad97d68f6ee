//! Tests the metadata disk and the object store, so that a node without clients knows their state.

use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use roadstead_base::conditions::service::ONLY_WRITES_FAIL;
use roadstead_base::error::{Source, with_causes};
use roadstead_base::integrity::marker::StoreGuard;
use roadstead_base::runtime::mutex::lock;
use roadstead_base::runtime::task::{SpawnBoxed, spawn_blocking};
use roadstead_cluster::{Metadata, milliseconds, unix_ms};
use roadstead_storage::ObjectKey;
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::writes::Writes;
use crate::Environment;
use crate::limits::{
    FSYNC_TIME_MAX, LOCAL_PROBE_OBJECTS, PROBE_GRACE, PROBE_INTERVAL, SINGLE_PROBE_INTERVAL,
    STORE_PROBE_TIMEOUT,
};

/// Why a test failed.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum Failure {
    #[error("no response within {0:?}")]
    Slow(Duration),
    #[error("{0}")]
    Error(String),
    #[error("{} is missing", .0.display())]
    Missing(PathBuf),
    #[error("{ONLY_WRITES_FAIL}: {0}")]
    Unwritable(String),
}

impl Failure {
    fn of(error: Source) -> Self {
        match error.downcast::<Self>() {
            Ok(failure) => *failure,
            Err(error) => Self::Error(with_causes(&*error)),
        }
    }
}

/// A repeated test. Clones share its state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Probe(Arc<Mutex<Results>>);

#[derive(Debug, Default)]
struct Results {
    /// The start of the first attempt since the last quick success, and the error of the latest
    /// one, so an attempt that hangs is noticed while it runs.
    failure: Option<(Instant, Failure)>,
    has_passed: bool,
    last_started: Option<Instant>,
}

impl Probe {
    pub(crate) fn disk(environment: &Environment<'_>, metadata: Metadata) -> Self {
        let directory = environment.directories.metadata.clone();
        Self::start(environment, FSYNC_TIME_MAX, move || {
            test_disk(metadata.clone(), directory.clone())
        })
    }

    pub(crate) fn store(
        environment: &Environment<'_>,
        guard: StoreGuard,
        writes: Arc<Writes>,
    ) -> Self {
        let writes = (!environment.config.storage.is_read_only).then_some(writes);
        Self::start(environment, PROBE_GRACE, move || {
            // Abandoning a call to a hanging mount would leak a thread each time.
            let limit = if guard.store().is_local() {
                Duration::MAX
            } else {
                STORE_PROBE_TIMEOUT
            };
            let tested = timeout(limit, test_store(guard.clone(), writes.clone()));
            // An attempt that times out counts as slow.
            async { tested.await.unwrap_or(Ok(())) }
        })
    }

    fn start<F>(
        environment: &Environment<'_>,
        limit: Duration,
        attempt: impl Fn() -> F + Send + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), Source>> + Send + 'static,
    {
        // The other members wait for the first result.
        let (delay, interval) = match environment.config.cluster.group {
            Some(_) => (Duration::ZERO, PROBE_INTERVAL),
            None => (SINGLE_PROBE_INTERVAL, SINGLE_PROBE_INTERVAL),
        };
        let probe = Self::default();
        environment
            .runtime
            .spawn_boxed(probe.clone().run(delay, interval, limit, attempt));
        probe
    }

    async fn run<F: Future<Output = Result<(), Source>>>(
        self,
        mut delay: Duration,
        interval: Duration,
        limit: Duration,
        attempt: impl Fn() -> F,
    ) {
        let slow = || Failure::Slow(limit);
        loop {
            sleep(delay).await;
            let started = Instant::now();
            lock(&self.0).last_started = Some(started);
            let since = lock(&self.0)
                .failure
                .get_or_insert_with(|| (started, slow()))
                .0;
            let error = match attempt().await {
                Ok(()) => (started.elapsed() > limit).then(slow),
                Err(error) => Some(Failure::of(error)),
            };
            delay = error.as_ref().map_or(interval, |_| {
                PROBE_INTERVAL.saturating_sub(started.elapsed())
            });
            let mut results = lock(&self.0);
            results.has_passed |= error.is_none();
            results.failure = error.map(|error| (since, error));
        }
    }

    /// Returns whether any attempt has succeeded in time, or only writes fail.
    pub(super) fn has_passed(&self) -> bool {
        let has_passed = lock(&self.0).has_passed;
        has_passed || matches!(self.failure(), Some(Failure::Unwritable(_)))
    }

    /// Returns the error, once the attempts have failed or been slow for a while.
    pub(super) fn failure(&self) -> Option<Failure> {
        let results = lock(&self.0);
        let (since, error) = results.failure.clone()?;
        let is_hanging = results.last_started?.elapsed() > STORE_PROBE_TIMEOUT;
        if is_hanging && matches!(error, Failure::Unwritable(_)) {
            // Reads may no longer work either.
            return Some(Failure::Slow(STORE_PROBE_TIMEOUT));
        }
        (since.elapsed() >= PROBE_GRACE).then_some(error)
    }
}

/// Fails if a file was deleted, or if none can be created, as on a read-only mount.
async fn test_disk(metadata: Metadata, directory: PathBuf) -> Result<(), Source> {
    let flush = move || -> Result<(), Source> {
        let started_unix_ms = unix_ms();
        if let Some(file) = metadata.missing_file() {
            return Err(Failure::Missing(file).into());
        }
        let file = tempfile::tempfile_in(directory)?;
        // Only the duration counts, because a full disk has its own condition.
        let _ = file
            .write_all_at(b"probe", 0)
            .and_then(|()| file.sync_data());
        if unix_ms().saturating_sub(started_unix_ms) <= milliseconds(FSYNC_TIME_MAX) {
            metadata.board().facts().report.disk_tested_unix_ms = started_unix_ms;
        }
        Ok(())
    };
    spawn_blocking(flush).await?
}

/// Reads the marker. After a failed write it also writes as an upload does, until that succeeds.
async fn test_store(guard: StoreGuard, writes: Option<Arc<Writes>>) -> Result<(), Source> {
    let store = guard.store();
    if store.read_marker().await?.is_none() {
        return Err("its marker is missing; it was unmounted, emptied or swapped".into());
    }
    if let Some(writes) = writes.filter(|it| it.has_failed.load(Ordering::Relaxed))
        && guard.alarm().is_none()
    {
        // The retries of a refused write must not make the store look silent.
        let (count, limit) = if store.is_local() {
            (LOCAL_PROBE_OBJECTS, Duration::MAX)
        } else {
            (1, STORE_PROBE_TIMEOUT / 3)
        };
        let keys = Vec::from_iter((0..count).map(|_| ObjectKey::for_upload(Uuid::new_v4())));
        let written = join_all(keys.iter().map(|key| async {
            let mut writer = store.create(key).await?;
            writer.write(Bytes::from_static(b"probe")).await?;
            writer.finish().await
        }));
        let written = timeout(limit, written).await;
        // Pushes need no deletes, and the orphan sweep removes what is left.
        let _ = timeout(limit, store.delete(&keys)).await;
        let late = |_| Failure::Unwritable(format!("no success within {}s", limit.as_secs()));
        let written: Result<Vec<_>, _> = written.map_err(late)?.into_iter().collect();
        written.map_err(|error| Failure::Unwritable(with_causes(&error)))?;
        writes.has_failed.store(false, Ordering::Relaxed);
    }
    Ok(())
}
