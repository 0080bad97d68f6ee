//! Copies what only a restore needs: the archive, and objects that have no row.

use futures::TryStreamExt;
use roadstead_base::error::with_causes;
use roadstead_cluster::garbage;
use roadstead_cluster::metadata::content::import;
use roadstead_proto::rpc::state::import::Phase as ImportPhase;
use roadstead_storage::ObjectInfo;
use roadstead_storage::path::OBJECTS_PREFIX;
use roadstead_storage::path::distribution::Layout;

use super::Error;
use super::handover::{copy_archive, finished};
use super::label::Side;
use super::limits::COPIES_CONCURRENT;
use super::pass::Pass;
use crate::archive::Retained;

impl Pass<'_> {
    pub(super) async fn copy_restorable(&self) -> Result<(), Error> {
        let (metadata, is_returning) = (self.mover.metadata(), self.current.is_returning);
        if !is_returning {
            // An unmounted store appears to have no archive.
            self.check(Side::Source).await?;
        }
        let retained = Box::pin(Retained::load(metadata, self.mover.guard.store())).await;
        let retained = retained.map_err(|error| match error {
            crate::archive::Error::Metadata(error) => error.into(),
            error if is_returning => Error::refused(error),
            error => Error::Origin(with_causes(&error)),
        })?;
        if !retained.is_empty() {
            self.copy_unrecorded(OBJECTS_PREFIX, &|key| retained.contains(key))
                .await?;
        }
        if is_returning {
            return self.transfer.check_complete();
        }
        // Until an import is finalized, a removed blob loses its row and keeps its file.
        let import = metadata.read_local(|view| import::state(view))?;
        if !matches!(import.phase(), ImportPhase::None | ImportPhase::Finalized) {
            let blobs = Layout::at(&import.prefix).blobs();
            self.copy_unrecorded(&blobs, &|key| key.ends_with("/data"))
                .await?;
        }
        copy_archive(&self.transfer).await
    }

    async fn copy_unrecorded(
        &self,
        prefix: &str,
        is_needed: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<(), Error> {
        let (metadata, transfer) = (self.mover.metadata(), &self.transfer);
        let copy = |ObjectInfo { key, size, .. }| async move {
            let row = metadata.read_local(|view| garbage::object(view, key.as_str()))?;
            if row.is_none()
                && is_needed(key.as_str())
                && transfer.size_in_destination(&key).await? != Some(size)
            {
                transfer.copy_as_is(&key).await?;
            }
            Ok(())
        };
        let listing = finished(transfer.from.as_ref(), prefix).map_err(Error::origin);
        listing
            .try_for_each_concurrent(COPIES_CONCURRENT, copy)
            .await
    }
}
