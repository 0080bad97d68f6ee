//! Opens blobs for reading, or redirects the client to the store.

use roadstead_cluster::boxed;
use std::fs::File;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use roadstead_base::conditions::review;
use roadstead_base::error::RegistryError;
use roadstead_cluster::Seen;
use roadstead_cluster::metadata::View;
use roadstead_cluster::read::{self, LinkedBlob};
use roadstead_config::limits::REDIRECT_LIFETIME;
use roadstead_proto::rpc::state::Blob;
use roadstead_proto::{Digest, RepositoryName};
use roadstead_storage::{BlobReader, Error as StorageError, ObjectKey};
use tokio::time::timeout;
use url::Url;

use super::{object, recheck};
use crate::blobs::blob_cache;
use crate::blobs::blob_cache::{BlobCache, Source};
use crate::limits::{DAMAGED_RETRY_WAIT, READING_DELAY, REDIRECT_VALID_MIN};
use crate::{Registry, found_or, outage};

/// The result of opening a blob for a client.
#[derive(Debug)]
pub enum OpenBlob {
    /// The store serves the blob of this size directly at this URL.
    Elsewhere(Url, u64),
    /// This node streams the blob.
    Here {
        /// The size of the whole blob, regardless of the requested range.
        size: u64,
        /// The reader for the requested bytes.
        reader: BlobReader,
    },
}

/// The properties of a request that decide where it is redirected.
#[derive(Clone, Copy, Debug, Default)]
pub struct Client {
    /// Storage middleware may choose the redirect by this address.
    pub address: Option<IpAddr>,
    /// Whether the `Range` header is a list. Stores ignore such a header and send the whole object.
    pub lists_ranges: bool,
    /// Whether a scanner reads a blob of its leased job, to which the block list does not apply.
    pub is_leased: bool,
    /// Whether the client cannot use a redirect to the store.
    pub refuses_redirect: bool,
}

/// Fails for a blob that is marked damaged. Its object may exist and have the wrong content.
fn check_intact(seen: &Seen<LinkedBlob>, digest: &Digest) -> Result<(), RegistryError> {
    if !seen.found.blob.damaged {
        return Ok(());
    }
    if seen.is_local {
        // Local state may be stale, and the blob may have been repaired since.
        return Err(outage());
    }
    Err(RegistryError::BlobDamaged {
        digest: digest.clone(),
        source: "it is marked damaged, and has not been read back intact since".into(),
    })
}

fn object_key(linked: &LinkedBlob) -> Result<ObjectKey, RegistryError> {
    let key = linked.blob.object_key.parse();
    key.map_err(RegistryError::store)
}

impl Registry {
    /// Opens a blob, or the part that `range` selects given the blob's size (end-2, `GET`).
    ///
    /// If the client is redirected to the store, the object is not checked and the store applies
    /// the range.
    pub async fn open_blob(
        &self,
        client: Client,
        repository: &RepositoryName,
        digest: &Digest,
        range: impl Fn(u64) -> Result<Option<Range<u64>>, RegistryError>,
    ) -> Result<OpenBlob, RegistryError> {
        let (mut seen, valid_for) = self.blob_to_open(repository, digest).await?;
        if !client.is_leased {
            self.pull_rules.check_digest(repository, digest)?;
            review::check_content(&self.metadata, repository.as_str(), digest.as_str())?;
        }
        self.retry_if_damaged(&mut seen, digest).await?;
        let size = seen.found.blob.size;
        // Validate the range before any redirect, because stores treat invalid ranges differently.
        let range = range(size)?;
        let is_suffix = range
            .as_ref()
            .is_some_and(|range| range.start > 0 && range.end == size);
        let is_list = client.lists_ranges && range.is_some();
        let is_supported = !is_list && (!is_suffix || self.store.serves_suffix_ranges());
        let valid_for = valid_for.filter(|_| is_supported && !client.refuses_redirect);
        let key = object_key(&seen.found)?;
        if let Some(url) = self.redirect(digest, &key, valid_for, client.address).await {
            return Ok(OpenBlob::Elsewhere(url, size));
        }
        let opened = self.open_through(&self.blob_cache, repository, digest, seen, range);
        let reader = opened.await?;
        Ok(OpenBlob::Here { size, reader })
    }

    /// Like [`check_intact`], but tries the object again, because part of the store may have been down.
    async fn retry_if_damaged(
        &self,
        seen: &mut Seen<LinkedBlob>,
        digest: &Digest,
    ) -> Result<(), RegistryError> {
        if seen.found.blob.damaged && !seen.is_local {
            let retry = recheck::retry(&self.guard, digest, &seen.found.blob);
            seen.found.blob.damaged = timeout(DAMAGED_RETRY_WAIT, retry).await != Ok(true);
        }
        check_intact(seen, digest)
    }

    /// Opens the object of a blob that was just looked up, bypassing the blob cache. Marks the blob
    /// damaged if the object is missing, has the wrong size, or is read whole and has the wrong hash.
    pub(crate) async fn open_linked(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        seen: Seen<LinkedBlob>,
        range: Option<Range<u64>>,
    ) -> Result<BlobReader, RegistryError> {
        let disabled = BlobCache::default();
        let is_whole = range.is_none();
        let reader = self
            .open_through(&disabled, repository, digest, seen, range)
            .await?;
        Ok(if is_whole {
            recheck::verified(&self.guard, digest, reader)
        } else {
            reader
        })
    }

