//! Fetches manifests, and revalidates tags, referrers and tag lists.

use std::collections::BTreeSet;
use std::slice;
use std::sync::Arc;

use roadstead_cluster::read;
use roadstead_proto::{Digest, MediaType, Reference, Tag};
use tokio::time::{Instant, timeout_at};

use super::limits::{REFERRERS_MAX, STALE_AFTER};
use super::metrics::MANIFEST;
use super::{CachedRepository, Failure};
use crate::error::RegistryError;
use crate::registry::{Provenance, Registry, StoredManifest};
use crate::runtime::lock;

pub(super) type TagList = Arc<BTreeSet<Tag>>;

/// How a request was satisfied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lookup {
    Hit,
    Fetched,
    /// The upstream could not confirm the cached value.
    Stale,
}

impl CachedRepository {
    fn registry(&self) -> &Registry {
        &self.state.transfers.registry
    }

    async fn stored(
        &self,
        reference: &Reference,
        body_max: u64,
    ) -> Result<Option<StoredManifest>, RegistryError> {
        match self
            .registry()
            .manifest(&self.name, reference, body_max)
            .await
        {
            Err(RegistryError::ManifestUnknown(_)) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Brings a tag or manifest up to date, so that it can be read from the registry.
    pub(crate) async fn refresh_manifest(
        &self,
        reference: &Reference,
    ) -> Result<Lookup, RegistryError> {
        let key = format!("{}:{reference}", self.name);
        let is_stored = self.stored(reference, 0).await?.is_some();
        if is_stored && (matches!(reference, Reference::Digest(_)) || self.is_fresh(&key)) {
            return Ok(Lookup::Hit);
        }
        let (this, wanted) = (self.clone(), reference.clone());
        let fetch = self.shared(key.clone(), is_stored, async move {
            match &wanted {
                Reference::Digest(digest) => this.fetch_manifest(digest, &[]).await,
                Reference::Tag(tag) => {
                    let lookup = this.revalidate(tag).await?;
                    lock(&this.state.fresh_tags).put(key, Instant::now());
                    Ok(lookup)
                }
            }
        });
        fetch.await.map_err(|failure| {
            failure.into_error(RegistryError::ManifestUnknown(reference.to_string()))
        })
    }

    fn is_fresh(&self, key: &str) -> bool {
        lock(&self.state.fresh_tags)
            .get(key)
            .is_some_and(|at| at.elapsed() < self.upstream().tag_ttl)
    }

    /// Runs `fetch` once for concurrent requests. With `has_fallback`, a failed or slow fetch
    /// results in [`Lookup::Stale`].
    fn shared<F>(
        &self,
        key: String,
        has_fallback: bool,
        fetch: F,
    ) -> impl Future<Output = Result<Lookup, Failure>> + use<F>
    where
        F: Future<Output = Result<Lookup, Failure>> + Send + 'static,
    {
        let this = self.clone();
        let flight = self.state.manifests.join(key, |_| async move {
            Some(fetch.await.inspect_err(|failure| this.report(failure)))
        });
        async move {
            match flight {
                flight if !has_fallback => flight?.result().await,
                Ok(flight) => match timeout_at(flight.started + STALE_AFTER, flight.result()).await
                {
                    Ok(Ok(lookup)) => Ok(lookup),
                    Ok(Err(_)) | Err(_) => Ok(Lookup::Stale),
                },
                Err(_) => Ok(Lookup::Stale),
            }
        }
    }

    async fn revalidate(&self, tag: &Tag) -> Result<Lookup, Failure> {
        let (client, name) = self.origin()?;
        let reference = Reference::Tag(tag.clone());
        let head = client.resolve(&name, &reference).await;
        match (head, self.stored(&reference, 0).await?) {
            (Ok(head), Some(stored)) if head.digest.as_str() == stored.digest => Ok(Lookup::Hit),
            (Ok(head), _) => {
                self.fetch_manifest(&head.digest, slice::from_ref(tag))
                    .await
            }
            (Err(error), Some(stored)) if error.is_not_found() => {
                self.forget_if_deleted(&reference, &stored.digest).await?;
                Err(error.into())
            }
            (Err(error), _) => Err(error.into()),
        }
    }

    /// Removes a tag or manifest that the upstream has deleted, unless it was pushed here.
    async fn forget_if_deleted(&self, reference: &Reference, digest: &str) -> Result<(), Failure> {
        let (client, name) = self.origin()?;
        let row = self
            .state
            .transfers
            .metadata()
            .read_local(|view| read::manifest(view, self.name.as_str(), digest));
        let is_cached = row
            .map_err(RegistryError::metadata)?
            .is_some_and(|row| row.is_cached);
        if is_cached && client.confirms_absence(&name, reference).await? {
            self.registry().policy().check_write()?;
            self.registry()
                .delete_manifest(&self.name, reference)
                .await?;
        }
        Ok(())
    }

    async fn fetch_manifest(&self, digest: &Digest, tags: &[Tag]) -> Result<Lookup, Failure> {
        let reference = Reference::Digest(digest.clone());
        let stored = self.stored(&reference, u64::MAX).await?;
        if stored.is_some() && tags.is_empty() {
            return Ok(Lookup::Hit);
        }
        self.registry().check_push()?;
        let (body, media_type, lookup) = match stored {
            Some(stored) => (
                stored.body,
                stored.media_type.parse::<MediaType>().ok(),
                Lookup::Hit,
            ),
            None => {
                let (client, name) = self.origin()?;
                let document = client.manifest(&name, &reference).await?;
                self.counters()
                    .fetched(MANIFEST, document.body.len() as u64);
                (
                    document.body,
                    Some(document.manifest.media_type),
                    Lookup::Fetched,
                )
            }
        };
        self.registry()
            .put_manifest_from(
                Provenance::Cache,
                &self.name,
                Some(digest),
                tags,
                media_type.as_ref(),
                body,
            )
            .await?;
        Ok(lookup)
    }

    /// Caches the referrers of a manifest, so that they can be listed from the registry.
    pub(crate) async fn refresh_referrers(&self, subject: &Digest) -> Result<(), RegistryError> {
        let known = self
            .registry()
            .referrers(&self.name, subject, None, REFERRERS_MAX)
            .await?;
        let known: Vec<Digest> = known
            .items
            .iter()
            .filter_map(|it| it.digest.parse().ok())
            .collect();
        let (this, subject, has_fallback) = (self.clone(), subject.clone(), !known.is_empty());
        let key = format!("{} referrers {subject}", self.name);
        match self
            .shared(key, has_fallback, async move {
                this.fetch_referrers(&subject, &known).await
            })
            .await
        {
            // An empty list would tell the client that an image is unsigned.
            Err(failure) => Err(failure.into_error(RegistryError::NameUnknown(self.name.clone()))),
            Ok(_) => Ok(()),
        }
    }

    async fn fetch_referrers(&self, subject: &Digest, known: &[Digest]) -> Result<Lookup, Failure> {
        let (client, name) = self.origin()?;
        let listed = client.referrers(&name, subject).await?;
        for digest in listed.iter().take(REFERRERS_MAX) {
            // A fallback tag may list manifests that were deleted.
            if !known.contains(digest)
                && let Err(failure) = self.fetch_manifest(digest, &[]).await
                && !failure.is_absence()
            {
                return Err(failure);
            }
        }
        for digest in known {
            if !listed.contains(digest) {
                self.forget_if_deleted(&Reference::Digest(digest.clone()), digest.as_str())
                    .await?;
            }
        }
        Ok(Lookup::Fetched)
    }

    /// All tags at the upstream.
    pub(crate) async fn upstream_tags(&self) -> Result<TagList, RegistryError> {
        let (this, (_, name)) = (self.clone(), self.origin()?);
        let flight = self
            .state
            .tag_lists
            .join(self.name.to_string(), |_| async move {
                let tags = this.state.clients[this.index].tags(&name).await;
                Some(
                    tags.map(Arc::new)
                        .map_err(Failure::from)
                        .inspect_err(|failure| this.report(failure)),
                )
            });
        let error =
            |failure: Failure| failure.into_error(RegistryError::NameUnknown(self.name.clone()));
        flight.map_err(error)?.result().await.map_err(error)
    }
}
