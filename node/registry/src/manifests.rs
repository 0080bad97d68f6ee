//! Operations on manifests and tags: pull, push and delete.

pub mod attachments;
pub mod completeness;
pub mod image_deletion;
pub mod omitted;
pub(crate) mod pulls;
mod signature_tags;

use bytes::Bytes;
use roadstead_base::conditions::review;
use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::View;
use roadstead_cluster::{CommandError, Seen, expect_outcome, read};
use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::platform::Names;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{Content, DeleteManifest, DeleteTag, PutManifest};
use roadstead_proto::rpc::state::Forwarded;
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::{Algorithm, Digest, Manifest, MediaType, Reference, RepositoryName, Tag};
use roadstead_remote::Document;
use roadstead_remote::sites::TagTimes;

use crate::{Policy, Push, Registry, found_or, outage};

/// A manifest as it was pushed.
#[derive(Debug, Clone)]
pub struct StoredManifest {
    /// The digest of the manifest.
    pub digest: String,
    /// The `Content-Type` that it was pushed with.
    pub media_type: String,
    /// The size of the body in bytes.
    pub size: u64,
    /// The body, or empty if it is larger than the caller's limit.
    pub body: Bytes,
    // When the manifest became unreferenced, if it is.
    unheld_since_ms: Option<u64>,
    // Cluster time at the read, if its barrier supplied it.
    read_at_ms: Option<u64>,
    /// Whether it was read from local state without quorum, in which case a tag may be stale.
    pub is_local: bool,
}

impl StoredManifest {
    pub fn parse(self) -> Result<Document, RegistryError> {
        let manifest = Manifest::parse(&self.body, self.media_type.parse().ok().as_ref())?;
        Ok(Document {
            digest: self.digest.parse()?,
            body: self.body,
            manifest: Box::new(manifest),
            omitted: Names::new(),
        })
    }
}

/// The result of a manifest push.
#[derive(Debug, Clone)]
pub struct Pushed {
    /// The digest of the manifest.
    pub digest: Digest,
    /// The digest of its subject, if it has one.
    pub subject: Option<Digest>,
}

/// The origin of a manifest that is being stored.
#[derive(Debug, Clone, Copy)]
pub enum Provenance {
    Client,
    /// The pull-through cache. The manifest's content is fetched later, and it may be evicted.
    Cache,
    /// Replication. The manifest does not replace a tag that was pushed later.
    Replica(TagTimes),
}

fn reference_unknown(reference: &Reference) -> RegistryError {
    RegistryError::ManifestUnknown(reference.to_string())
}

impl Registry {
    /// Returns a manifest by tag or digest (end-3). The body is included only if it has at most
    /// `body_max` bytes.
    #[boxed]
    pub async fn manifest(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
        body_max: u64,
    ) -> Result<StoredManifest, RegistryError> {
        let name = repository.as_str();
        let query = |view: &dyn View| {
            let found = match reference {
                Reference::Digest(digest) => {
                    let digest = digest.to_string();
                    let row = read::manifest(view, name, &digest)?;
                    row.map(|row| (digest, row.media_type, row.size, row.unheld_since_ms))
                }
                // A tagged manifest is always referenced.
                Reference::Tag(tag) => {
                    let row = read::tag(view, name, tag.as_str())?;
                    row.map(|row| (row.digest, row.media_type, row.size, None))
                }
            };
            let Some((digest, media_type, size, unheld_since_ms)) = found else {
                return Ok(None);
            };
            let body = if size <= body_max {
                read::manifest_body(view, name, &digest)?
            } else {
                Bytes::new()
            };
            Ok(Some(StoredManifest {
                digest,
                media_type,
                size,
                body,
                unheld_since_ms,
                read_at_ms: None,
                is_local: false,
            }))
        };
        // The content of a digest is immutable, but a tag can move.
        let is_settled =
            matches!(reference, Reference::Digest(_)) || self.policy.reads().are_stale_tags_served;
        let (seen, read_at_ms) = if is_settled {
            // `HEAD` may have to renew an unreferenced manifest, which requires a leader.
            let is_usable =
                |found: &StoredManifest| body_max > 0 || found.unheld_since_ms.is_none();
            self.read_usable(query, |found| found.as_ref().is_some_and(is_usable))
                .await?
        } else {
            let found = self.metadata.read(query).await;
            let found = found.map_err(RegistryError::metadata)?;
            let is_local = false;
            (Seen { found, is_local }, None)
        };
        let looked_up = match reference {
            Reference::Digest(digest) => digest.as_str(),
            Reference::Tag(tag) => tag.as_str(),
        };
        self.confirm_lookup(repository, looked_up, seen.found.is_some())
            .await?;
        let Seen { found, is_local } = found_or(seen, || reference_unknown(reference))?;
        Ok(StoredManifest {
            read_at_ms,
            is_local,
            ..found
        })
    }

