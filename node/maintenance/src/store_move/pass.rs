//! One pass over all objects, which copies those that the destination lacks.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use roadstead_base::integrity::disk_space::Space;
use roadstead_base::integrity::marker::GuardError;
use roadstead_base::runtime::task::spawn;
use roadstead_cluster::garbage;
use roadstead_cluster::metadata::upkeep::store_move;
use roadstead_cluster::metadata::upkeep::store_move::Location;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_crash::{Point, point};
use roadstead_proto::rpc::admin::UnmovedBlob;
use roadstead_proto::rpc::metadata::MarkDamaged;
use roadstead_proto::rpc::metadata::change_move::{Change, Copied};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::object::State;
use roadstead_proto::rpc::state::{Object, StoreMove};
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::label::Side;
use super::limits::{
    COPIES_CONCURRENT, NAMED_MAX, RECORD_INTERVAL, RECORDED_PER_COMMAND, ROWS_PER_STEP,
};
use super::progress::Running;
use super::transfer::{Content, Transfer};
use super::{Error, Mover};
use crate::verify::damaged::Damaged;

/// An object that the destination must have.
#[derive(Clone, Debug)]
struct Item {
    content: Content,
    location: Location,
    is_at_destination: bool,
    is_marked_damaged: bool,
}

impl Item {
    fn read(
        view: &dyn View,
        current: &StoreMove,
        (key, object): (String, Object),
    ) -> Result<Option<Self>, Fault> {
        let location = Location::of(&object, current);
        // An abort does not examine what never left the old store.
        if current.is_returning && location == Location::Source {
            return Ok(None);
        }
        let (size, digest, is_marked_damaged) = match object.state {
            Some(State::Live(digest)) => {
                let blob = garbage::blob(view, &digest)?.unwrap_or_default();
                (blob.size, digest.parse().ok(), blob.damaged)
            }
            // A restore point may need it. With a checkpoint, it is an upload that never completed.
            Some(State::Reclaimed(it)) if it.checkpoint.is_empty() => (it.size, None, false),
            _ => return Ok(None),
        };
        let invalid = |error| Fault::Corrupt(format!("cannot move an object: {error}"));
        Ok(Some(Self {
            content: Content {
                key: key.parse().map_err(invalid)?,
                size,
                digest,
            },
            location,
            is_at_destination: location.is_at_destination(current),
            is_marked_damaged,
        }))
    }

    /// Returns whether the destination has the content afterwards.
    async fn place(&self, transfer: &Transfer, space: &Space) -> Result<bool, Error> {
        let content = &self.content;
        if !self.is_at_destination {
            if content.digest.is_none() && content.size == 0 {
                // Usually a failed upload, which must not make an abort depend on the failed store.
                return transfer
                    .put(&content.key, Bytes::new())
                    .await
                    .map(|()| true);
            }
            let needed = if transfer.to.is_local() {
                content.size
            } else {
                0
            };
            let reserved = space.set_aside(needed);
            let _reserved = reserved.map_err(|error| Error::Destination(error.to_string()))?;
            return transfer.copy(content).await;
        }
        let size = transfer.size_in_destination(&content.key).await?;
        if size == Some(content.size) && !self.is_marked_damaged {
            Ok(true)
        } else if self.location == Location::Both {
            transfer.repair(content).await
        } else {
            Ok(false)
        }
    }
}

/// The state of one pass.
pub(super) struct Pass<'a> {
    pub(super) mover: &'a Mover,
    pub(super) current: &'a StoreMove,
    pub(super) transfer: Arc<Transfer>,
    /// The copies that are not recorded yet.
    copied: Vec<String>,
    damaged: u64,
    damaged_blobs: Vec<UnmovedBlob>,
    /// The first object that could not be read, although its store is up.
    unreadable: Option<Error>,
}

impl<'a> Pass<'a> {
    pub(super) fn new(mover: &'a Mover, current: &'a StoreMove) -> Result<Self, Error> {
        let destination = Side::destination(current);
        let transfer = Transfer::new(mover.pair()?, destination, current.bytes_per_second);
        Ok(Self {
            mover,
            current,
            transfer: Arc::new(transfer),
            copied: Vec::new(),
            damaged: 0,
            damaged_blobs: Vec::new(),
            unreadable: None,
        })
    }

