//! Heartbeats in the object store: how a copy of the metadata is told from the original.
//!
//! The marker does not do that, since both have the same id. And so do metadata that were rolled
//! back with their machine. To either, what others have pushed since is garbage. So the node that
//! leads counts: every minute it raises a number in the metadata, and then leaves an empty object
//! with that number in the store. Where a greater one lies there, others have gone on from the same
//! metadata: then nothing is collected until a person has had both compared.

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

use super::limits::{HEARTBEAT, HEARTBEAT_ARCHIVE_TIMEOUT, HEARTBEATS_DELETED_MAX, STORE_LOOK};
use super::marker::{GuardError, StoreGuard};
use crate::error::{CollectionError, Source, outcome};
use crate::runtime::leader::LeaderWorker;

/// Looks for heartbeats of others, and has collection wait for `roadstead verify` if there are any.
/// Returns the settings after that, and the keys of all heartbeats of this cluster.
///
/// # Errors
/// [`CollectionError`] when the metadata or the store do not answer, or the store is another's.
pub async fn compare(guard: &StoreGuard) -> Result<(Settings, Vec<ObjectKey>), CollectionError> {
    let metadata = guard.metadata();
    let found = all(guard.store()).await?;
    // After the listing: earlier settings would not know of a heartbeat left in between.
    let settings = guard.look().await?;
    let prefix = prefix(&settings);
    let (mut keys, mut last) = (Vec::new(), 0);
    for key in found {
        let number = key.as_str().strip_prefix(&prefix);
        // They do not exceed that in hundreds of years: a greater one is nobody's.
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
         with `roadstead cluster restore --from-store`. Only to keep this state and discard the \
         other, stop any other registry that uses this store and run `roadstead verify`"
    );
    let change = ChangeSettings {
        heartbeat: Some(last),
        outrun: true,
        ..ChangeSettings::default()
    };
    change_settings(metadata, change).await?;
    Ok((metadata.settings().await?, keys))
}

/// Those of all clusters, and of all their lives.
async fn all(store: &dyn BlobStore) -> Result<Vec<ObjectKey>, StoreError> {
    let mut listed = store.list(path::HEARTBEATS_PREFIX);
    let mut found = Vec::new();
    while let Some(entry) = listed.next().await {
        match entry {
            Ok(info) => found.push(info.key),
            // Somebody's file.
            Err(StoreError::InvalidKey { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

/// Those of the life of a cluster that a marker names: others are there as long as it goes on.
///
/// # Errors
/// When the store does not list them.
pub async fn of_life(store: &dyn BlobStore, marker: &Marker) -> Result<Vec<ObjectKey>, StoreError> {
    let prefix = path::heartbeats(&marker.cluster_id.to_string(), marker.incarnation);
    let mut found = all(store).await?;
    found.retain(|key| key.as_str().starts_with(&prefix));
    found.sort();
    Ok(found)
}

/// The highest heartbeat written under `marker`, or 0.
pub(crate) async fn last_heartbeat(
    store: &dyn BlobStore,
    marker: &Marker,
) -> Result<u64, StoreError> {
    let keys = of_life(store, marker).await?;
    let numbers = keys
        .iter()
        .filter_map(|key| key.as_str().rsplit('-').next()?.parse::<u32>().ok());
    Ok(numbers.max().map_or(0, u64::from))
}

/// Whether something may be deleted from the store now: it is the cluster's, and nobody else uses
/// it with a copy of the metadata, as far as heartbeats tell.
///
/// # Errors
/// [`CollectionError`] where it may not.
pub async fn allow_delete(guard: &StoreGuard) -> Result<(), CollectionError> {
    let (settings, _keys) = compare(guard).await?;
    Ok(super::ownership::check_settings(&settings)?)
}

/// The time between two. After three of them, whoever leaves others has been noticed.
pub fn interval() -> Duration {
    let usual = milliseconds(HEARTBEAT);
    // A test does not wait so long.
    Duration::from_millis(bound("ROADSTEAD_HEARTBEAT_MS", usual))
}

/// Leaves the next heartbeat, and removes the former ones as far as the store takes that.
///
/// # Errors
/// As [`compare`]; the next one makes good for it.
pub async fn leave(guard: &StoreGuard) -> Result<(), CollectionError> {
    let (settings, former) = compare(guard).await?;
    // Two that beat at the same moment would not see each other if both went on by one.
    let number = settings.heartbeat + 1 + u64::from(Uuid::new_v4().as_bytes()[0] % 16);
    let change = ChangeSettings {
        heartbeat: Some(number),
        ..ChangeSettings::default()
    };
    // First here: the store may not be ahead.
    change_settings(guard.metadata(), change).await?;
    // A heartbeat that the archive lacks tells a restore that the archive is out of date.
    let archived = timeout(HEARTBEAT_ARCHIVE_TIMEOUT, guard.metadata().archived()).await;
    if !matches!(archived, Ok(Ok(()))) && !guard.metadata().status().is_leader {
        return Ok(());
    }
    let store = guard.store();
    let key = ObjectKey::parse(&format!("{}{number}", prefix(&settings)))?;
    store.create(&key).await?.finish().await?;
    // Few at a time: a store that refuses may take long for each.
    let former = &former[..former.len().min(HEARTBEATS_DELETED_MAX)];
    for removed in store.delete(former).await {
        if let Err(error) = removed {
            tracing::debug!(%error, "cannot delete an old heartbeat object; will retry");
        }
    }
    Ok(())
}

fn prefix(settings: &Settings) -> String {
    path::heartbeats(&settings.cluster_id, settings.incarnation)
}

/// Changes what is named of the cluster's settings.
///
/// # Errors
/// [`CollectionError`].
pub async fn change_settings(
    metadata: &Metadata,
    change: ChangeSettings,
) -> Result<(), CollectionError> {
    let response = metadata.propose(Action::ChangeSettings(change)).await?;
    let refused = |refused| CollectionError::Refused(format!("{refused:?}"));
    outcome(response).map(drop).map_err(refused)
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
pub(crate) struct Heartbeats(pub(crate) StoreGuard);

impl LeaderWorker for Heartbeats {
    const NAME: &'static str = "divergence check";
    const RETRY_MAX: Duration = STORE_LOOK;

    async fn step(&mut self) -> Result<Duration, Source> {
        leave(&self.0).await?;
        Ok(interval())
    }
}
