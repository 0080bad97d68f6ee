//! Begins a move: claims the new store, and checks that every member reaches it.

use roadstead_cluster::boxed;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use futures::StreamExt;
use futures::future::join_all;
use roadstead_base::error::with_causes;
use roadstead_base::integrity::marker::marker_of;
use roadstead_base::integrity::{ownership, store};
use roadstead_cluster::metadata::content::import;
use roadstead_cluster::read;
use roadstead_crash::{Point, point};
use roadstead_proto::rpc::admin::GetMoveReadinessRequest;
use roadstead_proto::rpc::admin::store_moves_client::StoreMovesClient;
use roadstead_proto::rpc::metadata::change_move::{Change, Pace, Start};
use roadstead_proto::rpc::state::store_move::Phase;
use roadstead_proto::rpc::state::{Member, StoreMove};
use roadstead_registry::WriteAccess;
use roadstead_storage::{BlobStore, Error as StoreError, Marker, ObjectKey, path};
use tokio::time::timeout;
use uuid::Uuid;

use super::handover::clear_archive;
use super::label::{Label, Role, Side, timely};
use super::limits::{MEMBER_TIMEOUT, VERIFICATION_WAIT};
use super::pair::Mode;
use super::{Error, Mover};

fn unusable(error: StoreError) -> Error {
    let error = with_causes(&error);
    Error::Refused(format!("cannot use `storage.next`: {error}"))
}

impl Mover {
    /// Begins a move, or resumes the current one.
    #[boxed]
    pub async fn start(&self, _: WriteAccess, bytes_per_second: Option<u64>) -> Result<(), Error> {
        let metadata = self.metadata();
        if self.resume(bytes_per_second).await? {
            return Ok(());
        }
        let _work = self.work.lock().await;
        if self.resume(bytes_per_second).await? {
            return Ok(());
        }
        let target = self.next_store().await?;
        let settings = self.guard.recheck().await?;
        // A node without a data directory verifies its store after every start.
        let _ = timeout(VERIFICATION_WAIT, ownership::wait(metadata)).await;
        ownership::check(metadata).await.map_err(Error::refused)?;
        let own = marker_of(&settings).ok_or(Error::Changed)?;
        let last = self.state().await?;
        self.check_unused(target, own).await?;
        // The checks take time, in which another leader may have begun to use the store.
        if last.as_ref().is_some_and(|it| it.phase() != Phase::Ended) || self.state().await? != last
        {
            return Err(Error::Changed);
        }
        let planned = StoreMove {
            // JSON numbers of this size stay exact.
            id: 1 + (Uuid::new_v4().as_u64_pair().1 >> 16),
            source: self.configured.location.clone(),
            target: store::location(&self.pair()?.next),
            ..StoreMove::default()
        };
        // The label comes first, so that the store can be claimed again after any failure.
        let label = Label::new(&settings.cluster_id, &planned, Side::Target, Role::Moving);
        label.write(target).await.map_err(unusable)?;
        point(Point::MoveLabeled);
        clear_archive(target).await.map_err(unusable)?;
        timely(target.write_marker(&own)).await.map_err(unusable)?;
        let boots = self.check_members(planned.id).await?;
        self.has_stray_label.store(true, Ordering::Relaxed);
        self.write_label(&planned, Side::Source).await?;
        point(Point::MoveStart);
        let start = Start {
            source: planned.source,
            target: planned.target.clone(),
            bytes_per_second: bytes_per_second.unwrap_or_default(),
            boots,
        };
        self.change(planned.id, Change::Start(start)).await?;
        tracing::info!(store = planned.target, "store move started");
        Ok(())
    }

    /// Returns `false` if no move is in progress.
    async fn resume(&self, bytes_per_second: Option<u64>) -> Result<bool, Error> {
        match self.state().await?.filter(|it| it.phase() != Phase::Ended) {
            None => Ok(false),
            Some(current) if current.phase() == Phase::Switching => {
                self.copying().await.map(|_| true)
            }
            Some(current) => {
                self.restore_marker(&current).await?;
                let pace = Pace {
                    is_paused: false,
                    is_forward: true,
                    bytes_per_second,
                };
                self.change(current.id, Change::Pace(pace)).await?;
                Ok(true)
            }
        }
    }

    /// Writes a lost marker of the new store again. Its label shows that it is the right store.
    async fn restore_marker(&self, current: &StoreMove) -> Result<(), Error> {
        let target = self.pair()?.side(Side::Target).as_ref();
        if let Ok(None) = timely(target.read_marker()).await
            && let Ok(Some(label)) = Label::read(target).await
            && label.id == current.id
            && let Some(own) = marker_of(&self.guard.recheck().await?)
        {
            timely(target.write_marker(&own)).await.map_err(unusable)?;
        }
        Ok(())
    }

