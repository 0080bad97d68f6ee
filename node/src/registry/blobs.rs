//! Operations on stored blobs: stat, open, mount and delete.

use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryFutureExt};
use roadstead_cluster::Seen;
use roadstead_cluster::metadata::view::ViewExt;
use roadstead_cluster::metadata::{View, keys};
use roadstead_cluster::read::{self, LinkedBlob};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{DeleteBlob, MarkDamaged, MountBlob, RenewHold};
use roadstead_proto::{Digest, RepositoryName};
use roadstead_storage::{BlobReader, Error as StorageError, ObjectKey};
use tokio::time::timeout;
use url::Url;

use super::limits::{MOUNT_SOURCES_MAX, READING_DELAY, REDIRECT_VALID_MIN, STORED_LOOK_TIME};
use super::{Registry, found_or, outage};
use crate::config::limits::REDIRECT_VALID;
use crate::error::RegistryError;

/// The result of opening a blob for a client.
#[derive(Debug)]
pub enum OpenBlob {
    /// The store serves the blob directly at this URL.
    Elsewhere(Url),
    /// This node streams the blob.
    Here {
        /// The size of the whole blob, regardless of the requested range.
        size: u64,
        /// The reader for the requested bytes.
        reader: BlobReader,
    },
}

/// Returns whether a blob can be confirmed without renewing its hold or requiring another push.
fn needs_no_write(linked: &LinkedBlob) -> bool {
    linked.hold_until_ms.is_none() && !linked.blob.damaged
}

impl Registry {
    /// Looks up a repository's blob in the metadata.
    async fn linked_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Seen<LinkedBlob>, RegistryError> {
        let (name, text) = (repository.as_str(), digest.as_str());
        let look = |view: &dyn View| read::blob(view, name, text);
        let seen = self
            .read_usable(look, |found| found.as_ref().is_some_and(needs_no_write))
            .await?;
        self.confirm_lookup(repository, text, seen.found.is_some())
            .await?;
        found_or(seen, || RegistryError::BlobUnknown(digest.clone()))
    }

    /// Returns the size of a blob (end-2, `HEAD`). A client may rely on a successful `HEAD` for one
    /// grace period, so this renews the hold if less than that remains.
    pub async fn stat_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<u64, RegistryError> {
        let Seen { found, is_local } = self.linked_blob(repository, digest).await?;
        if found.blob.damaged && is_local {
            // Local state may be stale, and the blob may have been repaired since.
            return Err(outage());
        }
        if found.blob.damaged {
            // Report the blob as absent, so that clients push it again.
            return Err(RegistryError::BlobUnknown(digest.clone()));
        }
        if let Some(hold_until_ms) = found.hold_until_ms {
            if is_local {
                return Err(outage());
            }
            self.renew_if_due(repository, digest, hold_until_ms).await?;
        }
        Ok(found.blob.size)
    }

    /// Renews a hold that has less than one grace period remaining.
    async fn renew_if_due(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        hold_until_ms: u64,
    ) -> Result<(), RegistryError> {
        let (now_ms, grace_ms) = self.now_and_grace().await?;
        if hold_until_ms.saturating_sub(now_ms) >= grace_ms {
            return Ok(());
        }
        if self.renew_hold(repository, digest).await? {
            Ok(())
        } else {
            Err(RegistryError::BlobUnknown(digest.clone()))
        }
    }

