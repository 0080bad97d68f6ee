//! Points the blobs of a restored state at intact objects.
//!
//! A repair writes a new key, so an earlier state can name an object that has since been replaced.

use std::collections::HashMap;
use std::io;

use futures::{StreamExt, stream};
use roadstead_cluster::{Replay, garbage};
use roadstead_maintenance::verify::limits::RESTORE_CHECK_CONCURRENCY;
use roadstead_proto::rpc::state::Blob;
use roadstead_proto::rpc::state::object::State;
use roadstead_proto::{Algorithm, Digest};
use roadstead_registry::blobs::recheck;
use roadstead_storage::{BlobStore, path};

use crate::later::Later;
use crate::limits::ROWS_PER_STEP;

/// A search for the content of the blobs on which the restored and the later states disagree.
pub(crate) struct Search<'a> {
    state: &'a Replay,
    later: &'a Later,
    store: &'a dyn BlobStore,
    /// The objects that no restored blob names, by size. The store is listed on first use.
    unnamed: Option<HashMap<u64, Vec<String>>>,
    hashes: HashMap<(String, Algorithm), Option<Digest>>,
}

impl<'a> Search<'a> {
    pub(crate) fn new(state: &'a Replay, later: &'a Later, store: &'a dyn BlobStore) -> Self {
        Self {
            state,
            later,
            store,
            unnamed: None,
            hashes: HashMap::new(),
        }
    }

    /// Amends the state, and returns the digests that now name another object.
    pub(crate) async fn run(mut self) -> io::Result<Vec<String>> {
        let (mut repaired, mut next, store) = (Vec::new(), Some(Vec::new()), self.store);
        while let Some(from) = next {
            let page = self
                .state
                .read(|view| garbage::blobs(view, &from, ROWS_PER_STEP))?;
            next = page.next;
            let mut suspects = Vec::new();
            for (digest, blob) in page.items {
                if self.is_suspect(&digest, &blob).await? {
                    suspects.extend(digest.parse::<Digest>().map(|digest| (digest, blob)));
                }
            }
            let checks = stream::iter(suspects).map(|(digest, blob)| async move {
                (
                    recheck::hash(store, &blob.object_key, digest.algorithm()).await,
                    digest,
                    blob,
                )
            });
            let checks: Vec<_> = checks.buffered(RESTORE_CHECK_CONCURRENCY).collect().await;
            for (found, digest, blob) in checks {
                let is_intact = matches!(&found, Ok(Some(it)) if *it == digest);
                if !is_intact && self.replace(&digest, &blob).await? {
                    repaired.push(digest.to_string());
                } else if !matches!(
                    found,
                    Ok(None) | Err(roadstead_storage::Error::Throttled { .. })
                ) && blob.damaged == is_intact
                {
                    // A missing object is marked later, after it has been reported as lost.
                    self.state
                        .amend(|it| it.mark(digest.as_str(), !is_intact))?;
                }
            }
        }
        Ok(repaired)
    }

    fn later_records(&self, digest: &str) -> io::Result<Vec<Option<Blob>>> {
        let states = self.later.states.iter().rev();
        states
            .map(|it| it.replay.read(|view| garbage::blob(view, digest)))
            .collect()
    }

    async fn is_suspect(&mut self, digest: &str, blob: &Blob) -> io::Result<bool> {
        let differs = |it: &Option<Blob>| {
            it.as_ref()
                .is_none_or(|it| it.damaged || it.object_key != blob.object_key)
        };
        let is_known = blob.damaged || self.later_records(digest)?.iter().any(differs);
        Ok(is_known || self.later.gap.is_some() && !self.unnamed(blob.size).await?.is_empty())
    }

    /// Tries the keys of the later states, and then every unnamed object of the right size.
    async fn replace(&mut self, digest: &Digest, blob: &Blob) -> io::Result<bool> {
        for record in self.later_records(digest.as_str())?.into_iter().flatten() {
            if record.object_key != blob.object_key
                && self.adopt(digest, record.object_key, record.size).await?
            {
                return Ok(true);
            }
        }
        for key in self.unnamed(blob.size).await?.to_vec() {
            if self.adopt(digest, key, blob.size).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn adopt(&mut self, digest: &Digest, key: String, size: u64) -> io::Result<bool> {
        // Garbage collection must not get a file of an import that the restored state does not know.
        if !key.starts_with(path::OBJECTS_PREFIX) {
            return Ok(false);
        }
        let name = (key, digest.algorithm());
        if !self.hashes.contains_key(&name) {
            let found = recheck::hash(self.store, &name.0, name.1).await;
            self.hashes.insert(name.clone(), found.ok().flatten());
        }
        if self.hashes[&name].as_ref() != Some(digest) {
            return Ok(false);
        }
        let mut known = None;
        for later in &self.later.states {
            known = later
                .replay
                .read(|view| garbage::object(view, &name.0))?
                .or(known);
        }
        self.state
            .amend(|it| it.replace_object(digest.as_str(), &name.0, size, known))?;
        Ok(true)
    }

    async fn unnamed(&mut self, size: u64) -> io::Result<&[String]> {
        if self.unnamed.is_none() {
            let (mut found, mut listing) = (
                HashMap::<_, Vec<_>>::new(),
                self.store.list(path::OBJECTS_PREFIX),
            );
            while let Some(entry) = listing.next().await {
                // What cannot be listed now is examined by `verify`, before anything is deleted.
                let Some(entry) = entry
                    .ok()
                    .filter(|it| !it.unfinished && it.key.is_of_upload())
                else {
                    continue;
                };
                let row = self
                    .state
                    .read(|view| garbage::object(view, entry.key.as_str()))?;
                if !matches!(row.and_then(|it| it.state), Some(State::Live(_))) {
                    found
                        .entry(entry.size)
                        .or_default()
                        .push(entry.key.to_string());
                }
            }
            self.unnamed = Some(found);
        }
        Ok(self
            .unnamed
            .as_ref()
            .and_then(|it| it.get(&size))
            .map_or(&[], Vec::as_slice))
    }
}