    async fn next_store(&self) -> Result<&dyn BlobStore, Error> {
        let pair = self.pair()?;
        pair.catch_up().await.map_err(Error::refused)?;
        if let Mode::Moved(_) = pair.mode().map_err(Error::refused)? {
            return Err(super::already_moved());
        }
        Ok(pair.open_target().await.map_err(unusable)?.as_ref())
    }

    /// Accepts an empty store, and one that an earlier move of this cluster has left.
    async fn check_unused(&self, target: &dyn BlobStore, own: Marker) -> Result<(), Error> {
        let refused = |reason: &str| {
            let advice = "choose an empty directory, bucket or prefix";
            Err(Error::Refused(format!("`storage.next` {reason}; {advice}")))
        };
        let label = Label::read(target).await.map_err(unusable)?;
        let is_left = label.is_some_and(|it| {
            it.cluster == own.cluster_id.to_string()
                && (it.role == Role::Retired || it.is(Side::Target, Role::Moving))
        });
        match timely(target.read_marker()).await {
            Ok(Some(found)) if found.cluster_id != own.cluster_id => {
                return refused(&format!("belongs to cluster {}", found.cluster_id));
            }
            Ok(Some(found)) if found == own && is_left => return Ok(()),
            Ok(Some(_)) => {
                return refused("is the current store under another name, or a copy of it");
            }
            Ok(None) | Err(StoreError::Unsuitable { .. }) if is_left => return Ok(()),
            Ok(None) => {}
            Err(StoreError::Unsuitable { .. }) => return refused("was used by another cluster"),
            Err(error) => return Err(unusable(error)),
        }
        // GC would delete files of another Distribution tree that have the keys of imported blobs.
        let import = self.metadata().read_local(|view| import::state(view))?;
        let prefixes = [
            path::OBJECTS_PREFIX,
            path::ARCHIVE_LOG_PREFIX,
            &import.prefix,
        ];
        for prefix in prefixes.into_iter().filter(|prefix| !prefix.is_empty()) {
            match target.list(prefix).next().await {
                None => {}
                Some(Ok(_) | Err(StoreError::InvalidKey { .. })) => {
                    return refused(&format!("already contains objects under {prefix}"));
                }
                Some(Err(error)) => return Err(unusable(error)),
            }
        }
        Ok(())
    }

    /// Returns the boot of every member, or why some of them are not ready.
    async fn check_members(&self, id: u64) -> Result<BTreeMap<u64, u64>, Error> {
        let mut members = self.metadata().read(|view| read::members(view)).await?;
        members.retain(|(_, member)| !member.removed);
        let mut checks = Vec::new();
        for (node, member) in &members {
            checks.push(timeout(
                MEMBER_TIMEOUT,
                self.check_member(*node, member, id),
            ));
        }
        let (mut boots, mut failures) = (BTreeMap::new(), Vec::new());
        for (checked, (node, member)) in join_all(checks).await.into_iter().zip(&members) {
            match checked.unwrap_or_else(|_| Err("the request timed out".to_owned())) {
                Ok(boot) => drop(boots.insert(*node, boot)),
                Err(reason) => failures.push(format!("node {node} {}: {reason}", member.address)),
            }
        }
        if failures.is_empty() {
            return Ok(boots);
        }
        Err(Error::Refused(format!(
            "every node must be running and reach the new store:\n  {}",
            failures.join("\n  ")
        )))
    }

    async fn check_member(&self, node: u64, member: &Member, id: u64) -> Result<u64, String> {
        if node == self.metadata().identity().node {
            return self.readiness(id).await.map_err(|it| it.to_string());
        }
        let channel = self.metadata().admin_channel(&member.address);
        let mut client = StoreMovesClient::new(channel.map_err(|it| it.to_string())?);
        match client
            .get_move_readiness(GetMoveReadinessRequest { id })
            .await
        {
            Ok(readiness) => Ok(readiness.into_inner().boot),
            Err(status) => Err(status.message().to_owned()),
        }
    }

    /// Checks that this node reads and writes the store that the leader has labeled with `id`.
    /// Returns the node's boot.
    #[boxed]
    pub async fn readiness(&self, id: u64) -> Result<u64, Error> {
        let target = self.next_store().await?;
        let label = Label::read(target).await.map_err(unusable)?;
        if label.is_none_or(|label| label.id != id) {
            let reason = "its `storage.next` is not the same store as the leader's";
            return Err(Error::Refused(reason.to_owned()));
        }
        let probe = format!(
            "{}-probe-{}",
            path::MOVE_KEY,
            self.metadata().identity().node
        );
        let probe = [ObjectKey::parse(&probe).map_err(unusable)?];
        let probing = async {
            target.put(&probe[0], "probe".into()).await?;
            target
                .delete(&probe)
                .await
                .into_iter()
                .collect::<Result<(), _>>()
        };
        timely(probing).await.map_err(unusable)?;
        Ok(self.metadata().boot())
    }
}
