//! Hands the metadata archive and the heartbeats over to the new store.
//!
//! The archive is in the old store until the new store's label says `current`. The first use of the
//! archive after the switch copies what is left of it and writes that label. A restore therefore
//! finds a complete archive at every moment. Nothing is deleted here, so any node may do it.

use std::collections::HashMap;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, future};
use roadstead_crash::{Point, point};
use roadstead_proto::rpc::state::StoreMove;
use roadstead_proto::rpc::state::store_move::Phase;
use roadstead_storage::path::{ARCHIVE_INDEX_PREFIX, ARCHIVE_LOG_PREFIX, HEARTBEATS_PREFIX};
use roadstead_storage::{BlobStore, Error as StoreError, ObjectInfo};

use super::Error;
use super::label::{Label, Role, Side, unavailable};
use super::limits::{COPIES_CONCURRENT, DELETED_PER_CALL};
use super::pair::{Mode, Pair};
use super::transfer::Transfer;
use crate::archive;

/// Bases come before their segments, because pruning finds segments through them. Heartbeats come
/// first, because a restore takes one that the archive lacks as a sign of lost changes.
const PREFIXES: [&str; 3] = [HEARTBEATS_PREFIX, ARCHIVE_INDEX_PREFIX, ARCHIVE_LOG_PREFIX];

/// Returns whether a key or prefix belongs to the archive or the heartbeats.
pub(super) fn is_archived(key: &str) -> bool {
    PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

impl Pair {
    /// Returns the store that has the archive, after handing it over if that is due.
    pub(crate) async fn archive(&self) -> Result<&Arc<dyn BlobStore>, StoreError> {
        let Mode::Moved(current) = self.mode()? else {
            return Ok(self.side(Side::Source));
        };
        if current.phase() == Phase::Switching {
            let handed_over = Box::pin(self.hand_over(&current)).await;
            handed_over.map_err(|error| unavailable("move the metadata archive", error))?;
        }
        Ok(self.side(Side::Target))
    }

    pub(super) async fn hand_over(&self, current: &StoreMove) -> Result<(), Error> {
        let mut handed_over = self.handed_over.write().await;
        if *handed_over == current.id {
            return Ok(());
        }
        let target = self.side(Side::Target).as_ref();
        self.check_target().await.map_err(Error::destination)?;
        let label = Label::read(target).await.map_err(Error::destination)?;
        let Some(mut label) = label.filter(|it| it.id == current.id && it.role != Role::Retired)
        else {
            let reason = "it lacks the label of this move".to_owned();
            return Err(Error::Destination(reason));
        };
        if label.role == Role::Moving {
            match copy_archive(&Transfer::new(self, Side::Target, 0)).await {
                // The archiver continues from its log, or writes a new base.
                Err(Error::Origin(_)) if current.allows_missing => {}
                copied => copied?,
            }
            point(Point::MoveSwitch);
            label.role = Role::Current;
            label.write(target).await.map_err(Error::destination)?;
        }
        *handed_over = current.id;
        Ok(())
    }
}

/// Copies the objects of the archive that the destination lacks, and all heads.
pub(super) async fn copy_archive(transfer: &Transfer) -> Result<(), Error> {
    for prefix in PREFIXES {
        let present = finished(transfer.to.as_ref(), prefix).map_ok(|it| (it.key, it.size));
        let present: HashMap<_, _> = present.try_collect().await.map_err(Error::destination)?;
        let present = &present;
        let listing = finished(transfer.from.as_ref(), prefix).map_err(Error::origin);
        let copy = |entry: ObjectInfo| async move {
            if archive::is_head(&entry.key) {
                transfer.replace(&entry.key).await?;
            } else if present.get(&entry.key) != Some(&entry.size) {
                transfer.copy_as_is(&entry.key).await?;
            }
            Ok(())
        };
        listing
            .try_for_each_concurrent(COPIES_CONCURRENT, copy)
            .await?;
    }
    transfer.check_complete()
}

/// Deletes what an earlier move left of the archive in a store that is used again.
pub(super) async fn clear_archive(store: &dyn BlobStore) -> Result<(), StoreError> {
    for prefix in PREFIXES {
        let keys = finished(store, prefix).map_ok(|entry| entry.key);
        let mut batches = keys.try_chunks(DELETED_PER_CALL);
        while let Some(batch) = batches.try_next().await.map_err(|error| error.1)? {
            let deleted = store.delete(&batch).await;
            deleted.into_iter().collect::<Result<(), _>>()?;
        }
    }
    Ok(())
}

/// Lists complete objects, and ignores files whose names are not valid keys.
pub(super) fn finished<'a>(
    store: &'a dyn BlobStore,
    prefix: &str,
) -> futures::stream::BoxStream<'a, Result<ObjectInfo, StoreError>> {
    let listing = store.list(prefix).filter(|entry| {
        future::ready(match entry {
            Ok(entry) => !entry.unfinished,
            Err(error) => !matches!(error, StoreError::InvalidKey { .. }),
        })
    });
    listing.boxed()
}
