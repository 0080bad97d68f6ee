//! The divergence check, which distinguishes copied or rolled-back metadata from the original.
//!
//! The marker cannot do that, because a copy has the same cluster ID, as does metadata that was
//! rolled back with its machine. Both would treat content pushed since then as garbage. The leader
//! therefore keeps a counter: every minute it increases the counter in the metadata, then writes an
//! empty heartbeat object named after that value to the store. A higher value in the store means
//! that another cluster has continued from the same metadata. GC is then suspended until an
//! operator has verified the metadata against the store.

use roadstead_cluster::boxed;
use std::time::Duration;

use futures::StreamExt;
use roadstead_cluster::{Metadata, milliseconds};
use roadstead_crash::bound;
use roadstead_proto::rpc::metadata::ChangeSettings;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::Settings;
use roadstead_storage::{BlobStore, Error as StoreError, Marker, ObjectKey, path};
use tokio::time::timeout;
use uuid::Uuid;

use super::limits::{
    HEARTBEAT, HEARTBEAT_ARCHIVE_TIMEOUT, HEARTBEATS_DELETED_MAX, STORE_CHECK_INTERVAL,
};
use super::marker::{GuardError, StoreGuard};
use crate::error::{CollectionError, Source};
use crate::runtime::leader::LeaderWorker;

/// Checks the store for heartbeats that are ahead of the metadata, and suspends GC until
/// `roadstead verify` if there are any. Returns the resulting settings and the keys of all
/// heartbeats of this cluster.
///
/// # Errors
/// Returns [`CollectionError`] if the metadata or the store is unavailable, or the store belongs to
/// another cluster.
#[boxed]
pub async fn compare(guard: &StoreGuard) -> Result<(Settings, Vec<ObjectKey>), CollectionError> {
    let metadata = guard.metadata();
    let found = list_all(guard.store()).await?;
    // Read the settings after the listing. Earlier settings could miss a heartbeat written in
    // between.
    let settings = guard.recheck().await?;
    let prefix = prefix(&settings);
    let (mut keys, mut last) = (Vec::new(), 0);
    for key in found {
        let number = key.as_str().strip_prefix(&prefix);
        // The counter stays within `u32` for hundreds of years, so a larger number is not a real
        // heartbeat.
        if let Some(number) = number.and_then(|number| number.parse::<u32>().ok()) {
            last = last.max(u64::from(number));
            keys.push(key);
        }
    }
    if last <= settings.heartbeat {
        return Ok((settings, keys));
    }
    if metadata.archive().awaits_comparison() {
        // Recording the divergence would let a rolled-back node pass that comparison.
        let reason = "the metadata may be out of date, and its archive cannot be read yet";
        return Err(CollectionError::Alarm(reason.to_owned()));
    }
    tracing::error!(
        "metadata diverged from the object store: it is a copy or was rolled back. Garbage \
         collection is suspended. After a rollback, stop this node and recover the newer state \
         with `roadstead cluster restore --from-store`. To keep this state, stop any other \
         registry that uses this store and run `roadstead verify`"
    );
    let change = ChangeSettings {
        heartbeat: Some(last),
        outrun: true,
        ..ChangeSettings::default()
    };
    change_settings(metadata, change).await?;
    Ok((metadata.settings().await?, keys))
}