    async fn open_through(
        &self,
        cache: &BlobCache,
        repository: &RepositoryName,
        digest: &Digest,
        mut seen: Seen<LinkedBlob>,
        range: Option<Range<u64>>,
    ) -> Result<BlobReader, RegistryError> {
        let error = loop {
            self.retry_if_damaged(&mut seen, digest).await?;
            let opened = if cache.is_enabled() {
                let object = self.cacheable(&seen.found.blob, digest);
                Box::pin(cache.open(object, range.clone())).await
            } else {
                object::open(&*self.store, &seen.found.blob, range.clone()).await
            };
            match opened {
                Ok(reader) => return Ok(reader),
                // The blob may have been collected since this node lost its quorum.
                Err(StorageError::NotFound { .. }) if seen.is_local => return Err(outage()),
                // The blob may have been collected and pushed again since its record was read.
                Err(error @ StorageError::NotFound { .. }) => {
                    let (again, _) = self.linked_blob(repository, digest).await?;
                    if again.is_local {
                        return Err(outage());
                    }
                    if again.found.blob.object_key == seen.found.blob.object_key {
                        break error;
                    }
                    seen = again;
                }
                Err(error) if error.is_damage() => break error,
                Err(error) => return Err(RegistryError::store(error)),
            }
        };
        let key = object_key(&seen.found)?;
        Err(Box::pin(self.recheck_mismatch(digest, &seen.found, &key, error.into())).await)
    }

    /// Returns further ranges of a blob that was just opened. Each is opened when first polled.
    #[boxed]
    pub async fn read_ranges(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        ranges: &[Range<u64>],
    ) -> Result<Vec<BoxFuture<'static, Result<BlobReader, StorageError>>>, RegistryError> {
        let (seen, _) = self.linked_blob(repository, digest).await?;
        check_intact(&seen, digest)?;
        let object = self.cacheable(&seen.found.blob, digest);
        let read = |range| {
            let (cache, object) = (self.blob_cache.clone(), Arc::clone(&object));
            async move { Box::pin(cache.open(object, Some(range))).await }.boxed()
        };
        Ok(ranges.iter().cloned().map(read).collect())
    }

    /// Describes a blob to the blob cache.
    pub(crate) fn cacheable(&self, blob: &Blob, digest: &Digest) -> Arc<blob_cache::Object> {
        let stored = Arc::new((Arc::clone(&self.store), blob.clone()));
        let source: Source = Box::new(move |range| {
            let stored = Arc::clone(&stored);
            async move { object::open(&*stored.0, &stored.1, range).await }.boxed()
        });
        let suspect = Arc::new((self.guard.clone(), digest.clone()));
        let on_mismatch: blob_cache::OnMismatch = Box::new(move || {
            let suspect = Arc::clone(&suspect);
            async move { recheck::suspect(&suspect.0, &suspect.1).await }.boxed()
        });
        blob_cache::Object::new(blob, digest, source, Some(on_mismatch))
    }

    /// Offers the blob cache a file without a name, whose content the caller has checked against
    /// the digest of a stored blob.
    #[boxed]
    pub async fn cache_file(&self, repository: &RepositoryName, digest: &Digest, file: Arc<File>) {
        if self.blob_cache.is_enabled()
            && let Ok((seen, _)) = self.linked_blob(repository, digest).await
        {
            let object = self.cacheable(&seen.found.blob, digest);
            self.blob_cache.adopt(&object, file);
        }
    }

    /// Opens this node's cached copy of a blob's object, after hashing it again.
    #[boxed]
    pub async fn open_cached(&self, blob: &Blob, digest: &Digest) -> Option<BlobReader> {
        self.blob_cache.open_verified(blob, digest).await
    }

    /// Returns at most the first `bytes_max` bytes of a blob, and its full size.
    #[boxed]
    pub async fn read_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        bytes_max: u64,
    ) -> Result<(Bytes, u64), RegistryError> {
        let (seen, _) = self.linked_blob(repository, digest).await?;
        review::check_content(&self.metadata, repository.as_str(), digest.as_str())?;
        let size = seen.found.blob.size;
        let range = (size > bytes_max).then_some(0..bytes_max);
        let reader = Box::pin(self.open_linked(repository, digest, seen, range)).await?;
        let content = reader.collect(bytes_max).await;
        Ok((content.map_err(RegistryError::store)?, size))
    }

    /// Returns a blob and the permitted lifetime of a redirect URL for it. The lifetime is `None`
    /// if the node must stream the blob.
    async fn blob_to_open(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(Seen<LinkedBlob>, Option<Duration>), RegistryError> {
        if !self.policy.may_redirect() {
            return Ok((self.linked_blob(repository, digest).await?.0, None));
        }
        let (name, text) = (repository.as_str(), digest.as_str());
        let query = |view: &dyn View| Ok((read::blob(view, name, text)?, read::settings(view)?));
        let (
            Seen {
                found: (found, settings),
                is_local,
            },
            _,
        ) = self
            .read_usable(query, |(found, _)| found.is_some())
            .await?;
        self.confirm_lookup(repository, text, found.is_some())
            .await?;
        let seen = Seen { found, is_local };
        let seen = found_or(seen, || RegistryError::BlobUnknown(digest.clone()))?;
        // GC must not delete the object while the URL is valid.
        let delay = read::reading_delay_ms(&settings.unwrap_or_default());
        let delay = delay.map_or(READING_DELAY, Duration::from_millis);
        let valid_for = delay.min(REDIRECT_LIFETIME);
        // Do not redirect without quorum. The store could report the object as missing, which may
        // be wrong during an outage.
        let should_redirect = valid_for >= REDIRECT_VALID_MIN && !seen.is_local;
        Ok((seen, should_redirect.then_some(valid_for)))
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
}
