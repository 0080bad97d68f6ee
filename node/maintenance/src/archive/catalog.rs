//! Finds out what the archive contains.

use futures::StreamExt;
use roadstead_cluster::boxed;
use roadstead_storage::path::ARCHIVE_INDEX_PREFIX;
use roadstead_storage::{BlobStore, Error as StoreError, ObjectInfo};
use uuid::Uuid;

use super::Error;
use super::layout::{Base, Head, SHARD_ENTRIES, Segment, Timeline};
use super::limits::HEAD_BYTES_MAX;

/// The bases and heads in a store.
#[derive(Debug)]
pub struct Catalog {
    /// Every object of the cluster, including those of abandoned timelines.
    pub(crate) objects: Vec<(Timeline, ObjectInfo)>,
    /// The complete bases of confirmed timelines, oldest first.
    pub(super) bases: Vec<Base>,
    /// The last confirmed timeline.
    pub newest: Option<Timeline>,
    /// The last confirmed timeline of any other cluster.
    pub foreign: Option<Timeline>,
}

impl Catalog {
    #[boxed]
    pub async fn load(store: &dyn BlobStore, cluster_id: Uuid) -> Result<Self, Error> {
        let catalog = Self::list(store, cluster_id).await?;
        if catalog.bases.last().map(|base| base.timeline) == catalog.newest {
            return Ok(catalog);
        }
        // A listing is not atomic, so it can miss the base of a timeline that is confirmed meanwhile.
        Self::list(store, cluster_id).await
    }

    async fn list(store: &dyn BlobStore, cluster_id: Uuid) -> Result<Self, Error> {
        let mut objects = Vec::new();
        for object in list(store, ARCHIVE_INDEX_PREFIX).await? {
            if let Some(timeline) = Timeline::of(&object.key).map(|parsed| parsed.0) {
                objects.push((timeline, object));
            }
        }
        objects.sort_by_key(|(timeline, _)| *timeline);
        let (mut bases, mut newest, mut foreign) = (Vec::new(), None, None);
        let groups: Vec<_> = objects.chunk_by(|a, b| a.0 == b.0).collect();
        for group in groups {
            let timeline = group[0].0;
            let head = timeline.head_key()?;
            let has_head = group.iter().any(|(_, object)| object.key == head);
            // Segments are written only after the head, so they prove that it existed.
            if !has_head && list(store, &timeline.log_prefix()).await?.is_empty() {
                continue;
            }
            if timeline.cluster_id == cluster_id {
                newest = Some(timeline);
                let finished = group.iter().filter(|(_, object)| !object.unfinished);
                bases.extend(finished.filter_map(|(_, object)| Base::parse(object)));
            } else {
                foreign = Some(timeline);
            }
        }
        bases.sort();
        objects.retain(|(timeline, _)| timeline.cluster_id == cluster_id);
        Ok(Self {
            objects,
            bases,
            newest,
            foreign,
        })
    }

    /// The highest timeline number in use, confirmed or not.
    pub(super) fn last_number(&self) -> u64 {
        self.objects
            .last()
            .map_or(0, |(timeline, _)| timeline.number)
    }

    /// The head of the newest timeline.
    #[boxed]
    pub async fn head(&self, store: &dyn BlobStore) -> Result<Option<Head>, Error> {
        match self.newest {
            Some(timeline) => read_head(store, timeline).await,
            None => Ok(None),
        }
    }

    /// The newest base and what follows it. `None` if the newest timeline has no base.
    pub(crate) async fn chain(&self, store: &dyn BlobStore) -> Result<Option<Chain>, Error> {
        match self.bases.last() {
            Some(base) if Some(base.timeline) == self.newest => {
                Ok(Some(Chain::load(store, base.clone()).await?))
            }
            _ => Ok(None),
        }
    }

    /// The newest timeline and its last entry.
    #[boxed]
    pub async fn end(&self, store: &dyn BlobStore) -> Result<Option<(Timeline, u64)>, Error> {
        let chain = self.chain(store).await?;
        Ok(chain.map(|chain| (chain.base.timeline, chain.end())))
    }

    /// The incarnation of each base.
    pub fn incarnations(&self) -> impl Iterator<Item = u64> {
        self.bases.iter().map(|it| it.timeline.incarnation)
    }
}

/// A base and the segments that end at or after it, ordered by their first entry.
#[derive(Debug)]
pub(crate) struct Chain {
    pub(crate) base: Base,
    pub(crate) head: Option<Head>,
    pub(super) segments: Vec<Segment>,
}

impl Chain {
    pub(crate) async fn load(store: &dyn BlobStore, base: Base) -> Result<Self, Error> {
        // Before the listing, so that the head cannot be ahead of it.
        let head = read_head(store, base.timeline).await?;
        let first_shard = base.index / SHARD_ENTRIES;
        let mut segments = Vec::new();
        for shard in first_shard.. {
            let objects = list(store, &base.timeline.shard_prefix(shard)).await?;
            if objects.is_empty() && shard > first_shard {
                break;
            }
            segments.extend(objects.iter().filter_map(Segment::parse));
        }
        segments.retain(|segment| segment.last >= base.index);
        segments.sort();
        Ok(Self {
            base,
            head,
            segments,
        })
    }

