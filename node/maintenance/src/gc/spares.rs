//! Finds orphans that are the only intact copy of a blob.
//!
//! A repair writes a new key. After a rollback to earlier metadata, that object is an orphan, and
//! the blob names the damaged one again.

use std::collections::{HashMap, HashSet};

use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::{Metadata, garbage};
use roadstead_proto::{Algorithm, Digest};
use roadstead_registry::blobs::recheck;
use roadstead_storage::ObjectInfo;

use super::limits::{COLLECTED_PER_STEP, SPARES_MAX};
use super::{CollectionError, Tools};

/// The sizes of all blobs, so that most orphans need not be read.
#[derive(Debug, Default)]
pub(super) struct Sizes(HashMap<Algorithm, HashSet<u64>>);

impl Sizes {
    pub(super) async fn load(metadata: &Metadata) -> Result<Self, CollectionError> {
        let (mut sizes, mut next) = (Self::default(), Some(Vec::new()));
        while let Some(from) = next {
            let page =
                metadata.read_local(|view| garbage::blobs(view, &from, COLLECTED_PER_STEP))?;
            for (digest, blob) in page.items {
                if let Ok(digest) = digest.parse::<Digest>() {
                    sizes
                        .0
                        .entry(digest.algorithm())
                        .or_default()
                        .insert(blob.size);
                }
            }
            next = page.next;
            tokio::task::yield_now().await;
        }
        Ok(sizes)
    }

    /// Returns the blob whose content the orphan has, if the blob's own object has lost it.
    pub(super) async fn needed_by(
        &self,
        tools: &Tools,
        orphan: &ObjectInfo,
    ) -> Result<Option<Digest>, CollectionError> {
        let store = tools.store.as_ref();
        for (algorithm, sizes) in &self.0 {
            if !orphan.unfinished
                && sizes.contains(&orphan.size)
                && let Some(digest) = recheck::hash(store, orphan.key.as_str(), *algorithm).await?
                && let Some(blob) = tools
                    .metadata
                    .read_local(|view| garbage::blob(view, digest.as_str()))?
                && recheck::is_damaged(store, &blob.object_key, &digest).await?
            {
                let mut found = lock(&tools.guard.spares);
                if found.len() >= SPARES_MAX {
                    found.pop_first();
                }
                found.insert(digest.clone(), orphan.key.clone());
                return Ok(Some(digest));
            }
        }
        Ok(None)
    }
}
