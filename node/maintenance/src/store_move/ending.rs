//! Ends a move in its destination: the new store for `finish`, and the old one for `abort`.

use roadstead_cluster::boxed;
use std::fmt::Write as _;
use std::sync::Arc;

use roadstead_base::error::with_causes;
use roadstead_base::integrity::{ownership, store};
use roadstead_cluster::garbage;
use roadstead_cluster::metadata::upkeep::store_move;
use roadstead_cluster::metadata::upkeep::store_move::Location;
use roadstead_crash::{Point, point};
use roadstead_distribution::import::Reporter;
use roadstead_proto::rpc::admin::MoveStatus;
use roadstead_proto::rpc::metadata::CancelUpload;
use roadstead_proto::rpc::metadata::change_move::{Change, End, Switch};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::StoreMove;
use roadstead_proto::rpc::state::store_move::Phase;
use roadstead_registry::WriteAccess;
use roadstead_storage::{Error as StoreError, Marker, ObjectKey};
use tokio::time::{Instant, sleep};

use super::label::{Label, Role, Side, timely};
use super::limits::{
    ENDING_ATTEMPTS, NAMED_MAX, POLL_INTERVAL, ROWS_PER_STEP, UPLOADS_WAIT, upload_idle_ms,
};
use super::pass::Pass;
use super::{Error, Mover};

impl Mover {
    /// Makes the new store the only one, unless that would lose something.
    #[boxed]
    pub async fn finish(
        &self,
        _: WriteAccess,
        cancels_uploads: bool,
        allows_missing: bool,
    ) -> Result<(), Error> {
        let refused = |reason: &str| Err(Error::Refused(reason.to_owned()));
        match self.state().await? {
            None => return self.copying().await.map(drop),
            // An earlier move must not pass for the one that these settings describe.
            Some(it) if it.phase() == Phase::Ended && !self.serves_from_next() => {
                return self.copying().await.map(drop);
            }
            Some(it) if it.is_returning => return refused("the move was aborted"),
            Some(it) if it.phase() == Phase::Copying && !it.is_copied && !allows_missing => {
                return refused(
                    "the copy is not complete; run `roadstead store move start --wait` to wait \
                     for it, or `roadstead store move status` to see what is left",
                );
            }
            Some(_) => {}
        }
        let _work = self.work.lock().await;
        let forward = self.state().await?.filter(|it| !it.is_returning);
        let mut current = forward.ok_or(Error::Changed)?;
        if current.phase() == Phase::Copying {
            let settings = self.metadata().settings().await?;
            ownership::check_settings(&settings).map_err(Error::refused)?;
            self.check_import(allows_missing).await?;
            let deadline = Instant::now() + UPLOADS_WAIT;
            while self.open_uploads(&current, cancels_uploads).await? > 0
                && Instant::now() < deadline
            {
                sleep(POLL_INTERVAL).await;
            }
            self.supervise(&current, self.switch(&current, allows_missing))
                .await?;
        } else if current.phase() == Phase::Switching && allows_missing {
            self.propose_switch(&current, true).await?;
        }
        current = self.state().await?.ok_or(Error::Changed)?;
        if current.phase() == Phase::Switching {
            self.complete(&current).await?;
        }
        Ok(())
    }

    /// The switch finalizes an open import, so it needs the checks of `import finalize`.
    async fn check_import(&self, allows_missing: bool) -> Result<(), Error> {
        // Files that have gone with the old store would count as removed tags.
        if allows_missing && self.guard.recheck().await.is_err() {
            return Ok(());
        }
        let reporter = Reporter::default();
        let prepared = self.importer.prepare_finalization(false, &reporter);
        Box::pin(prepared).await.map_err(|error| {
            Error::Refused(format!(
                "finishing would finalize the import, and `roadstead import finalize` refuses \
                 that: {}",
                with_causes(&error)
            ))
        })
    }

    /// Returns the number of uploads outside the destination, after cancelling those that are
    /// abandoned, or all of them.
    pub(super) async fn open_uploads(
        &self,
        current: &StoreMove,
        cancels_all: bool,
    ) -> Result<u64, Error> {
        let metadata = self.metadata();
        let idle_since_ms = metadata.cluster_time().await?.checked_sub(upload_idle_ms());
        let (mut count, mut ids, mut next) = (0, Vec::new(), Some(Vec::new()));
        while let Some(from) = next {
            let page = metadata.read(|view| {
                let mut page = garbage::uploads(view, &from, ROWS_PER_STEP)?;
                for (id, row) in std::mem::take(&mut page.items) {
                    let object = garbage::object(view, &row.object_key)?.unwrap_or_default();
                    if !Location::of(&object, current).is_at_destination(current) {
                        page.items.push((id, row));
                    }
                }
                Ok(page)
            });
            let page = page.await?;
            next = page.next;
            for (upload, row) in page.items {
                if cancels_all || idle_since_ms.is_some_and(|since| row.updated_at_ms <= since) {
                    let cancel = Action::CancelUpload(CancelUpload {
                        upload: upload.clone(),
                        epoch: row.epoch,
                    });
                    if roadstead_base::error::outcome(metadata.propose(cancel).await?).is_ok() {
                        tracing::info!(upload, "upload cancelled for the store move");
                        continue;
                    }
                }
                count += 1;
                if ids.len() < NAMED_MAX {
                    ids.push(upload);
                }
            }
        }
        let seen = &mut self.progress(current).seen;
        (seen.uploads, seen.upload_ids) = (count, ids);
        Ok(count)
    }

