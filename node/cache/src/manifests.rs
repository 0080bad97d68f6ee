//! Fetches manifests, and shares one fetch between concurrent requests.

use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_proto::{Digest, MediaType, Reference, Tag};
use roadstead_registry::{Provenance, StoredManifest};
use roadstead_remote::Error::{Invalid, Refused};
use tokio::time::timeout_at;

use crate::limits::STALE_AFTER;
use crate::metrics::MANIFEST;
use crate::{CacheError, CachedRepository};

/// How a request was satisfied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lookup {
    Hit,
    Fetched,
    /// The upstream could not confirm the cached value.
    Stale,
    /// The upstream has deleted the tag, and `keepdeleted` keeps it.
    Gone,
}

/// The result of bringing a reference up to date.
#[derive(Debug, Clone)]
pub struct Resolution {
    pub lookup: Lookup,
    /// The manifest to serve for a tag that does not name it here yet.
    pub newer: Option<Digest>,
}

impl From<Lookup> for Resolution {
    fn from(lookup: Lookup) -> Self {
        Self {
            lookup,
            newer: None,
        }
    }
}

impl CachedRepository {
    pub(crate) async fn stored(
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
    #[boxed]
    pub async fn refresh_manifest(
        &self,
        reference: &Reference,
    ) -> Result<Resolution, RegistryError> {
        let is_stored = self.stored(reference, 0).await?.is_some();
        let result = match reference {
            Reference::Tag(tag) => {
                Box::pin(self.fall_back(tag)).await?;
                Box::pin(self.refresh_tag(tag, is_stored)).await
            }
            Reference::Digest(_) if is_stored => Ok(Lookup::Hit.into()),
            Reference::Digest(digest) => {
                self.check_fetch(digest)?;
                let (this, wanted) = (self.clone(), digest.clone());
                let fetch = async move { this.fetch_manifest(&wanted, &[]).await.map(Into::into) };
                self.shared(format!("{}@{digest}", self.name), false, fetch)
                    .await
            }
        };
        let to_error = |failure: CacheError| {
            failure.into_error(RegistryError::ManifestUnknown(reference.to_string()))
        };
        let resolution = result.map_err(to_error)?;
        if let Some(newer) = &resolution.newer {
            self.check_fetch(newer)?;
        }
        let newer = resolution.newer.clone().map(Reference::Digest);
        let checked = self.check_refusal(newer.as_ref().unwrap_or(reference), resolution.lookup);
        Box::pin(checked).await.map_err(to_error)?;
        Ok(resolution)
    }

    /// Fails unless the upstream has a manifest now. Stores nothing.
    #[boxed]
    pub async fn confirm_manifest(&self, digest: &Digest) -> Result<(), RegistryError> {
        self.check_fetch(digest)?;
        let (client, name) = self.origin()?;
        let client = client.clone();
        let reference = Reference::Digest(digest.clone());
        let probe = async move {
            client.resolve(&name, &reference).await?;
            Ok::<_, CacheError>(Resolution::from(Lookup::Hit))
        };
        let key = format!("HEAD {}@{digest}", self.name);
        let found = self.shared(key, false, Box::pin(probe)).await;
        found.map(drop).map_err(|failure| {
            failure.into_error(RegistryError::ManifestUnknown(digest.to_string()))
        })
    }

    /// Runs `fetch` once for concurrent requests. With `has_fallback`, a failed or slow fetch
    /// results in [`Lookup::Stale`], unless the upstream's pull gate has refused it.
    pub(crate) fn shared<F>(
        &self,
        key: String,
        has_fallback: bool,
        fetch: F,
    ) -> impl Future<Output = Result<Resolution, CacheError>> + use<F>
    where
        F: Future<Output = Result<Resolution, CacheError>> + Send + 'static,
    {
        let (this, deadline) = (self.clone(), self.deadline);
        let flight = self.link().manifests.join(key, |_| async move {
            let result = fetch.await.inspect_err(|failure| this.report(failure));
            if let Err(CacheError::Upstream(error @ Invalid(_))) = &result {
                this.link().downloads.failed(0, error);
            }
            Some(result)
        });
        async move {
            let flight = match flight {
                flight if !has_fallback => return flight?.result().await,
                Ok(flight) => flight,
                Err(_) => return Ok(Lookup::Stale.into()),
            };
            match timeout_at(deadline.min(flight.started + STALE_AFTER), flight.result()).await {
                Ok(Ok(resolution)) => Ok(resolution),
                Ok(Err(refusal @ CacheError::Upstream(Refused { .. }))) => Err(refusal),
                Ok(Err(_)) | Err(_) => Ok(Lookup::Stale.into()),
            }
        }
    }

    pub(crate) async fn fetch_manifest(
        &self,
        digest: &Digest,
        tags: &[Tag],
    ) -> Result<Lookup, CacheError> {
        let reference = Reference::Digest(digest.clone());
        let stored = self.stored(&reference, u64::MAX).await?;
        if stored.is_some() && tags.is_empty() {
            return Ok(Lookup::Hit);
        }
        let push = self.registry().push_copy()?;
        let (body, media_type, lookup) = match stored {
            Some(stored) => (
                stored.body,
                stored.media_type.parse::<MediaType>().ok(),
                Lookup::Hit,
            ),
            None => {
                let (client, name) = self.origin()?;
                let document = client.manifest(&name, &reference).await?;
                self.link().downloads.succeeded(0);
                self.counters()
                    .fetched(MANIFEST, document.body.len() as u64);
                (
                    document.body,
                    Some(document.manifest.media_type),
                    Lookup::Fetched,
                )
            }
        };
        push.put_manifest(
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
}
