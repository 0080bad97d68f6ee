//! Writes an image as a client that pushes it, after checking that the target will accept all of it.
//!
//! The checks only avoid leftovers. `apply` decides each write again.

use std::collections::BTreeMap;
use std::slice;

use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use roadstead_base::error::policy::{immutable, quota_exceeded};
use roadstead_base::error::{OperationError, RegistryError};
use roadstead_cluster::metadata::events::notices;
use roadstead_cluster::{policy, read, usage};
use roadstead_proto::digest_tag::lists_signatures;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use roadstead_registry::{Provenance, Push, Registry, Transfers};
use roadstead_remote::Document;
use roadstead_remote::image::{Signatures, Update};
use roadstead_remote::sites::TagTimes;

use super::limits::BLOBS_IN_FLIGHT_MAX;
use super::source::{Image, Part};

/// What a copy changed.
pub(super) struct Written {
    pub(super) is_changed: bool,
    pub(super) manifests: usize,
    pub(super) previous_digest: Option<String>,
}

pub(super) struct Writer<'a> {
    pub(super) transfers: &'a Transfers,
    pub(super) push: Push<'a>,
    pub(super) from: &'a RepositoryName,
    pub(super) name: &'a RepositoryName,
    /// The times that the tag keeps. Without them, it is a new push.
    pub(super) times: Option<TagTimes>,
    pub(super) left_out: &'a Signatures,
    pub(super) is_dry_run: bool,
}

