//! Keeps the archive small and quick to restore: prunes old objects and writes new bases.

use roadstead_storage::{BlobStore, ObjectInfo};

use super::catalog::{Catalog, list};
use super::layout::{Base, SHARD_ENTRIES, Segment, Timeline};
use super::limits::{PRUNED_PER_CALL, base_after_bytes};
use super::retained::{self, Horizon};
use super::{Context, Error, base};

/// Whether a restore would use the timeline that this node is writing.
#[derive(Debug)]
pub(super) enum Outcome {
    Current,
    Superseded,
}

/// Maintains `timeline`, which has been written up to entry `index`.
pub(super) async fn run(
    context: Context,
    timeline: Timeline,
    index: u64,
) -> Result<Outcome, Error> {
    let store = context.store.as_ref();
    context.check_marker(timeline.marker()).await?;
    let catalog = Catalog::load(store, timeline.cluster_id).await?;
    let chain = catalog.chain(store).await?;
    let Some(chain) = chain.filter(|chain| chain.base.timeline == timeline) else {
        return Ok(Outcome::Superseded);
    };
    let settings = context.metadata.settings().await?;
    let pruned = match retained::horizon(&context.metadata, &settings).await {
        Some(horizon) => prune(store, &catalog, horizon).await,
        None => Ok(()),
    };
    let has_gap = chain.contiguous_end() < index;
    if has_gap {
        let after = chain.contiguous_end();
        tracing::warn!(after, "archive segment is missing; writing a new snapshot");
    }
    let newer = chain
        .segments
        .iter()
        .filter(|segment| segment.last > chain.base.index);
    let weight: u64 = newer.map(Segment::weight).sum();
    if has_gap || weight >= chain.base.size.max(base_after_bytes()) {
        base::write(&context, timeline).await?;
    }
    pruned.map(|()| Outcome::Current)
}

/// Deletes what no restore to `horizon` or later needs. Bases go last, because they are how
/// the next run finds the segments that an interrupted one left.
async fn prune(store: &dyn BlobStore, catalog: &Catalog, horizon: Horizon) -> Result<(), Error> {
    let Some(kept) = catalog.base_at(store, horizon).await? else {
        return Ok(());
    };
    let (mut expired, mut timelines, mut from) = (Vec::new(), Vec::new(), kept.index);
    for (timeline, object) in &catalog.objects {
        if *timeline < kept.timeline {
            timelines.push(*timeline);
            expired.push(object.clone());
        } else if let Some(base) = Base::parse(object)
            && (base.timeline, base.index) < (kept.timeline, kept.index)
        {
            from = from.min(base.index);
            expired.push(object.clone());
        }
    }
    timelines.dedup();
    for timeline in timelines {
        delete(store, &list(store, &timeline.log_prefix()).await?).await?;
    }
    if from < kept.index {
        for shard in from / SHARD_ENTRIES..=kept.index / SHARD_ENTRIES {
            let mut objects = list(store, &kept.timeline.shard_prefix(shard)).await?;
            objects.retain(|object| Segment::parse(object).is_some_and(|it| it.last < kept.index));
            delete(store, &objects).await?;
        }
    }
    delete(store, &expired).await
}

async fn delete(store: &dyn BlobStore, objects: &[ObjectInfo]) -> Result<(), Error> {
    for batch in objects.chunks(PRUNED_PER_CALL) {
        let keys: Vec<_> = batch.iter().map(|object| object.key.clone()).collect();
        for result in store.delete(&keys).await {
            result?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use roadstead_proto::rpc::metadata::Command;
    use roadstead_proto::rpc::raft::Entry;
    use roadstead_proto::rpc::raft::entry::Payload;
    use roadstead_storage::Memory;
    use uuid::Uuid;

    use super::super::segment;
    use super::*;

    /// Writes a base and a segment with its last command.
    async fn add_base(store: &Memory, timeline: Timeline, index: u64, now_ms: u64, unix_ms: u64) {
        let command = Command {
            now_ms,
            unix_ms,
            ..Command::default()
        };
        let mut entry = Entry {
            log_id: None,
            payload: Some(Payload::Command(command)),
        };
        entry.log_id.get_or_insert_default().index = index;
        let entries = [entry.encode_to_vec().into()];
        segment::write(store, timeline, index, &entries)
            .await
            .unwrap();
        for key in [timeline.base_key(index, unix_ms), timeline.head_key()] {
            store.put(&key.unwrap(), "x".into()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn bases_expire_by_cluster_time_whatever_the_system_clock_did() {
        let [old, new] = [1, 2].map(|number| Timeline {
            number,
            cluster_id: Uuid::nil(),
            incarnation: number,
            nonce: 0,
        });
        for unix_ms in [[10, 20, 30, 40, 50], [9_000, 5_000, 10, 9_000, 10]] {
            let store = Memory::new();
            // A restore has set cluster time back. The ages at 500 are 900, 600, 400, 400 and 200.
            let bases = [(old, 0), (old, 300), (old, 500), (new, 100), (new, 300)];
            for (index, ((timeline, now_ms), unix_ms)) in (1..).zip(bases.into_iter().zip(unix_ms))
            {
                add_base(&store, timeline, index, now_ms, unix_ms).await;
            }
            for (retention_ms, kept) in [(901, 5), (601, 5), (600, 4), (401, 4), (400, 2), (200, 1)]
            {
                let horizon = Horizon {
                    unix_ms: 1_000_000,
                    now_ms: 500,
                    retention_ms,
                };
                let catalog = Catalog::load(&store, Uuid::nil()).await.unwrap();
                prune(&store, &catalog, horizon).await.unwrap();
                let catalog = Catalog::load(&store, Uuid::nil()).await.unwrap();
                assert_eq!(catalog.bases.len(), kept, "{retention_ms}");
            }
        }
    }

    #[tokio::test]
    async fn pruning_keeps_every_point_from_the_horizon_on() {
        let [old, new, unconfirmed] = [1, 2, 3].map(|number| Timeline {
            number,
            cluster_id: Uuid::nil(),
            incarnation: 1,
            nonce: 0,
        });
        // Each object, and the first horizon that does not need it.
        let objects = [
            (old.head_key(), 20),
            (old.base_key(1, 10), 20),
            (old.segment_key(1, 9, "c"), 20),
            (new.head_key(), u64::MAX),
            (new.base_key(5, 20), 30),
            (new.segment_key(5, 99_999, "c"), 30),
            (new.segment_key(100_000, 100_001, "c"), 30),
            (new.base_key(100_005, 30), u64::MAX),
            (new.segment_key(100_002, 100_009, "c"), u64::MAX),
            (new.base_key(100_006, 100), u64::MAX),
            // The clock was behind.
            (new.base_key(100_008, 1), u64::MAX),
            (unconfirmed.base_key(100_007, 40), u64::MAX),
        ]
        .map(|(key, until)| (key.unwrap(), until));
        let store = Memory::new();
        for (key, _) in &objects {
            store.put(key, "x".into()).await.unwrap();
        }
        for horizon in [0, 19, 20, 29, 30, 99] {
            let catalog = Catalog::load(&store, Uuid::nil()).await.unwrap();
            let by_name = Horizon {
                unix_ms: horizon,
                now_ms: 0,
                retention_ms: 0,
            };
            prune(&store, &catalog, by_name).await.unwrap();
            for (key, until) in &objects {
                assert_eq!(
                    store.size(key).await.is_ok(),
                    horizon < *until,
                    "{key} at {horizon}"
                );
            }
        }
    }
}