    /// The last entry known to have been archived.
    pub(crate) fn end(&self) -> u64 {
        let ends = self.segments.iter().map(|segment| segment.last);
        let head = self.head.as_ref().map(|head| head.index);
        ends.chain(head).fold(self.base.index, u64::max)
    }

    /// The last entry before the first gap.
    pub(super) fn contiguous_end(&self) -> u64 {
        self.segments.iter().fold(self.base.index, |end, segment| {
            if segment.first <= end.saturating_add(1) {
                end.max(segment.last)
            } else {
                end
            }
        })
    }
}

/// `None` if the head is missing or malformed. A restore does not depend on it.
async fn read_head(store: &dyn BlobStore, timeline: Timeline) -> Result<Option<Head>, Error> {
    let key = timeline.head_key()?;
    let content = async { store.read(&key, None).await?.collect(HEAD_BYTES_MAX).await };
    match content.await.map_err(Error::of_read) {
        Ok(content) => Ok(serde_json::from_slice(&content).ok()),
        Err(Error::Damaged(_)) => Ok(None),
        Err(Error::Unreadable(reason)) => Err(Error::Unreadable(format!(
            "{reason}. It records where the archive ends; if the store cannot recover it, overwrite \
             it with an empty object. Without a data directory, then run `roadstead cluster restore \
             --from-store`"
        ))),
        Err(error) => Err(error),
    }
}

/// Lists a prefix, ignoring files whose names are not valid keys.
pub(crate) async fn list(store: &dyn BlobStore, prefix: &str) -> Result<Vec<ObjectInfo>, Error> {
    let (mut listing, mut objects) = (store.list(prefix), Vec::new());
    while let Some(entry) = listing.next().await {
        match entry {
            Ok(object) => objects.push(object),
            Err(StoreError::InvalidKey { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(objects)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use roadstead_storage::faulty::{Fault, Plan};
    use roadstead_storage::{Action, Faulty, Memory, ObjectKey};

    use super::*;

    fn timeline(number: u64) -> Timeline {
        Timeline {
            number,
            cluster_id: Uuid::nil(),
            incarnation: 1,
            nonce: 0,
        }
    }

    async fn add(store: &Memory, key: roadstead_storage::Result<ObjectKey>) -> Catalog {
        store.put(&key.unwrap(), "x".into()).await.unwrap();
        Catalog::load(store, Uuid::nil()).await.unwrap()
    }

    #[tokio::test]
    async fn base_of_a_fenced_writer_takes_a_number_but_is_never_restored() {
        let store = Memory::new();
        add(&store, timeline(1).base_key(5, 0)).await;
        add(&store, timeline(1).head_key()).await;
        let catalog = add(&store, timeline(2).base_key(9, 0)).await;
        assert_eq!(catalog.last_number(), 2);
        assert_eq!(catalog.end(&store).await.unwrap(), Some((timeline(1), 5)));
        let catalog = add(&store, timeline(2).segment_key(9, 12, "c")).await;
        assert_eq!(catalog.end(&store).await.unwrap(), Some((timeline(2), 12)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeline_that_is_confirmed_during_the_listing_has_its_base() {
        let memory = Arc::new(Memory::new());
        // The first listing finds only the head, as if it had passed the base too early.
        add(&memory, timeline(1).head_key()).await;
        let plan = Plan::none().on(Action::List, 1, Fault::Delay(Duration::from_secs(2)));
        let store = Faulty::new(Arc::<Memory>::clone(&memory), plan);
        let finish = async {
            tokio::time::advance(Duration::from_secs(1)).await;
            add(&memory, timeline(1).base_key(5, 0)).await;
        };
        let (catalog, ()) = tokio::join!(biased; Catalog::load(&store, Uuid::nil()), finish);
        assert_eq!(store.injected(), 1);
        let end = catalog.unwrap().end(&store).await.unwrap();
        assert_eq!(end, Some((timeline(1), 5)));
    }

    #[tokio::test]
    async fn chain_crosses_shards_and_overlaps_but_not_gaps() {
        let store = Memory::new();
        add(&store, timeline(1).base_key(99_990, 0)).await;
        for (first, last, expected) in [
            (99_980, 100_010, (100_010, 100_010)),
            (100_000, 100_005, (100_010, 100_010)),
            (100_012, 200_001, (100_010, 200_001)),
            (100_011, 100_011, (200_001, 200_001)),
        ] {
            let catalog = add(&store, timeline(1).segment_key(first, last, "c")).await;
            let chain = catalog.chain(&store).await.unwrap().unwrap();
            assert_eq!((chain.contiguous_end(), chain.end()), expected);
        }
    }
}