    /// Returns a manifest without its body (end-3, `HEAD`). A client may rely on a successful
    /// `HEAD`, so this renews an unreferenced manifest that is older than the grace period.
    #[boxed]
    pub async fn stat_manifest(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
    ) -> Result<StoredManifest, RegistryError> {
        let found = self.manifest(repository, reference, 0).await?;
        if let (Some(since_ms), Reference::Digest(digest)) = (found.unheld_since_ms, reference) {
            if found.is_local {
                return Err(outage());
            }
            let (now_ms, grace_ms) = self.now_and_grace(found.read_at_ms).await?;
            let is_due = now_ms.saturating_sub(since_ms) >= grace_ms;
            if is_due && !self.renew_hold(repository, digest).await? {
                return Err(reference_unknown(reference));
            }
        }
        Ok(found)
    }

    /// Returns when a tag that was just read was pushed, or 0 if it no longer points to `digest`.
    pub fn tag_time(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        digest: &str,
    ) -> Result<u64, RegistryError> {
        let row = self
            .metadata
            .read_local(|view| read::tag(view, repository.as_str(), tag.as_str()));
        let row = row
            .map_err(RegistryError::metadata)?
            .filter(|row| row.digest == digest);
        Ok(row.map_or(0, |row| row.updated_at_unix_ms))
    }

    /// Refuses to move a tag that may have been immutable before a restore.
    async fn check_tags_movable(&self, put: &PutManifest) -> Result<(), RegistryError> {
        if !review::has_tags(&self.metadata, &put.repository)? {
            return Ok(());
        }
        for tag in put.tags.iter().filter(|tag| !is_attachment_tag(tag)) {
            let row = self
                .metadata
                .read(|view| read::tag(view, &put.repository, tag));
            let row = Box::pin(row).await.map_err(RegistryError::metadata)?;
            if row.is_some_and(|row| row.digest != put.digest) {
                return review::check_removal(&self.metadata, &put.repository, None);
            }
        }
        Ok(())
    }

    /// Deletes a tag, or a manifest with its tags (end-9).
    #[boxed]
    pub async fn delete_manifest(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
    ) -> Result<(), RegistryError> {
        self.policy.check_delete()?;
        self.delete_copy(repository, reference, Cause::Request, None)
            .await
    }

    /// Like [`Self::delete_manifest`], for the cache and for replication rules.
    /// `storage.delete.enabled` restricts only clients. Denies the deletion of an image in use.
    #[boxed]
    pub async fn delete_copy(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
        cause: Cause,
        forwarded: Option<Forwarded>,
    ) -> Result<(), RegistryError> {
        self.policy.check_write()?;
        if matches!(cause, Cause::Request | Cause::Replication) {
            let image = reference.to_string();
            review::check_removal(&self.metadata, repository.as_str(), Some(&image))?;
        }
        let cause = cause.into();
        let name = repository.to_string();
        let response = match reference {
            Reference::Tag(tag) => {
                let delete = DeleteTag {
                    repository: name,
                    tag: tag.to_string(),
                    cause,
                    forwarded,
                };
                self.repositories.delete_tag(repository, delete).await?
            }
            Reference::Digest(digest) => {
                let delete = DeleteManifest {
                    repository: name,
                    digest: digest.to_string(),
                    cause,
                    forwarded,
                };
                self.repositories
                    .delete_manifest(repository, delete)
                    .await?
            }
        };
        match expect_outcome(response) {
            Ok(()) => Ok(()),
            Err(error) => Err(match error.reason() {
                Some(Reason::TagUnknown) => RegistryError::TagUnknown(reference.to_string()),
                Some(Reason::ManifestUnknown) => reference_unknown(reference),
                _ => error.into(),
            }),
        }
    }
}

