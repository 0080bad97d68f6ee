//! Marks what an export writes into the imported tree.
//!
//! Without a mark, the next import would take the link for a push to Distribution, and bring back
//! an image that was deleted after the export. Items are marked before the client receives them, so
//! an interrupted export leaves no unmarked link.

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use prost::Message;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_proto::rpc::admin::ExportItem;
use roadstead_proto::rpc::admin::export_item::Item;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::import_entry::Kind;
use roadstead_proto::rpc::metadata::{AdoptedBlob, ImportEntries, ImportEntry};

use super::limits::{BATCH_BYTES, BATCH_ENTRIES_MAX};
use super::{Error, Importer};

pub(crate) type Items = BoxStream<'static, Result<ExportItem, Error>>;

/// Passes on each item once it is marked. Drops those that were deleted or changed in the meantime.
pub fn mark_exported(importer: Importer, items: Items) -> Items {
    let state = (importer, items.fuse());
    let batches = stream::try_unfold(state, |(importer, mut items)| async move {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < BATCH_ENTRIES_MAX
            && bytes < BATCH_BYTES
            && let Some(item) = items.try_next().await?
        {
            bytes += item.encoded_len();
            batch.push(item);
        }
        if batch.is_empty() {
            return Ok::<_, Error>(None);
        }
        let marked = mark(&importer, batch).await?;
        Ok(Some((stream::iter(marked).map(Ok), (importer, items))))
    });
    batches.try_flatten().boxed()
}

async fn mark(importer: &Importer, batch: Vec<ExportItem>) -> Result<Vec<ExportItem>, Error> {
    let metadata = importer.metadata();
    let commands = metadata.read_local(|view| commands(view, &batch))?;
    if commands.is_empty() {
        return Ok(batch);
    }
    for command in commands {
        importer.propose(Action::ImportEntries(command)).await?;
    }
    let keep_marked = |view: &dyn View| {
        let mut marked = Vec::new();
        for item in batch {
            if missing_mark(view, &item)?.is_none() {
                marked.push(item);
            }
        }
        Ok(marked)
    };
    Ok(metadata.read(keep_marked).await?)
}

fn commands(view: &dyn View, batch: &[ExportItem]) -> Result<Vec<ImportEntries>, Fault> {
    let mut commands = Vec::new();
    for items in batch.chunk_by(|a, b| a.repository == b.repository) {
        let mut entries = Vec::new();
        for item in items {
            entries.extend(missing_mark(view, item)?);
        }
        if !entries.is_empty() {
            commands.push(ImportEntries {
                repository: items[0].repository.clone(),
                entries,
            });
        }
    }
    Ok(commands)
}

/// The entry that marks an item and changes nothing else; `None` if none is needed.
fn missing_mark(view: &dyn View, item: &ExportItem) -> Result<Option<ImportEntry>, Fault> {
    let is_generated = item
        .tag_details
        .as_ref()
        .is_some_and(|tag| tag.is_generated);
    let (kind, name) = match &item.item {
        // A generated tag has no row to mark. The import recognizes it by the mark of its index.
        Some(Item::Tag(_)) if is_generated => return Ok(None),
        Some(Item::Tag(tag)) => (Kind::Tag, tag),
        Some(Item::Manifest(_)) => (Kind::Manifest, &item.digest),
        Some(Item::BlobSize(_)) => (Kind::Blob, &item.digest),
        None => return Ok(None),
    };
    let mark = view.row(&keys::import::mark(&item.repository, kind, name))?;
    let previous = mark.unwrap_or_default().digest;
    if previous == item.digest {
        return Ok(None);
    }
    // `apply` would create a tag that was deleted just now. A blob that it cannot adopt prevents that.
    let blobs = Vec::from_iter((kind == Kind::Tag).then(AdoptedBlob::default));
    Ok(Some(ImportEntry {
        kind: kind.into(),
        name: name.clone(),
        digest: item.digest.clone(),
        previous,
        blobs,
        ..ImportEntry::default()
    }))
}