    /// Copies what the destination lacks. A final pass also checks what it is recorded to have.
    /// Returns the number of damaged blobs that images or the trash need.
    pub(super) async fn run(&mut self, is_final: bool) -> Result<u64, Error> {
        self.check(Side::destination(self.current)).await?;
        self.count().await?;
        let (transfer, space) = (Arc::clone(&self.transfer), self.mover.space.clone());
        let mut results = self
            .items()
            .try_filter(move |item| {
                std::future::ready(is_final || !item.is_at_destination || item.is_marked_damaged)
            })
            .map_ok(move |item| {
                let (transfer, space) = (Arc::clone(&transfer), space.clone());
                // Tasks keep copying while results are recorded, and hash in parallel.
                let task = AbortOnDropHandle::new(spawn(async move {
                    let placed = item.place(&transfer, &space).await;
                    (item, placed)
                }));
                async move { task.await.map_err(Error::refused) }
            })
            .try_buffer_unordered(COPIES_CONCURRENT)
            .boxed();
        let mut due = Instant::now() + RECORD_INTERVAL;
        loop {
            match timeout_at(due, results.try_next()).await {
                Ok(Ok(Some((item, placed)))) => self.handle(&item, placed).await?,
                Ok(Ok(None)) => break,
                Ok(Err(error)) => return Err(error),
                Err(_elapsed) => {}
            }
            if self.copied.len() >= RECORDED_PER_COMMAND || Instant::now() >= due {
                self.record().await?;
                due = Instant::now() + RECORD_INTERVAL;
            }
        }
        self.record().await?;
        self.publish_damaged();
        self.unreadable.take().map_or(Ok(self.damaged), Err)
    }

    /// Marks every blob that the destination lacks as damaged, so that a push repairs it.
    pub(super) async fn give_up(&mut self) -> Result<(), Error> {
        let pass = &*self;
        let marks = pass.items().map_ok(|item| async move {
            if item.is_at_destination || item.is_marked_damaged {
                return Ok(());
            }
            pass.mark(&item, false).await
        });
        let marks = marks.try_buffer_unordered(COPIES_CONCURRENT);
        marks.boxed().try_collect::<()>().await?;
        (self.damaged, self.damaged_blobs) = (0, Vec::new());
        let mut items = self.items();
        while let Some(item) = items.try_next().await? {
            if item.is_marked_damaged {
                self.report_damaged(&item).await?;
            }
        }
        self.publish_damaged();
        Ok(())
    }

    fn publish_damaged(&mut self) {
        let blobs = std::mem::take(&mut self.damaged_blobs);
        let seen = &mut self.mover.progress(self.current).seen;
        (seen.damaged, seen.damaged_blobs) = (self.damaged, blobs);
    }

    /// Checks that a store is reachable and still belongs to this cluster.
    pub(super) async fn check(&self, side: Side) -> Result<(), Error> {
        let checked = match side {
            Side::Target => self.mover.pair()?.check_target().await.map_err(Into::into),
            Side::Source => self.mover.guard.recheck().await.map(drop),
        };
        checked.map_err(|error| {
            let reason = roadstead_base::error::with_causes(&error);
            match error {
                GuardError::Metadata(error) => error.into(),
                _ if side == Side::destination(self.current) => Error::Destination(reason),
                _ => Error::Origin(reason),
            }
        })
    }

