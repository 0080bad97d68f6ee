//! Sums the stored objects by the reason why they are stored.

use roadstead_cluster::boxed;
use roadstead_cluster::garbage::{self, Page};
use roadstead_cluster::metadata::upkeep::forced;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Error, Metadata, read, trash};
use roadstead_proto::rpc::admin::{Pending, PendingGarbage};
use roadstead_storage::BlobStore;
use roadstead_storage::path::{ARCHIVE_INDEX_PREFIX, ARCHIVE_LOG_PREFIX};
use tokio::time::timeout;

use super::limits::{LISTING_TIMEOUT, PAGE, UPLOADS_LISTED_MAX};
use crate::archive;

/// Measures the garbage. If `with_rest`, it also measures the images and the archive.
#[boxed]
pub async fn measure(
    metadata: &Metadata,
    store: &dyn BlobStore,
    with_rest: bool,
) -> Result<PendingGarbage, Error> {
    let settings = metadata.settings().await?;
    let now_ms = metadata.cluster_time().await?;
    let delay_ms = read::reading_delay_ms(&settings).unwrap_or_default();
    let add = |sum: &mut Pending, bytes: u64, reclaimed_ms: Option<u64>| {
        let due_in_ms =
            reclaimed_ms.map(|at_ms| at_ms.saturating_add(delay_ms).saturating_sub(now_ms));
        sum.objects += 1;
        sum.bytes += bytes;
        sum.due_in_ms = sum.due_in_ms.max(due_in_ms);
    };
    let [mut held, mut trashed, mut delayed, mut uploads] = [Pending::default(); 4];
    let mut untagged_manifests = 0;

    for_each(metadata, unreferenced_blobs, |(blob, is_trashed)| {
        let sum = if is_trashed { &mut trashed } else { &mut held };
        add(sum, blob.size, Some(blob.held_until_ms.max(now_ms)))
    })
    .await?;
    let reclaimed = |view: &dyn View, from: &[u8]| garbage::reclaimed(view, from, u64::MAX, PAGE);
    for_each(metadata, reclaimed, |object| {
        add(&mut delayed, object.size, Some(object.since_ms))
    })
    .await?;
    let age_ms = settings.upload_age_ms.filter(|age_ms| *age_ms > 0);
    let unfinished = |view: &dyn View, from: &[u8]| garbage::uploads(view, from, PAGE);
    let mut open = Vec::new();
    for_each(metadata, unfinished, |(_, upload)| {
        let expires_ms = age_ms.map(|age_ms| upload.updated_at_ms.saturating_add(age_ms));
        add(&mut uploads, upload.offset, expires_ms);
        if open.len() < UPLOADS_LISTED_MAX {
            open.push((upload.object_key, upload.offset));
        }
    })
    .await?;
    let unrecorded = timeout(LISTING_TIMEOUT, unrecorded_bytes(store, open)).await;
    uploads.bytes += unrecorded.unwrap_or_default();
    for_each(metadata, untagged_counts, |count| {
        untagged_manifests += count
    })
    .await?;

    let period_ms = trash::period_ms(&settings);
    for_each(metadata, trashed_blobs, |(bytes, since_ms)| {
        add(
            &mut trashed,
            bytes,
            Some(since_ms.saturating_add(period_ms).max(now_ms)),
        );
    })
    .await?;
    let mut measured = PendingGarbage {
        trash: Some(trashed),
        held: Some(held),
        delayed: Some(delayed),
        uploads: Some(uploads),
        untagged_manifests,
        ..PendingGarbage::default()
    };
    if with_rest {
        let images = measured.images.insert(Pending::default());
        let blobs = |view: &dyn View, from: &[u8]| garbage::blobs(view, from, PAGE);
        for_each(metadata, blobs, |(_, blob)| add(images, blob.size, None)).await?;
        for garbage in [held, trashed] {
            images.objects = images.objects.saturating_sub(garbage.objects);
            images.bytes = images.bytes.saturating_sub(garbage.bytes);
        }
        let listed = timeout(LISTING_TIMEOUT, archive(store)).await;
        measured.archive = listed.ok().flatten();
    }
    Ok(measured)
}

/// Returns what the store holds of these uploads beyond their recorded offsets. A request that was
/// cut off leaves such bytes.
async fn unrecorded_bytes(store: &dyn BlobStore, uploads: Vec<(String, u64)>) -> u64 {
    let mut bytes = 0;
    for (key, offset) in uploads {
        let listed = archive::list(store, &key).await.unwrap_or_default();
        let stored = listed.iter().map(|object| object.size).max();
        bytes += stored.unwrap_or_default().saturating_sub(offset);
    }
    bytes
}

async fn archive(store: &dyn BlobStore) -> Option<Pending> {
    let mut sum = Pending::default();
    for prefix in [ARCHIVE_INDEX_PREFIX, ARCHIVE_LOG_PREFIX] {
        for object in archive::list(store, prefix).await.ok()? {
            sum.objects += 1;
            sum.bytes += object.size;
        }
    }
    Some(sum)
}

/// Returns the blobs whose holds have not ended, and whether the trash keeps each of them too.
fn unreferenced_blobs(
    view: &dyn View,
    from: &[u8],
) -> Result<Page<(forced::UnreferencedBlob, bool)>, Fault> {
    let Page { items: links, next } = garbage::due_links(view, from, u64::MAX, PAGE)?;
    let mut items = Vec::new();
    for link in links {
        if let Some(blob) = forced::removable_blob(view, &link.name, u64::MAX)? {
            let is_trashed = !trash::holders_of(view, &link.name.digest, 1)?.is_empty();
            items.push((blob, is_trashed));
        }
    }
    Ok(Page { items, next })
}

/// Returns the sizes of blobs that only the trash keeps, with the time of their last removal.
fn trashed_blobs(view: &dyn View, from: &[u8]) -> Result<Page<(u64, u64)>, Fault> {
    let Page {
        items: entries,
        next,
    } = trash::entries(view, from, u64::MAX)?;
    let mut items = Vec::new();
    for entry in &entries {
        let blobs = trash::unlinked_blobs(view, entry)?.into_iter();
        items.extend(blobs.map(|(blob, since_ms)| (blob.size, since_ms)));
    }
    Ok(Page { items, next })
}

fn untagged_counts(view: &dyn View, from: &[u8]) -> Result<Page<u64>, Fault> {
    let Page { items, next } = garbage::unheld(view, from, u64::MAX, PAGE, |_| true)?;
    let items = vec![forced::count_without_subject(view, &items)?];
    Ok(Page { items, next })
}

type ReadPage<T> = fn(&dyn View, &[u8]) -> Result<Page<T>, Fault>;

pub(super) async fn for_each<T>(
    metadata: &Metadata,
    read: ReadPage<T>,
    mut visit: impl FnMut(T),
) -> Result<(), Error> {
    let mut next = Some(Vec::new());
    while let Some(from) = next {
        let page = metadata.read_local(|view| read(view, &from))?;
        page.items.into_iter().for_each(&mut visit);
        next = page.next;
        tokio::task::yield_now().await;
    }
    Ok(())
}