    /// Renews the hold of a blob, or resets the age of an unreferenced manifest. Returns `false` if
    /// it no longer exists.
    pub(super) async fn renew_hold(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, RegistryError> {
        let digests = vec![digest.to_string()];
        let renew = RenewHold {
            repository: repository.to_string(),
            digests,
        };
        match self.metadata.execute(Action::RenewHold(renew)).await {
            Ok(()) => Ok(true),
            Err(error) if error.reason() == Some(Reason::BlobUnknown) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Opens a blob, or the part that `range` selects given the blob's size (end-2, `GET`).
    ///
    /// If the client is redirected to the store, the object is not checked and the store applies
    /// the range.
    pub async fn open_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        range: impl Fn(u64) -> Result<Option<Range<u64>>, RegistryError>,
    ) -> Result<OpenBlob, RegistryError> {
        self.open_blob_for(None, repository, digest, range).await
    }

    /// Like [`Self::open_blob`]. Storage middleware may choose the redirect by client address.
    pub(crate) async fn open_blob_for(
        &self,
        client: Option<IpAddr>,
        repository: &RepositoryName,
        digest: &Digest,
        range: impl Fn(u64) -> Result<Option<Range<u64>>, RegistryError>,
    ) -> Result<OpenBlob, RegistryError> {
        let (seen, valid_for) = self.blob_to_open(repository, digest).await?;
        let Seen {
            mut found,
            mut is_local,
        } = seen;
        loop {
            if found.blob.damaged && is_local {
                return Err(outage());
            }
            if found.blob.damaged {
                // The object may exist with the wrong content, and content known to be damaged is
                // never served.
                let source = "already marked damaged; `roadstead verify --hash` clears the \
                              mark if the object is intact";
                let digest = digest.clone();
                let source = source.into();
                return Err(RegistryError::BlobDamaged { digest, source });
            }
            let key = found
                .blob
                .object_key
                .parse()
                .map_err(RegistryError::store)?;
            // Validate the range before any redirect, because stores differ in how they treat
            // invalid ranges.
            let range = range(found.blob.size)?;
            let is_suffix = range
                .as_ref()
                .is_some_and(|range| range.start > 0 && range.end == found.blob.size);
            let valid_for = valid_for.filter(|_| !is_suffix || self.store.serves_suffix_ranges());
            if let Some(url) = self.redirect(digest, &key, valid_for, client).await {
                return Ok(OpenBlob::Elsewhere(url));
            }
            match self.store.read(&key, range).await {
                Ok(reader) if reader.size() == found.blob.size => {
                    let size = found.blob.size;
                    return Ok(OpenBlob::Here { size, reader });
                }
                Ok(reader) => {
                    let (size, actual) = (found.blob.size, reader.size());
                    let source = format!("the object {key} has {actual} bytes, not {size}");
                    return Err(self.wrong(digest, &found, &key, source.into()).await);
                }
                // The blob may have been collected since this node lost quorum.
                Err(StorageError::NotFound { .. }) if is_local => return Err(outage()),
                Err(error @ StorageError::NotFound { .. }) => {
                    // The blob may have been collected and pushed again since the record was read.
                    // Report an error only if the record still names the same object.
                    let again = self.linked_blob(repository, digest).await?;
                    if again.is_local {
                        return Err(outage());
                    }
                    if again.found.blob.object_key == found.blob.object_key {
                        return Err(self.wrong(digest, &found, &key, error.into()).await);
                    }
                    Seen { found, is_local } = again;
                }
                // The range is within the recorded size, so an unsatisfiable range means that the
                // object is truncated.
                Err(
                    error
                    @ (StorageError::Corrupt { .. } | StorageError::RangeUnsatisfiable { .. }),
                ) => return Err(self.wrong(digest, &found, &key, error.into()).await),
                Err(error) => return Err(RegistryError::store(error)),
            }
        }
    }

    /// Returns streams for further ranges of a blob that was just opened. Each is opened when it is
    /// first polled.
    pub(crate) async fn read_ranges(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        ranges: &[Range<u64>],
    ) -> Result<Vec<BoxStream<'static, Result<Bytes, StorageError>>>, RegistryError> {
        let blob = self.linked_blob(repository, digest).await?.found.blob;
        let key: ObjectKey = blob.object_key.parse().map_err(RegistryError::store)?;
        let read = |range| {
            let (store, key) = (Arc::clone(&self.store), key.clone());
            let opened = async move {
                store
                    .read(&key, Some(range))
                    .await
                    .map(BlobReader::into_chunks)
            };
            opened.try_flatten_stream().boxed()
        };
        Ok(ranges.iter().cloned().map(read).collect())
    }

    /// Returns at most the first `bytes_max` bytes of a blob, and its full size.
    pub(crate) async fn read_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        bytes_max: u64,
    ) -> Result<(Bytes, u64), RegistryError> {
        let Seen { found, is_local } = self.linked_blob(repository, digest).await?;
        if found.blob.damaged {
            let (digest, source) = (digest.clone(), "already marked damaged".into());
            return Err(RegistryError::BlobDamaged { digest, source });
        }
        let size = found.blob.size;
        let key: ObjectKey = found
            .blob
            .object_key
            .parse()
            .map_err(RegistryError::store)?;
        let source: crate::error::Source = match self
            .store
            .read(&key, (size > bytes_max).then_some(0..bytes_max))
            .await
        {
            Ok(reader) if reader.size() == size => {
                let content = reader.collect(bytes_max).await;
                return Ok((content.map_err(RegistryError::store)?, size));
            }
            Ok(reader) => {
                format!("the object {key} has {} bytes, not {size}", reader.size()).into()
            }
            Err(StorageError::NotFound { .. }) if is_local => return Err(outage()),
            Err(error @ StorageError::NotFound { .. }) => error.into(),
            Err(error) => return Err(RegistryError::store(error)),
        };
        Err(Box::pin(self.wrong(digest, &found, &key, source)).await)
    }