/// Lists the heartbeats of all clusters and incarnations.
async fn list_all(store: &dyn BlobStore) -> Result<Vec<ObjectKey>, StoreError> {
    let mut listed = store.list(path::HEARTBEATS_PREFIX);
    let mut found = Vec::new();
    while let Some(entry) = listed.next().await {
        match entry {
            Ok(info) => found.push(info.key),
            // Ignore unrelated files.
            Err(StoreError::InvalidKey { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

/// Lists the heartbeats of the cluster incarnation that `marker` names. The list keeps changing
/// while that incarnation is running.
///
/// # Errors
/// Fails if the store cannot be listed.
#[boxed]
pub async fn heartbeats_of(
    store: &dyn BlobStore,
    marker: &Marker,
) -> Result<Vec<ObjectKey>, StoreError> {
    let prefix = path::heartbeats(&marker.cluster_id.to_string(), marker.incarnation);
    let mut found = list_all(store).await?;
    found.retain(|key| key.as_str().starts_with(&prefix));
    found.sort();
    Ok(found)
}

/// Returns the highest heartbeat written under `marker`, or 0.
#[boxed]
pub async fn last_heartbeat(store: &dyn BlobStore, marker: &Marker) -> Result<u64, StoreError> {
    let keys = heartbeats_of(store, marker).await?;
    let numbers = keys
        .iter()
        .filter_map(|key| key.as_str().rsplit('-').next()?.parse::<u32>().ok());
    Ok(numbers.max().map_or(0, u64::from))
}

/// Checks that objects may be deleted now: the store belongs to this cluster, and the heartbeats
/// show no other cluster using it with a copy of the metadata.
///
/// # Errors
/// Returns [`CollectionError`] if deleting is not safe.
#[boxed]
pub async fn allow_delete(guard: &StoreGuard) -> Result<(), CollectionError> {
    let (settings, _keys) = compare(guard).await?;
    Ok(super::ownership::check_settings(&settings)?)
}

/// Returns the time between two heartbeats. Another writer is detected within three intervals.
pub fn interval() -> Duration {
    let usual = milliseconds(HEARTBEAT);
    // Tests override the interval with a shorter one.
    Duration::from_millis(bound("ROADSTEAD_HEARTBEAT_MS", usual))
}

/// Writes the next heartbeat, and deletes earlier ones on a best-effort basis.
///
/// # Errors
/// See [`compare`]. The next heartbeat makes up for a failed one.
#[boxed]
pub async fn write_heartbeat(guard: &StoreGuard) -> Result<(), CollectionError> {
    let (settings, previous) = compare(guard).await?;
    // Use a random step. Two clusters that write at the same moment would not detect each other if
    // both added one.
    let number = settings.heartbeat + 1 + u64::from(Uuid::new_v4().as_bytes()[0] % 16);
    let change = ChangeSettings {
        heartbeat: Some(number),
        ..ChangeSettings::default()
    };
    // Update the metadata first, because the store must never be ahead of it.
    change_settings(guard.metadata(), change).await?;
    // A heartbeat that the archive lacks tells a restore that the archive is out of date.
    let archived = timeout(HEARTBEAT_ARCHIVE_TIMEOUT, guard.metadata().archived()).await;
    if !matches!(archived, Ok(Ok(()))) && !guard.metadata().status().is_leader {
        return Ok(());
    }
    let store = guard.store();
    let key = ObjectKey::parse(&format!("{}{number}", prefix(&settings)))?;
    store.create(&key).await?.finish().await?;
    // Delete only a few at a time, because a failing store may take long for each.
    let previous = &previous[..previous.len().min(HEARTBEATS_DELETED_MAX)];
    for removed in store.delete(previous).await {
        if let Err(error) = removed {
            tracing::debug!(%error, "cannot delete an old heartbeat object; will retry");
        }
    }
    Ok(())
}

fn prefix(settings: &Settings) -> String {
    path::heartbeats(&settings.cluster_id, settings.incarnation)
}

/// Applies `change` to the cluster settings. Fields that it does not set are unchanged.
///
/// # Errors
/// Returns [`CollectionError`] if the proposal fails or is refused.
#[boxed]
pub async fn change_settings(
    metadata: &Metadata,
    change: ChangeSettings,
) -> Result<(), CollectionError> {
    Ok(metadata.execute(Action::ChangeSettings(change)).await?)
}

impl From<GuardError> for CollectionError {
    fn from(error: GuardError) -> Self {
        match error {
            GuardError::Alarm(reason) => Self::Alarm(reason),
            GuardError::Metadata(error) => Self::Metadata(error),
            GuardError::Store(error) => Self::Store(error),
        }
    }
}

/// Writes a heartbeat to the store at every [`interval`].
pub struct Heartbeats(pub StoreGuard);

impl LeaderWorker for Heartbeats {
    const NAME: &'static str = "divergence check";
    const RETRY_MAX: Duration = STORE_CHECK_INTERVAL;

    async fn step(&mut self) -> Result<Duration, Source> {
        write_heartbeat(&self.0).await?;
        Ok(interval())
    }
}
