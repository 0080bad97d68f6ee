//! Opens the object that a blob record points to.

use roadstead_cluster::boxed;
use std::ops::Range;

use roadstead_proto::rpc::state::Blob;
use roadstead_storage::limits::SINGLE_READ_BYTES_MAX;
use roadstead_storage::{BlobReader, BlobStore, Error, ObjectKey};

/// Opens a blob's object, or a range of it. Every reader of blob content uses this, so that an
/// object of the wrong size is never served.
///
/// # Errors
/// [`Error::Corrupt`] if the object does not have the recorded size, or the store's error.
#[boxed]
pub async fn open(
    store: &dyn BlobStore,
    blob: &Blob,
    range: Option<Range<u64>>,
) -> Result<BlobReader, Error> {
    let key: ObjectKey = blob.object_key.parse()?;
    let corrupt = |reason| Error::Corrupt {
        subject: key.to_string(),
        reason,
    };
    // A driver downloads in parallel only when it is told the range.
    let range = range.or((blob.size > SINGLE_READ_BYTES_MAX).then_some(0..blob.size));
    match store.read(&key, range).await {
        Ok(reader) if reader.size() == blob.size => Ok(reader),
        Ok(reader) => Err(corrupt(format!(
            "the object has {} bytes, not {}",
            reader.size(),
            blob.size
        ))),
        // Callers request only ranges within the recorded size.
        Err(Error::RangeUnsatisfiable { .. }) => Err(corrupt(format!(
            "the object has fewer than {} bytes",
            blob.size
        ))),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use roadstead_storage::Memory;

    use super::*;

    #[tokio::test]
    async fn an_object_of_another_size_is_corrupt() {
        let (store, key) = (Memory::default(), "docker/registry/v2/blobs/a/data");
        store
            .put(&key.parse().unwrap(), "12345".into())
            .await
            .unwrap();
        let blob = |size| Blob {
            size,
            object_key: key.to_owned(),
            ..Blob::default()
        };
        assert_eq!(open(&store, &blob(5), Some(1..3)).await.unwrap().size(), 5);
        for (size, range) in [(4, None), (9, None), (9, Some(0..2)), (9, Some(7..9))] {
            let opened = open(&store, &blob(size), range).await;
            assert!(matches!(opened, Err(Error::Corrupt { .. })), "{size}");
        }
    }
}
