//! Appends to a timeline during one term of leadership.

use roadstead_cluster::boxed;
use std::io;
use std::sync::Arc;

use prost::Message;
use roadstead_base::integrity::disk_space::Space;
use roadstead_base::integrity::divergence;
use roadstead_base::integrity::marker::fence_if_superseded;
use roadstead_cluster::metadata::upkeep::store_move;
use roadstead_cluster::{Metadata, read, unix_ms};
use roadstead_crash::{Point, point};
use roadstead_proto::rpc::raft::Entry;
use roadstead_proto::rpc::state::Settings;
use roadstead_storage::{BlobStore, Marker};
use tokio::time::Instant;
use uuid::Uuid;

use super::catalog::{Catalog, Chain};
use super::layout::{Head, Timeline};
use super::limits::{SEGMENT_BYTES, SEGMENT_ENTRIES_MAX, head_interval};
use super::{Error, base, comparison, segment};

/// What is archived, where and how.
#[derive(Clone, Debug)]
pub struct Context {
    pub metadata: Metadata,
    pub store: Arc<dyn BlobStore>,
    pub space: Space,
    pub is_synchronous: bool,
    /// The node has no data directory.
    pub is_only_copy: bool,
}

impl Context {
    /// Needs no quorum, so that the last member to stop can still flush.
    fn local_settings(&self) -> Result<Settings, Error> {
        let settings = self.metadata.read_local(|view| read::settings(view))?;
        Ok(settings.unwrap_or_default())
    }

    /// Changes when a move makes another store the home of the archive.
    fn switched(&self) -> Result<Option<u64>, Error> {
        Ok(self
            .metadata
            .read_local(|view| store_move::switched(view))?)
    }

    pub(super) async fn check_marker(&self, own: Marker) -> Result<(), Error> {
        match self.store.read_marker().await? {
            Some(marker) if marker == own => Ok(()),
            Some(marker) => {
                fence_if_superseded(&self.metadata, marker);
                Err(Error::Fenced)
            }
            None => Err(Error::NoMarker),
        }
    }
}

/// The writing end of a timeline.
#[derive(Debug)]
pub struct Writer {
    context: Context,
    term: u64,
    /// [`Context::switched`] before the archive was read.
    switched: Option<u64>,
    pub(crate) timeline: Timeline,
    /// The last archived entry.
    pub(crate) index: u64,
    head: Head,
    head_written: Instant,
}

impl Writer {
    /// Continues the newest timeline, or starts one with a base.
    #[boxed]
    pub async fn open(context: Context) -> Result<Self, Error> {
        let (metadata, store) = (&context.metadata, context.store.as_ref());
        let opened = (metadata.status().term, context.switched()?);
        let settings = context.local_settings()?;
        let marker = Marker {
            cluster_id: Uuid::try_parse(&settings.cluster_id).map_err(io::Error::other)?,
            incarnation: settings.incarnation,
        };
        context.check_marker(marker).await?;
        let catalog = Catalog::load(store, marker.cluster_id).await?;
        let chain = catalog.chain(store).await?;
        let heartbeat = divergence::last_heartbeat(store, &marker).await?;
        // After this barrier, the local log includes whatever an earlier leader archived.
        let settings = metadata.settings().await?;
        if let Some(chain) = &chain {
            comparison::compare_chain(metadata, store, chain, &settings).await?;
        }
        metadata.archive().set_compared();
        let previous = chain
            .as_ref()
            .filter(|it| it.base.timeline.marker() == marker);
        let restored_unix_ms = previous.and_then(|it| it.head.as_ref()?.restored_unix_ms);
        let head_with = |divergences| Head {
            divergences,
            restored_unix_ms,
            ..Head::default()
        };
        if let Some(chain) = &chain
            && let Some(head) = &chain.head
            && chain.base.timeline.marker() == marker
            // Otherwise a former leader may be about to confirm a later timeline.
            && chain.base.timeline.number == catalog.last_number()
            && !may_have_forked(head, &settings)
            && continues(&context, chain).await?
        {
            let (timeline, index) = (chain.base.timeline, chain.end());
            // Reads of archived content must not depend on writing the head.
            metadata.archive().advance(index);
            let head = head_with(head.divergences);
            return Self::confirm(context, opened, timeline, index, head).await;
        }
        if heartbeat > settings.heartbeat || (settings.verify_due && settings.outruns > 0) {
            return Err(Error::Diverged);
        }
        let timeline = Timeline {
            number: catalog.last_number().saturating_add(1),
            cluster_id: marker.cluster_id,
            incarnation: marker.incarnation,
            nonce: Uuid::new_v4().as_fields().0,
        };
        let index = base::write(&context, timeline).await?;
        let head = head_with(settings.outruns);
        let mut writer = Self::confirm(context, opened, timeline, index, head).await?;
        // Gives the next writer an entry to compare with its log. Failing here would upload
        // another base with every retry.
        let _ = writer.append_from(index).await;
        Ok(writer)
    }

