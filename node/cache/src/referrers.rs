//! Caches referrer lists, including empty ones.

use roadstead_cluster::boxed;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use roadstead_base::error::RegistryError;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::scans;
use roadstead_proto::{Algorithm, Digest, Reference};

use crate::limits::{EMPTY_LISTS_MAX, REFERRERS_MAX};
use crate::{CacheError, CachedRepository, Lookup, Resolution};

const FILE_NAME: &str = "empty-referrers";
const SLOT_BYTES: usize = 32;

type Slot = [u8; SLOT_BYTES];

/// The manifests for which an upstream listed no referrers: a hash table of fixed size in a sparse
/// file. A collision, a torn write or the loss of the file only forgets entries.
pub(crate) struct EmptyLists(PathBuf);

impl EmptyLists {
    pub(crate) fn new(directory: &Path) -> Self {
        Self(directory.join(FILE_NAME))
    }

    /// The offset of a key's slot, and the content that marks it as present.
    fn locate(key: &str) -> (u64, Slot) {
        let digest = Algorithm::Sha256.digest(key.as_bytes());
        let (hex, mut slot) = (digest.hex(), Slot::default());
        slot.copy_from_slice(&hex.as_bytes()[..SLOT_BYTES]);
        let index = u64::from_str_radix(&hex[SLOT_BYTES..][..8], 16).unwrap_or(0);
        (index % EMPTY_LISTS_MAX * SLOT_BYTES as u64, slot)
    }

    async fn contains(&self, key: &str) -> bool {
        let (path, (offset, wanted)) = (self.0.clone(), Self::locate(key));
        let read = spawn_blocking(move || {
            let mut slot = Slot::default();
            File::open(path)?.read_exact_at(&mut slot, offset)?;
            io::Result::Ok(slot)
        });
        matches!(read.await, Ok(Ok(slot)) if slot == wanted)
    }

    async fn set(&self, key: &str, is_empty: bool) {
        if self.contains(key).await == is_empty {
            return;
        }
        let (path, (offset, slot)) = (self.0.clone(), Self::locate(key));
        let slot = if is_empty { slot } else { Slot::default() };
        let written = spawn_blocking(move || {
            let mut options = File::options();
            let file = options
                .write(true)
                .create(true)
                .truncate(false)
                .open(path)?;
            file.write_all_at(&slot, offset)
        });
        if let Ok(Err(error)) = written.await {
            tracing::warn!(%error, "cannot record an empty referrer list");
        }
    }
}

impl CachedRepository {
    /// Caches the referrers of a manifest, so that they can be listed from the registry.
    #[boxed]
    pub async fn refresh_referrers(&self, subject: &Digest) -> Result<Lookup, RegistryError> {
        let known = self
            .registry()
            .referrers(&self.name, subject, None, REFERRERS_MAX)
            .await?;
        let known: Vec<Digest> = known
            .items
            .iter()
            // The upstream does not know the reports of this registry's scanner.
            .filter(|it| !scans::is_own(&it.manifest))
            .filter_map(|it| it.digest.parse().ok())
            .collect();
        let key = self.referrers_key(subject);
        // An empty list that the upstream never sent would report the image as unsigned.
        let has_fallback = !known.is_empty() || self.state.empty_lists.contains(&key).await;
        let (this, subject) = (self.clone(), subject.clone());
        let fetch = async move { this.fetch_referrers(&subject, &known).await };
        match self.shared(key, has_fallback, fetch).await {
            Ok(resolution) => Ok(resolution.lookup),
            Err(_) if has_fallback => Ok(Lookup::Stale),
            Err(failure) => Err(failure.into_error(RegistryError::NameUnknown(self.name.clone()))),
        }
    }

    fn referrers_key(&self, subject: &Digest) -> String {
        let url = &self.upstream().remote.url;
        format!("{url} {} referrers {subject}", self.name)
    }

    async fn fetch_referrers(
        &self,
        subject: &Digest,
        known: &[Digest],
    ) -> Result<Resolution, CacheError> {
        let (client, name) = self.origin()?;
        let listed = client.referrers(&name, subject).await?;
        let key = self.referrers_key(subject);
        self.state.empty_lists.set(&key, listed.is_empty()).await;
        for digest in listed.iter().take(REFERRERS_MAX) {
            // A fallback tag may list manifests that were deleted.
            if !known.contains(digest)
                && let Err(failure) = self.fetch_manifest(digest, &[]).await
                && !failure.is_absence()
            {
                return Err(failure);
            }
        }
        let unlisted = Vec::from_iter(known.iter().filter(|digest| !listed.contains(digest)));
        if !unlisted.is_empty() && !self.keeps_deleted(Some(subject.clone())).await? {
            for digest in unlisted {
                self.forget_if_deleted(&Reference::Digest(digest.clone()), digest.as_str())
                    .await?;
            }
        }
        Ok(Lookup::Fetched.into())
    }
}