    fn items(&self) -> BoxStream<'a, Result<Item, Error>> {
        let (metadata, current) = (self.mover.metadata(), self.current);
        let pages = stream::try_unfold(Some(Vec::new()), move |from| async move {
            let Some(from) = from else {
                return Ok::<_, Error>(None);
            };
            tokio::task::yield_now().await;
            let page = metadata.read_local(|view| {
                let page = store_move::objects(view, &from, ROWS_PER_STEP)?;
                let mut items = Vec::new();
                for row in page.items {
                    items.extend(Item::read(view, current, row)?.map(Ok::<_, Error>));
                }
                Ok((stream::iter(items), page.next))
            })?;
            Ok(Some(page))
        });
        pages.try_flatten().boxed()
    }

    /// Counts the objects that need a copy, and those of them that have one.
    async fn count(&self) -> Result<(), Error> {
        let (mut items, mut all, mut copied) = (self.items(), (0, 0), (0, 0));
        while let Some(item) = items.try_next().await? {
            let add = |(objects, bytes): (u64, u64)| (objects + 1, bytes + item.content.size);
            if item.location == Location::Both {
                (all, copied) = (add(all), add(copied));
            } else if !item.is_at_destination {
                all = add(all);
            }
        }
        let mut progress = self.mover.progress(self.current);
        progress.running = Some(Running {
            started: Instant::now(),
            bytes_before: copied.1,
            bytes: Arc::clone(&self.transfer.bytes),
        });
        let seen = &mut progress.seen;
        (seen.objects, seen.bytes) = all;
        (seen.copied_objects, seen.copied_bytes) = copied;
        (seen.is_counted, seen.checked_objects) = (true, 0);
        Ok(())
    }

    async fn handle(&mut self, item: &Item, placed: Result<bool, Error>) -> Result<(), Error> {
        let destination = Side::destination(self.current);
        let is_placed = match placed {
            Ok(is_placed) => is_placed,
            // One unreadable object must not hold up the others.
            Err(error @ Error::Origin(_)) => {
                self.check(destination.other()).await?;
                self.unreadable.get_or_insert(error);
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        if !is_placed {
            // An unmounted store appears empty.
            self.check(destination).await?;
            if !item.is_at_destination {
                self.check(destination.other()).await?;
            }
            if item.content.digest.is_some() {
                return self.report_damaged(item).await;
            }
        } else if item.is_marked_damaged {
            self.mark(item, true).await?;
        }
        let seen = &mut self.mover.progress(self.current).seen;
        if item.is_at_destination {
            seen.checked_objects += 1;
        } else {
            point(Point::MoveCopied);
            self.copied.push(item.content.key.to_string());
            seen.copied_objects += 1;
            seen.copied_bytes += item.content.size;
        }
        Ok(())
    }

    async fn report_damaged(&mut self, item: &Item) -> Result<(), Error> {
        let digest = item.content.digest.as_ref().map(ToString::to_string);
        let digest = digest.unwrap_or_default();
        if !item.is_marked_damaged {
            tracing::warn!(
                digest,
                "cannot move a missing or damaged blob; push it again"
            );
            self.mark(item, false).await?;
        }
        // The old store is no worse off than before the move.
        if self.current.is_returning && item.is_at_destination {
            return Ok(());
        }
        let metadata = self.mover.metadata();
        if let Some(needed) = metadata.read(|view| Damaged::read(view, &digest)).await? {
            self.damaged += 1;
            if self.damaged_blobs.len() < NAMED_MAX {
                self.damaged_blobs.push(UnmovedBlob {
                    digest,
                    images: needed.images,
                    trash: needed.trash,
                });
            }
        }
        Ok(())
    }

    async fn mark(&self, item: &Item, sound: bool) -> Result<(), Error> {
        if let Some(digest) = &item.content.digest {
            let mark = MarkDamaged {
                digest: digest.to_string(),
                object_key: item.content.key.to_string(),
                sound,
            };
            // A refusal means that the blob was collected or pushed again meanwhile.
            let metadata = self.mover.metadata();
            metadata.propose(Action::MarkDamaged(mark)).await?;
        }
        Ok(())
    }

    async fn record(&mut self) -> Result<(), Error> {
        if self.copied.is_empty() {
            return Ok(());
        }
        self.check(Side::destination(self.current)).await?;
        let copied = Copied {
            object_keys: std::mem::take(&mut self.copied),
            is_last: false,
        };
        self.mover
            .change(self.current.id, Change::Copied(copied))
            .await?;
        self.mover.progress(self.current).seen.error.clear();
        Ok(())
    }
}

impl Drop for Pass<'_> {
    fn drop(&mut self) {
        self.mover.progress(self.current).running = None;
    }
}