    /// Returns a blob and the permitted lifetime of a redirect URL for it. The lifetime is `None`
    /// if the node must stream the blob.
    async fn blob_to_open(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(Seen<LinkedBlob>, Option<Duration>), RegistryError> {
        if !self.policy.may_redirect() {
            return Ok((self.linked_blob(repository, digest).await?, None));
        }
        let (name, text) = (repository.as_str(), digest.as_str());
        let look = |view: &dyn View| Ok((read::blob(view, name, text)?, read::settings(view)?));
        let Seen {
            found: (found, settings),
            is_local,
        } = self.read_usable(look, |(found, _)| found.is_some()).await?;
        self.confirm_lookup(repository, text, found.is_some())
            .await?;
        let seen = Seen { found, is_local };
        let seen = found_or(seen, || RegistryError::BlobUnknown(digest.clone()))?;
        // GC must not delete the object while the URL is valid.
        let delay = read::reading_delay_ms(&settings.unwrap_or_default());
        let delay = delay.map_or(READING_DELAY, Duration::from_millis);
        let valid_for = delay.min(REDIRECT_VALID);
        // Do not redirect without quorum. The store could report the object as missing, which may
        // be wrong during an outage.
        let is_sent = valid_for >= REDIRECT_VALID_MIN && !seen.is_local;
        Ok((seen, is_sent.then_some(valid_for)))
    }

    /// Returns the URL at which the store serves an object to clients, if it does.
    async fn redirect(
        &self,
        digest: &Digest,
        key: &ObjectKey,
        valid_for: Option<Duration>,
        client: Option<IpAddr>,
    ) -> Option<Url> {
        match self.store.redirect_url_for(key, valid_for?, client).await {
            Ok(url) => url,
            Err(error) => {
                // If the store is down, opening the blob will report that to the client.
                tracing::warn!(%digest, %error, "cannot create a redirect URL; streaming the blob");
                None
            }
        }
    }

    /// Handles a read whose result contradicts the metadata. Rechecks the object's size before
    /// marking the blob damaged, because the store can return a wrong response for an intact
    /// object.
    async fn wrong(
        &self,
        digest: &Digest,
        found: &LinkedBlob,
        key: &ObjectKey,
        source: crate::error::Source,
    ) -> RegistryError {
        // Check the marker both before and after, because a store that was briefly unavailable has
        // lost nothing.
        if let Err(error) = self.guard.look().await {
            return error.into();
        }
        match self.store.size(key).await {
            Ok(size) if size == found.blob.size => RegistryError::Unavailable {
                what: "the object store",
                source,
            },
            Ok(_) | Err(StorageError::NotFound { .. } | StorageError::Corrupt { .. }) => {
                self.damaged(digest, found, source).await
            }
            Err(error) => RegistryError::store(error),
        }
    }

    /// Marks a blob as damaged. It then appears absent to clients that check before they push, and
    /// the next push of the digest repairs it.
    async fn damaged(
        &self,
        digest: &Digest,
        found: &LinkedBlob,
        source: crate::error::Source,
    ) -> RegistryError {
        match self.mark_damaged(digest, &found.blob.object_key).await {
            Ok(()) => RegistryError::BlobDamaged {
                digest: digest.clone(),
                source,
            },
            // The blob may be intact in a store that is unavailable. The next request checks it
            // again.
            Err(error) => error,
        }
    }

    async fn mark_damaged(&self, digest: &Digest, object_key: &str) -> Result<(), RegistryError> {
        // An unmounted store appears empty, which must not cause blobs to be marked.
        self.guard.look().await?;
        let mark = MarkDamaged {
            digest: digest.to_string(),
            object_key: object_key.to_owned(),
            sound: false,
        };
        let marked = self.metadata.propose(Action::MarkDamaged(mark)).await;
        marked.map(drop).map_err(RegistryError::metadata)
    }

    /// Checks the stored object of a digest before it is pushed again, because the new bytes are
    /// kept only if the blob is absent or marked damaged.
    pub async fn look_before_push(&self, digest: &Digest) -> Result<(), RegistryError> {
        self.look_at_stored(digest, STORED_LOOK_TIME).await
    }

    /// Checks that the stored object of a digest is still readable, and marks the blob damaged if
    /// it is not.
    ///
    /// Local files are read to the end, for at most `limit`, because only reading reveals disk
    /// errors. The object must fail twice before it counts as damaged.
    pub async fn look_at_stored(
        &self,
        digest: &Digest,
        limit: Duration,
    ) -> Result<(), RegistryError> {
        let key = keys::blob(digest.as_str());
        let look = |view: &dyn View| view.row(&key);
        let stored = self.metadata.read(look).await;
        let stored = stored.map_err(RegistryError::metadata)?;
        let Some(blob) = stored.filter(|blob| !blob.damaged) else {
            return Ok(());
        };
        let object = blob.object_key.parse().map_err(RegistryError::store)?;
        let found = if self.has_files() {
            self.read_through(&object, limit).await
        } else {
            self.read_end(&object, blob.size).await
        };
        if matches!(found, Ok(size) if size == blob.size) {
            return Ok(());
        }
        // Check again, with a different request if the store is remote, because it may have been
        // briefly unavailable.
        self.guard.look().await?;
        let reason = match self.read_through(&object, limit).await {
            Ok(size) if size == blob.size => return Ok(()),
            Ok(size) => format!("the object has {size} bytes, expected {}", blob.size),
            Err(error @ (StorageError::NotFound { .. } | StorageError::Corrupt { .. })) => {
                error.to_string()
            }
            // This counts only for local files. In a remote store, one server may deny a request
            // that another allows.
            Err(error @ StorageError::PermissionDenied { .. }) if self.has_files() => {
                error.to_string()
            }
            Err(error) => return Err(RegistryError::store(error)),
        };
        self.mark_damaged(digest, &blob.object_key).await?;
        tracing::warn!(%digest, %object, reason, "blob marked damaged; push it again to repair it");
        Ok(())
    }

    /// Reads the last byte of an object that should have `size` bytes, and returns its actual size.
    /// A size request is not enough, because some services report the size of objects that they
    /// have lost.
    async fn read_end(&self, object: &ObjectKey, size: u64) -> Result<u64, StorageError> {
        let last = size.saturating_sub(1)..size;
        let reader = self.store.read(object, Some(last)).await?;
        let stored = reader.size();
        reader.collect(1).await?;
        Ok(stored)
    }

    /// Reads a local file to the end, or only the first chunk of a remote object. Returns the
    /// object's size.
    async fn read_through(&self, object: &ObjectKey, limit: Duration) -> Result<u64, StorageError> {
        let reader = self.store.read(object, None).await?;
        let size = reader.size();
        let mut chunks = reader.into_chunks();
        let reading = async {
            while let Some(chunk) = chunks.next().await {
                chunk?;
                if !self.has_files() {
                    break;
                }
            }
            Ok(())
        };
        // On timeout, treat the object as intact, because no error has occurred so far.
        timeout(limit, reading).await.unwrap_or(Ok(()))?;
        Ok(size)
    }

    /// Links a blob from another repository (end-11). Returns `false` if there is none to link, in
    /// which case the client uploads it.
    pub async fn mount_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool, RegistryError> {
        let sources = match from {
            Some(from) => vec![from.to_string()],
            None => {
                let text = digest.as_str();
                let look = |view: &dyn View| read::holders_of_blob(view, text, MOUNT_SOURCES_MAX);
                self.metadata
                    .read(look)
                    .await
                    .map_err(RegistryError::metadata)?
            }
        };
        for from in sources {
            let mount = MountBlob {
                repository: repository.to_string(),
                from,
                digest: digest.to_string(),
            };
            match self.metadata.execute(Action::MountBlob(mount)).await {
                Ok(()) => return Ok(true),
                Err(error) if error.reason() == Some(Reason::BlobUnknown) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(false)
    }

    /// Removes a blob from a repository (end-10).
    pub async fn delete_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(), RegistryError> {
        let delete = DeleteBlob {
            repository: repository.to_string(),
            digest: digest.to_string(),
        };
        match self.metadata.execute(Action::DeleteBlob(delete)).await {
            Ok(()) => Ok(()),
            Err(error) if error.reason() == Some(Reason::BlobUnknown) => {
                Err(RegistryError::BlobUnknown(digest.clone()))
            }
            Err(CommandError::Refused(refusal)) if refusal.reason() == Reason::StillReferenced => {
                Err(RegistryError::StillReferenced {
                    digest: digest.clone(),
                    manifests: refusal.digests,
                })
            }
            Err(error) => Err(error.into()),
        }
    }
}