    /// Examines every object, and switches to the destination if nothing has changed meanwhile.
    pub(super) async fn switch(
        &self,
        begun: &StoreMove,
        allows_missing: bool,
    ) -> Result<(), Error> {
        for _ in 0..ENDING_ATTEMPTS {
            let current = self.copying().await?;
            if (current.id, current.is_returning) != (begun.id, begun.is_returning) {
                break;
            }
            self.examine(&current, allows_missing).await?;
            match self.propose_switch(&current, allows_missing).await {
                Err(Error::Changed) => {}
                switched => return switched,
            }
        }
        Err(Error::Changed)
    }

    async fn propose_switch(&self, current: &StoreMove, allows_missing: bool) -> Result<(), Error> {
        let switch = Switch {
            revision: current.revision,
            allows_missing,
        };
        self.change(current.id, Change::Switch(switch)).await
    }

    async fn examine(&self, current: &StoreMove, allows_missing: bool) -> Result<(), Error> {
        let metadata = self.metadata();
        if metadata.read_local(|view| store_move::is_importing(view))? {
            let reason = "an import is running; wait until `roadstead import status` shows its end";
            return Err(Error::Refused(reason.to_owned()));
        }
        if self.open_uploads(current, false).await? > 0 {
            return Err(Error::Refused(uploads_left(&self.progress(current).seen)));
        }
        let mut pass = Pass::new(self, current)?;
        let examined = match pass.run(true).await {
            Ok(1..) if !allows_missing => {
                return Err(Error::Refused(blobs_left(&self.progress(current).seen)));
            }
            Ok(_) => pass.copy_restorable().await,
            Err(error) => Err(error),
        };
        match examined {
            Err(Error::Origin(reason)) if allows_missing => {
                tracing::warn!(reason, "ending the store move without unreadable objects");
                pass.give_up().await?;
            }
            examined => examined?,
        }
        let destination = Side::destination(current);
        pass.check(destination).await?;
        self.write_label(current, destination).await
    }

    /// Records the switch in both stores, and ends the move.
    pub(crate) async fn complete(&self, current: &StoreMove) -> Result<(), Error> {
        let cluster = self.guard.recheck().await?.cluster_id;
        let side = Side::destination(current);
        let pair = self.configured.pair.as_ref();
        let pair = pair.filter(|it| current.is_returning || it.settled.get() != Some(&current.id));
        if current.is_returning {
            point(Point::MoveSwitch);
            let label = Label::new(&cluster, current, side, Role::Current);
            let written = label.write(self.guard.store()).await;
            written.map_err(Error::destination)?;
        } else if let Some(pair) = pair {
            pair.hand_over(current).await?;
        }
        point(Point::MoveSwitched);
        self.metadata().archived().await?;
        let left = Label::new(&cluster, current, side.other(), Role::Retired);
        let retiring = async {
            let store = match (pair, &self.configured.former) {
                (Some(pair), _) if current.is_returning => Arc::clone(pair.open_target().await?),
                (Some(pair), _) => Arc::clone(pair.side(Side::Source)),
                (None, Some(former)) => Box::pin(store::open(former.clone())).await?,
                (None, None) => return Ok(()),
            };
            // A store that was swapped is no longer this cluster's to change.
            if Label::read(store.as_ref())
                .await?
                .is_some_and(|it| it.id == left.id)
            {
                left.write(store.as_ref()).await?;
                let moved = Marker::encode_moved(side.location(current));
                store.put(&ObjectKey::marker(), moved.into()).await?;
            }
            Ok::<_, StoreError>(())
        };
        // Its label still makes a restore refuse the store.
        if let Err(error) = timely(retiring).await {
            let error = with_causes(&error);
            tracing::warn!(error, "cannot retire the store that the registry has left");
        }
        point(Point::MoveRetired);
        let finalized = Box::pin(self.importer.resume_finalization()).await;
        finalized.map_err(Error::refused)?;
        self.change(current.id, Change::End(End {})).await?;
        tracing::info!(store = side.location(current), "store move ended");
        Ok(())
    }
}

fn uploads_left(seen: &MoveStatus) -> String {
    format!(
        "uploads are still open in the store that the registry is leaving ({} in all): {}. Wait \
         for them, or pass `--cancel-uploads`",
        seen.uploads,
        seen.upload_ids.join(", ")
    )
}

fn blobs_left(seen: &MoveStatus) -> String {
    let mut text = format!("blobs are missing or damaged ({} in all):", seen.damaged);
    for blob in &seen.damaged_blobs {
        let trash = blob.trash.iter().map(|it| format!("the trash of {it}"));
        let users: Vec<_> = blob.images.iter().cloned().chain(trash).collect();
        // Writing into a string cannot fail.
        let _ = write!(text, "\n  {}: {}", blob.digest, users.join(", "));
    }
    text + "\nPush these images again, or delete them and purge them from the trash"
}
