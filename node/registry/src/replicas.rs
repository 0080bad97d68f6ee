//! The queries that replication makes about this site's images.

pub mod arrivals;
pub mod listing;

use roadstead_cluster::boxed;
use std::collections::BTreeSet;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use roadstead_base::error::RegistryError;
use roadstead_cluster::in_use::Awaited;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{
    activity, changes, image, policy, read, resources, retention, scans, unix_ms,
};
use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::{Algorithm, Digest, Reference, RepositoryName, Tag};
use roadstead_remote::Head;
use roadstead_remote::sites::State;
use roadstead_remote::sites::listing::Changes;

use self::listing::is_image;
use crate::Registry;
use crate::blobs::damage::damaged_blobs;
use crate::limits::BLOBS_EXAMINED_AT_ONCE;

/// Resolves a reference, with everything that replication compares.
pub fn head(
    view: &dyn View,
    repository: &str,
    reference: &Reference,
) -> Result<Option<Head>, Fault> {
    let (digest, tag) = match reference {
        Reference::Digest(digest) => (digest.to_string(), None),
        Reference::Tag(tag) => match read::tag(view, repository, tag.as_str())? {
            Some(row) => (row.digest.clone(), Some(row)),
            None => return Ok(None),
        },
    };
    let (Some(manifest), Some(mut image), Ok(digest)) = (
        read::manifest(view, repository, &digest)?,
        image::find(view, repository, &digest)?,
        digest.parse(),
    ) else {
        return Ok(None);
    };
    // The reports of built-in scans are not replicated.
    for member in std::mem::take(&mut image.members) {
        if !read::manifest(view, repository, &member)?.is_some_and(|row| scans::is_own(&row)) {
            image.members.push(member);
        }
    }
    let (holds, pulled) = (image.holds, image.used.pulled_at_unix_ms);
    let stored_unix_ms = match manifest.is_replica && manifest.is_first_copy {
        true => 0,
        false => manifest.pushed_at_unix_ms,
    };
    // The deletion of an attachment may revoke it, and cannot wait.
    let is_attachment = !manifest.subject.is_empty()
        || matches!(reference, Reference::Tag(tag) if is_attachment_tag(tag.as_str()));
    let may_be_used = !is_attachment && Awaited::read(view, unix_ms())?.covers(repository);
    let state = State {
        // A cache knows only when it fetched a tag.
        push_time: tag
            .as_ref()
            .filter(|_| !manifest.is_cached)
            .and_then(retention::push_time),
        is_cached: manifest.is_cached,
        stores_push_time: true,
        pulled,
        pulled_until: match pulled {
            0 => 0,
            pulled => pulled.saturating_add(activity::resolution_ms(view)?),
        },
        is_replica: match &tag {
            Some(tag) => Some(tag.is_replica),
            None => Some(manifest.is_replica),
        },
        stored: Some(stored_unix_ms),
        is_needed: holds.by_tag || holds.by_index || holds.by_platform || holds.by_use,
        is_protected: holds.by_use || may_be_used,
        is_immutable: match reference {
            Reference::Tag(tag) => policy::is_immutable(view, repository, tag.as_str())?,
            Reference::Digest(_) => false,
        },
        damaged: damaged_blobs(view, repository, &image.members)?.len(),
        members: Algorithm::Sha256
            .digest(image.members.concat().as_bytes())
            .to_string(),
    };
    let mut head = Head::new(digest, &manifest.media_type, None);
    head.tag_time = tag.map(|tag| tag.updated_at_unix_ms);
    head.state = Some(Box::new(state));
    Ok(Some(head))
}

impl Registry {
    /// See [`retention::has_expired`].
    #[boxed]
    pub async fn has_expired(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
        push_time: Option<u64>,
    ) -> Result<bool, RegistryError> {
        let (name, tag, digest) = (repository.as_str(), tag.as_str(), digest.as_str());
        self.metadata
            .read(|view| retention::has_expired(view, name, tag, digest, push_time))
            .await
            .map_err(RegistryError::metadata)
    }