impl Push<'_> {
    /// Applies `policy.repository.classes` to a manifest, unless an operator configured the copy.
    pub fn check_class(
        &self,
        repository: &RepositoryName,
        declared: Option<&MediaType>,
        body: &[u8],
    ) -> Result<(), RegistryError> {
        let Some(client) = self.client else {
            return Ok(());
        };
        let is_granted = |class: &str| client.may_push_class(repository.as_str(), class);
        self.registry.policy.check_class(body, declared, is_granted)
    }

    /// Stores a manifest and sets `tags` (end-7). If `expected` is set, the body must have that
    /// digest.
    #[boxed]
    pub async fn put_manifest(
        &self,
        provenance: Provenance,
        repository: &RepositoryName,
        expected: Option<&Digest>,
        tags: &[Tag],
        declared: Option<&MediaType>,
        body: Bytes,
    ) -> Result<Pushed, RegistryError> {
        let registry = self.registry;
        let algorithm = expected.map_or(Algorithm::Sha256, Digest::algorithm);
        let digest = algorithm.digest(&body);
        if let Some(expected) = expected.filter(|expected| **expected != digest) {
            let (expected, actual) = (expected.clone(), digest);
            return Err(RegistryError::DigestMismatch { expected, actual });
        }
        let manifest = Manifest::parse_pushed(&body, declared)?;
        self.check_class(repository, declared, &body)?;
        registry.policy.check_urls(&manifest)?;
        let subject = manifest
            .subject
            .as_ref()
            .map(|subject| subject.digest.clone());
        let mut put = PutManifest {
            tags: tags.iter().map(Tag::to_string).collect(),
            ..manifest_command(
                &registry.policy,
                repository.as_str(),
                &digest,
                &manifest,
                body,
            )
        };
        match provenance {
            Provenance::Client => {}
            Provenance::Cache => {
                put.is_cached = true;
                for content in &mut put.contents {
                    content.is_required = false;
                }
            }
            Provenance::Replica(times) => {
                put.replica_unix_ms = Some(times.tag);
                put.origin_unix_ms = times.push.unwrap_or(0);
            }
        }
        if let Some(platforms) = self.omitted.filter(|it| !it.is_empty()) {
            Registry::allow_omission(&mut put, platforms)?;
        }
        if !put.is_cached {
            registry.check_signatures_kept(&put).await?;
            registry.check_tags_movable(&put).await?;
        }
        let response = registry.repositories.put_manifest(repository, put).await?;
        match expect_outcome(response) {
            Ok(()) => Ok(Pushed { digest, subject }),
            Err(CommandError::Refused(refusal)) if refusal.reason() == Reason::BlobUnknown => {
                Err(RegistryError::ManifestBlobsUnknown(refusal.digests))
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Builds the command that stores a manifest without tags.
pub fn manifest_command(
    policy: &Policy,
    repository: &str,
    digest: &Digest,
    manifest: &Manifest,
    body: Bytes,
) -> PutManifest {
    PutManifest {
        repository: repository.to_string(),
        digest: digest.to_string(),
        media_type: manifest.media_type.to_string(),
        body,
        subject: manifest
            .subject
            .as_ref()
            .map(|subject| subject.digest.to_string())
            .unwrap_or_default(),
        artifact_type: manifest.artifact_type.clone().unwrap_or_default(),
        annotations: manifest.annotations.clone(),
        contents: contents(policy, manifest),
        tags: Vec::new(),
        is_cached: false,
        replica_unix_ms: None,
        origin_unix_ms: 0,
        omitted: [].into(),
    }
}

/// Returns the distinct content that the manifest references, and whether each item must exist.
fn contents(policy: &Policy, manifest: &Manifest) -> Vec<Content> {
    let mut contents: Vec<Content> = Vec::new();
    let mut known = std::collections::HashMap::new();
    for requirement in manifest.requirements() {
        let is_required = policy.demands(&requirement);
        let digest = requirement.digest.to_string();
        if let Some(index) = known.get(&digest) {
            let content: &mut Content = &mut contents[*index];
            content.is_required |= is_required;
        } else {
            known.insert(digest.clone(), contents.len());
            contents.push(Content {
                digest,
                is_manifest: requirement.is_manifest,
                is_required,
            });
        }
    }
    contents
}