    /// Writes the head, provided that this node still has no successor. Any later successor sees
    /// the timeline's base, and so cannot choose a lower number.
    async fn confirm(
        context: Context,
        (term, switched): (u64, Option<u64>),
        timeline: Timeline,
        index: u64,
        head: Head,
    ) -> Result<Self, Error> {
        context.metadata.settings().await?;
        let status = context.metadata.status();
        if !status.is_leader || status.term != term {
            return Err(Error::NotLeader);
        }
        let head = Head {
            is_synchronous: context.is_synchronous,
            has_data_directory: !context.is_only_copy,
            ..head
        };
        let mut writer = Self {
            context,
            term,
            switched,
            timeline,
            index,
            head,
            head_written: Instant::now(),
        };
        point(Point::ArchiveConfirm);
        writer.write_head().await?;
        // A successor that took over in between may have ignored this timeline.
        writer.context.check_marker(timeline.marker()).await?;
        Ok(writer)
    }

    /// Whether the writer must be opened again.
    pub(crate) fn is_outdated(&self) -> Result<bool, Error> {
        Ok(self.term != self.context.metadata.status().term
            || self.switched != self.context.switched()?
            || may_have_forked(&self.head, &self.context.local_settings()?))
    }

    /// Writes the next segment and returns its weight. `None` if the log lacks the next entry.
    pub(crate) async fn append(&mut self) -> Result<Option<u64>, Error> {
        self.append_from(self.index + 1).await
    }

    async fn append_from(&mut self, first: u64) -> Result<Option<u64>, Error> {
        let (context, marker) = (&self.context, self.timeline.marker());
        let entries = context
            .metadata
            .applied_entries(first, SEGMENT_ENTRIES_MAX, SEGMENT_BYTES);
        let entries = entries.await?;
        if entries.is_empty() {
            return Ok(None);
        }
        if !context.is_synchronous {
            context.check_marker(marker).await?;
        }
        let segment =
            segment::write(context.store.as_ref(), self.timeline, first, &entries).await?;
        point(Point::ArchiveAppended);
        if context.is_synchronous {
            // The fence. A successor replaces the marker and then lists the archive, so it finds
            // this segment unless this check fails.
            context.check_marker(marker).await?;
        }
        self.index = segment.last;
        Ok(Some(segment.weight()))
    }

    /// Updates the head if that is due.
    pub(super) async fn refresh_head(&mut self) -> Result<(), Error> {
        let is_needed = self.context.is_synchronous || self.head.index != self.index;
        if is_needed && self.head_written.elapsed() >= head_interval() {
            self.write_head().await?;
        }
        Ok(())
    }

    /// Stores [`Head::restored_unix_ms`].
    #[boxed]
    pub async fn set_restored(&mut self, unix_ms: u64) -> Result<(), Error> {
        self.head.restored_unix_ms = Some(unix_ms);
        self.write_head().await
    }

    /// Writes the final head. `is_closed` states that no member is left running.
    #[boxed]
    pub async fn close(mut self, is_closed: bool) -> Result<(), Error> {
        self.head.is_closed = is_closed;
        self.write_head().await
    }

    async fn write_head(&mut self) -> Result<(), Error> {
        self.context.check_marker(self.timeline.marker()).await?;
        let head = Head {
            index: self.index,
            unix_ms: unix_ms(),
            heartbeat: self.context.local_settings()?.heartbeat,
            ..self.head
        };
        let content = serde_json::to_vec(&head).map_err(io::Error::other)?;
        self.context
            .store
            .put(&self.timeline.head_key()?, content.into())
            .await?;
        (self.head, self.head_written) = (head, Instant::now());
        Ok(())
    }
}

/// A copy of the metadata may have appended to the timeline too. It is abandoned once the operator
/// has chosen between the two by running `verify`.
fn may_have_forked(head: &Head, settings: &Settings) -> bool {
    head.divergences != settings.outruns && !settings.verify_due
}

/// Whether the chain has no gap and ends with an entry of the local log.
async fn continues(context: &Context, chain: &Chain) -> Result<bool, Error> {
    let end = chain.end();
    let last = chain.segments.iter().find(|segment| segment.last == end);
    let Some(last) = last.filter(|_| chain.contiguous_end() == end) else {
        return Ok(false);
    };
    let Some(local) = context
        .metadata
        .applied_entries(end, 1, SEGMENT_BYTES)
        .await?
        .pop()
    else {
        return Ok(false);
    };
    match segment::read(context.store.as_ref(), last).await {
        Ok(mut archived) => Ok(archived.pop() == Entry::decode(local).ok()),
        Err(Error::Damaged(_) | Error::Unreadable(_)) => Ok(false),
        Err(error) => Err(error),
    }
}