    /// Returns the present position, and what has changed since another.
    #[boxed]
    pub async fn changes(&self, since: &str) -> Result<Changes, RegistryError> {
        self.check_metadata().await?;
        let since = since.to_owned();
        let read =
            move |view: &dyn View| Ok((changes::position(view)?, changes::since(view, &since)?));
        let (position, names) = self.read_at_length(read).await?;
        self.metadata
            .confirm_registry()
            .await
            .map_err(RegistryError::metadata)?;
        Ok(Changes { position, names })
    }

    /// Returns the manifests that are absent, or have a blob that cannot be read.
    #[boxed]
    pub async fn incomplete(
        &self,
        repository: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Vec<Digest>, RegistryError> {
        self.check_metadata().await?;
        let (name, mut blobs) = (repository.as_str(), Vec::new());
        for digest in digests.iter().map(Digest::as_str) {
            blobs.push(self.read_local(|view| {
                let contents = view.row(&keys::contents(name, digest))?.unwrap_or_default();
                let row = read::manifest(view, name, digest)?;
                Ok(row.map(|it| {
                    if is_image(&it.media_type) {
                        contents.digests
                    } else {
                        Vec::new()
                    }
                }))
            })?);
        }
        let read = |blob: String| async move {
            match self.serves_blob(repository, &blob.parse()?).await {
                Err(RegistryError::Denied(_)) => Ok(Some(blob)),
                is_served => Ok::<_, RegistryError>((!is_served?).then_some(blob)),
            }
        };
        let distinct = BTreeSet::from_iter(blobs.iter().flatten().flatten().cloned());
        let reads = stream::iter(distinct)
            .map(read)
            .buffer_unordered(BLOBS_EXAMINED_AT_ONCE);
        let lost: Vec<_> = reads.try_collect().await?;
        let lost = BTreeSet::from_iter(lost.into_iter().flatten());
        let is_incomplete = |blobs: &Option<Vec<String>>| {
            blobs
                .as_ref()
                .is_none_or(|it| it.iter().any(|it| lost.contains(it)))
        };
        Ok(digests
            .iter()
            .zip(&blobs)
            .filter(|it| is_incomplete(it.1))
            .map(|it| it.0.clone())
            .collect())
    }

    /// Returns the tags and manifests that retention would remove now.
    #[boxed]
    pub async fn expiring(
        &self,
        repository: &RepositoryName,
    ) -> Result<BTreeSet<Reference>, RegistryError> {
        let cluster_ms = self.metadata.cluster_time().await;
        let now = retention::Now {
            cluster_ms: cluster_ms.map_err(RegistryError::metadata)?,
            unix_ms: unix_ms(),
        };
        let name = repository.to_string();
        let plan = self.read_at_length(move |view| {
            let mut document = policy::current(view)?.policy.unwrap_or_default();
            resources::policies(view, &name)?.add_to(&mut document);
            retention::plan(view, &document, &name, now)
        });
        let removals = plan.await?.into_iter().flat_map(|it| it.removals);
        let names = removals.map(|it| if it.tag.is_empty() { it.digest } else { it.tag });
        Ok(names.flat_map(|it| it.parse()).collect())
    }

    /// Returns the blobs that a push must upload. Like a `HEAD`, it renews the holds of the others.
    #[boxed]
    pub async fn missing_blobs(
        &self,
        repository: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Vec<Digest>, RegistryError> {
        let found = join_all(digests.iter().map(|it| self.stat_blob(repository, it))).await;
        let mut missing = Vec::new();
        for (digest, found) in digests.iter().zip(found) {
            match found {
                Err(RegistryError::NameUnknown(_) | RegistryError::BlobUnknown(_)) => {
                    missing.push(digest.clone());
                }
                found => drop(found?),
            }
        }
        Ok(missing)
    }

    /// Returns whether the first byte of a blob can be read. Unlike a `HEAD`, this reaches the store.
    #[boxed]
    pub async fn serves_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, RegistryError> {
        use RegistryError as E;
        match self.read_blob(repository, digest, 1).await {
            Err(E::BlobDamaged { .. } | E::BlobUnknown(_) | E::NameUnknown(_)) => Ok(false),
            read => read.map(|_| true),
        }
    }
}