impl Writer<'_> {
    fn registry(&self) -> &Registry {
        &self.transfers.registry
    }

    /// Writes the blobs, the manifests, cosign's tags and then `tag`. Skips what the target has.
    pub(super) async fn write(
        &self,
        image: &Image,
        tag: Option<&Tag>,
    ) -> Result<Written, OperationError> {
        let root = image.root();
        let current = match tag {
            Some(tag) => self.tagged(tag).await?,
            None => None,
        };
        let is_tagged = tag.is_none() || current.as_deref() == Some(root.digest.as_str());
        if let Some(tag) = tag.filter(|_| !is_tagged) {
            self.check_movable(tag).await?;
        }
        let (mut absent, mut blobs) = (Vec::new(), BTreeMap::new());
        for part in &image.parts {
            let is_absent = self.check(part).await?;
            if is_absent {
                absent.push(part);
            }
            // Where validation is relaxed, a manifest can be present without its blobs.
            if is_absent || part.tag.is_none() {
                for content in part.document.manifest.requirements() {
                    blobs.extend(image.blobs.get_key_value(content.digest));
                }
            }
        }
        self.check_quota(&root.digest, &blobs).await?;

        let mut written = Written {
            is_changed: !is_tagged || !absent.is_empty(),
            manifests: absent.len(),
            previous_digest: current.filter(|_| !is_tagged),
        };
        if self.is_dry_run {
            return Ok(written);
        }
        for batch in Vec::from_iter(blobs.into_keys()).chunks(BLOBS_IN_FLIGHT_MAX) {
            let mut mounts = Vec::new();
            for digest in batch {
                mounts.push(Box::pin(self.mount(digest)));
            }
            written.is_changed |= try_join_all(mounts).await?.contains(&true);
        }
        // An image without attachments arrives with its tag, in one event.
        let arrives_with_tag =
            !is_tagged && self.times.is_none() && image.root + 1 == image.parts.len();
        for Part { document, tag } in &absent {
            if tag.is_none() && !(arrives_with_tag && document.digest == root.digest) {
                self.put(document, &[]).await?;
            }
        }
        for Part { document, tag } in &absent {
            if let Some(tag) = tag {
                self.attach(tag, document).await?;
            }
        }
        // The source may have a later push of the same image.
        if let Some(tag) = tag.filter(|_| !is_tagged || self.times.is_some()) {
            let provenance = self.times.map_or(Provenance::Client, Provenance::Replica);
            self.put_as(provenance, root, slice::from_ref(tag)).await?;
        }
        Ok(written)
    }

    /// Returns the digest that a tag of the target points to.
    async fn tagged(&self, tag: &Tag) -> Result<Option<String>, OperationError> {
        let metadata = self.registry().metadata();
        let row = metadata.read(|view| read::tag(view, self.name.as_str(), tag.as_str()));
        Ok(row.await?.map(|row| row.digest))
    }

    async fn check_movable(&self, tag: &Tag) -> Result<(), OperationError> {
        let (metadata, name) = (self.registry().metadata(), self.name.as_str());
        let is_fixed = metadata.read(|view| {
            Ok(read::tag(view, name, tag.as_str())?.is_some()
                && policy::is_immutable(view, name, tag.as_str())?)
        });
        if is_fixed.await? {
            return Err(immutable(&[tag.to_string()]).into());
        }
        Ok(())
    }

    /// Fails if the target refuses a manifest. Returns whether it must be written.
    async fn check(&self, Part { document, tag }: &Part) -> Result<bool, OperationError> {
        let (registry, name) = (self.registry(), self.name);
        let rules = registry.pull_rules();
        rules.check_digest(name, &document.digest)?;
        for content in document.manifest.requirements() {
            rules.check_digest(name, content.digest)?;
        }
        let media_type = Some(&document.manifest.media_type);
        self.push.check_class(name, media_type, &document.body)?;
        registry.policy().check_urls(&document.manifest)?;
        if let Some(tag) = tag {
            if let Update::Either | Update::Keep = self.update(tag, document).await? {
                return Ok(false);
            }
            self.check_movable(tag).await?;
            return Ok(true);
        }
        // Like a client's `HEAD`, this keeps an untagged manifest from being collected.
        let reference = Reference::Digest(document.digest.clone());
        match registry.stat_manifest(name, &reference).await {
            Ok(found) => Ok(registry.may_lack_blobs(name.as_str(), &found.digest)?),
            Err(RegistryError::ManifestUnknown(_)) => Ok(true),
            Err(error) => Err(error.into()),
        }
    }

    async fn check_quota(
        &self,
        image: &Digest,
        blobs: &BTreeMap<&Digest, &u64>,
    ) -> Result<(), OperationError> {
        let (metadata, name) = (self.registry().metadata(), self.name.as_str());
        let blobs = Vec::from_iter(blobs.iter().map(|(digest, size)| (digest.as_str(), **size)));
        let excess = metadata.read(|view| usage::image_excess(view, name, &blobs));
        let Some(excess) = excess.await? else {
            return Ok(());
        };
        if !self.is_dry_run {
            // The refusal stands even if no notice can be recorded.
            let notice = notices::quota_exceeded(name, image.as_str(), &excess);
            let _ = Box::pin(metadata.propose(Action::RecordNotice(notice))).await;
        }
        Err(quota_exceeded(&excess).into())
    }

    /// Returns `false` if the target already has the blob.
    async fn mount(&self, digest: &Digest) -> Result<bool, OperationError> {
        match self.registry().stat_blob(self.name, digest).await {
            Ok(_) => return Ok(false),
            Err(RegistryError::BlobUnknown(_)) => {}
            Err(error) => return Err(error.into()),
        }
        if !self
            .push
            .mount_blob(self.name, digest, Some(self.from))
            .await?
        {
            return Err(OperationError::Conflict(format!(
                "{digest} was deleted, blocked or found damaged in {} during the copy",
                self.from
            )));
        }
        Ok(true)
    }

    async fn put(&self, document: &Document, tags: &[Tag]) -> Result<(), RegistryError> {
        self.put_as(Provenance::Client, document, tags).await
    }

    async fn put_as(
        &self,
        provenance: Provenance,
        document: &Document,
        tags: &[Tag],
    ) -> Result<(), RegistryError> {
        let push = self.push.omitting(&document.omitted);
        let pushed = push.put_manifest(
            provenance,
            self.name,
            Some(&document.digest),
            tags,
            Some(&document.manifest.media_type),
            document.body.clone(),
        );
        Box::pin(pushed).await.map(drop)
    }

    async fn update(&self, tag: &Tag, incoming: &Document) -> Result<Update, RegistryError> {
        let reference = Reference::Tag(tag.clone());
        let existing = self.registry().manifest(self.name, &reference, u64::MAX);
        let existing = match existing.await {
            Ok(existing) if existing.body == incoming.body => return Ok(Update::Keep),
            Ok(existing) if lists_signatures(tag.as_str()) => Some(existing.parse()?),
            Ok(_) | Err(RegistryError::ManifestUnknown(_) | RegistryError::NameUnknown(_)) => None,
            Err(error) => return Err(error),
        };
        let update = Update::of(existing.as_ref(), incoming, self.left_out);
        update.map_err(|error| RegistryError::Internal(error.into()))
    }

    /// Writes one of cosign's tags. It is read again, in case someone has signed since the check.
    async fn attach(&self, tag: &Tag, document: &Document) -> Result<(), OperationError> {
        let tags = slice::from_ref(tag);
        match self.update(tag, document).await? {
            Update::Either | Update::Keep => {}
            Update::Replace => self.put(document, tags).await?,
            Update::Merge(merged) => {
                let size = merged.config.len() as u64;
                let chunks = stream::iter([Ok::<Bytes, RegistryError>(merged.config)]).boxed();
                let digest = &merged.config_digest;
                Box::pin(self.transfers.write(self.name, digest, size, chunks)).await?;
                self.put(&merged.document, tags).await?;
            }
        }
        Ok(())
    }
}
