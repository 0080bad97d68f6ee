//! Reads an image with its platforms and attachments, as a client that pulls each of them.

use std::collections::{BTreeMap, HashSet};

use futures::future::{BoxFuture, try_join_all};
use roadstead_cluster::{read, scans};
use roadstead_proto::{Digest, Manifest, Reference, RepositoryName, Tag};

use super::Promoter;
use super::limits::{
    BLOB_CHECK_TIMEOUT, BLOBS_IN_FLIGHT_MAX, BLOBS_MAX, DEPTH_MAX, MANIFEST_BYTES_MAX,
    MANIFESTS_MAX,
};
use crate::auth::Principal;
use crate::base::error::{OperationError, RegistryError};
use crate::base::remote_registry::sites::COPY_AGENT;
use crate::base::remote_registry::{Document, cosign_tags};
use crate::content::gate_rules::describe_attachment;
use crate::content::registry::StoredManifest;
use crate::exchange::pull_through::CachedRepository;
use crate::supply_chain::gate::PullError;
use crate::supply_chain::manifest_pull::PullRequest;

/// One manifest of an image.
pub(super) struct Part {
    pub(super) document: Document,
    /// The tag under which cosign attached it.
    pub(super) tag: Option<Tag>,
}

#[derive(Default)]
pub(super) struct Image {
    /// The platforms, the image itself, and then the attachments. An index follows its children.
    pub(super) parts: Vec<Part>,
    /// The position of the image itself.
    pub(super) root: usize,
    /// The size of each blob, except foreign layers that the source does not store.
    pub(super) blobs: BTreeMap<Digest, u64>,
    /// The children that the source lacks, and that a push need not bring.
    pub(super) missing: Vec<String>,
}

impl Image {
    pub(super) fn root(&self) -> &Document {
        &self.parts[self.root].document
    }

    pub(super) fn platforms(&self) -> &[Part] {
        &self.parts[..self.root]
    }
}

fn parse(stored: StoredManifest) -> Result<Document, RegistryError> {
    let manifest = Manifest::parse(&stored.body, stored.media_type.parse().ok().as_ref())?;
    Ok(Document {
        digest: stored.digest.parse()?,
        body: stored.body,
        manifest: Box::new(manifest),
    })
}

/// Returns `None` if the repository lacks the reference.
pub(super) async fn read(
    promoter: &Promoter,
    principal: &Principal,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<Option<Image>, OperationError> {
    let mut reader = Reader {
        promoter,
        principal,
        name,
        cached: promoter.cached(name).await?,
        image: Image::default(),
        seen: HashSet::new(),
        blobs: BTreeMap::new(),
        manifest_bytes: 0,
        attachment: None,
    };
    let Some(root) = reader.pull(reference).await? else {
        return Ok(None);
    };
    reader.seen.insert(root.digest.clone());
    reader.add(root, None, 0).await?;
    reader.image.root = reader.image.parts.len() - 1;
    let (mut next, mut searched) = (0, HashSet::new());
    while let Some(part) = reader.image.parts.get(next) {
        let subject = part.document.digest.clone();
        next += 1;
        if searched.insert(subject.clone()) {
            reader.add_attachments(&subject).await?;
        }
    }
    reader.image.blobs = reader.check_blobs().await?;
    Ok(Some(reader.image))
}

fn check_limit(count: usize, limit: usize, what: &str) -> Result<(), OperationError> {
    if count > limit {
        return Err(OperationError::Conflict(format!(
            "the image and its attachments have more than {limit} {what}; delete some attachments, \
             or copy it with a registry client"
        )));
    }
    Ok(())
}

struct Reader<'a> {
    promoter: &'a Promoter,
    principal: &'a Principal,
    name: &'a RepositoryName,
    cached: Option<CachedRepository>,
    image: Image,
    /// The manifests that were requested by digest.
    seen: HashSet<Digest>,
    /// Whether each blob is required.
    blobs: BTreeMap<Digest, bool>,
    manifest_bytes: usize,
    /// The type or tag of the attachment that is being read.
    attachment: Option<String>,
}

impl Reader<'_> {
    /// Pulls a manifest through the cache and the gate. No exemption for a client's tool applies.
    async fn pull(&self, reference: &Reference) -> Result<Option<Document>, OperationError> {
        let (mut reference, mut prefetched) = (reference.clone(), Ok(()));
        if let Some(cached) = &self.cached {
            let resolution = match Box::pin(cached.refresh_manifest(&reference)).await {
                Err(RegistryError::ManifestUnknown(_)) => return Ok(None),
                resolution => resolution?,
            };
            reference = resolution.newer.map_or(reference, Reference::Digest);
            prefetched = Box::pin(self.promoter.gate.prefetch(cached, &reference)).await;
        }
        let request = PullRequest {
            repository: self.name,
            reference: &reference,
            principal: self.principal,
            user_agent: COPY_AGENT,
            accepts_several: true,
            body_max: Some(u64::MAX),
            is_recorded: false,
        };
        match Box::pin(self.promoter.puller.pull(&request)).await {
            Ok(pulled) => Ok(Some(parse(pulled.manifest)?)),
            Err(PullError::Registry(RegistryError::ManifestUnknown(_))) => Ok(None),
            // A denial may be wrong if the upstream's signatures could not be fetched.
            Err(PullError::Registry(error)) => match prefetched.err().unwrap_or(error) {
                RegistryError::Denied(message) => {
                    Err(RegistryError::Denied(self.explain(message)).into())
                }
                error => Err(error.into()),
            },
            Err(PullError::Waiting(message)) => {
                Err(OperationError::Conflict(self.explain(message)))
            }
        }
    }

    fn explain(&self, refusal: String) -> String {
        match &self.attachment {
            Some(label) => describe_attachment(label, &refusal),
            None => refusal,
        }
    }

    /// Adds a manifest after its children.
    fn add(
        &mut self,
        document: Document,
        tag: Option<Tag>,
        depth: usize,
    ) -> BoxFuture<'_, Result<(), OperationError>> {
        Box::pin(async move {
            self.manifest_bytes += document.body.len();
            check_limit(
                self.manifest_bytes,
                MANIFEST_BYTES_MAX,
                "bytes of manifests",
            )?;
            check_limit(depth, DEPTH_MAX, "levels of indexes")?;
            let mut children = Vec::new();
            for content in document.manifest.requirements() {
                let digest = content.digest.clone();
                if content.is_manifest {
                    children.push((digest, self.promoter.registry().policy().demands(&content)));
                } else {
                    *self.blobs.entry(digest).or_default() |= !content.is_optional;
                }
            }
            check_limit(self.blobs.len(), BLOBS_MAX, "blobs")?;
            for (digest, is_required) in children {
                if self.add_by_digest(&digest, depth + 1).await? {
                    continue;
                } else if is_required {
                    return Err(self.incomplete(&digest, "is missing"));
                }
                self.image.missing.push(digest.to_string());
            }
            self.image.parts.push(Part { document, tag });
            check_limit(self.image.parts.len(), MANIFESTS_MAX, "manifests")
        })
    }

    /// Returns `false` the first time that the source lacks the manifest.
    async fn add_by_digest(
        &mut self,
        digest: &Digest,
        depth: usize,
    ) -> Result<bool, OperationError> {
        if !self.seen.insert(digest.clone()) {
            return Ok(true);
        }
        check_limit(self.seen.len(), MANIFESTS_MAX, "manifests")?;
        match self.pull(&Reference::Digest(digest.clone())).await? {
            Some(document) => self.add(document, None, depth).await.map(|()| true),
            None => Ok(false),
        }
    }

    async fn add_attachments(&mut self, subject: &Digest) -> Result<(), OperationError> {
        if let Some(cached) = &self.cached {
            Box::pin(cached.refresh_referrers(subject)).await?;
        }
        let registry = self.promoter.registry();
        let referrers = registry.referrers(self.name, subject, None, MANIFESTS_MAX);
        let referrers = referrers.await?;
        let count = referrers.items.len() + usize::from(referrers.has_more);
        check_limit(count, MANIFESTS_MAX, "manifests")?;
        for referrer in referrers.items {
            // The target gets the scanner's verdict at once, and its reports from a scan of its own.
            if !scans::is_own(&referrer.manifest) {
                let digest = referrer.digest.parse().map_err(RegistryError::from)?;
                self.attachment = Some(match referrer.manifest.artifact_type.as_str() {
                    "" => "without a type".to_owned(),
                    kind => kind.to_owned(),
                });
                self.add_by_digest(&digest, 0).await?;
            }
        }
        for tag in cosign_tags(subject) {
            self.attachment = Some(tag.to_string());
            if let Some(document) = self.pull(&Reference::Tag(tag.clone())).await? {
                self.add(document, Some(tag), 0).await?;
            }
        }
        Ok(())
    }

    async fn check_blobs(&self) -> Result<BTreeMap<Digest, u64>, OperationError> {
        let mut sizes = BTreeMap::new();
        for batch in Vec::from_iter(&self.blobs).chunks(BLOBS_IN_FLIGHT_MAX) {
            let mut checks = Vec::new();
            for (digest, is_required) in batch {
                checks.push(Box::pin(self.check_blob(digest, **is_required)));
            }
            sizes.extend(try_join_all(checks).await?.into_iter().flatten());
        }
        Ok(sizes)
    }

    /// Returns the size of a blob that the source has intact. A cache fetches it if necessary.
    async fn check_blob(
        &self,
        digest: &Digest,
        is_required: bool,
    ) -> Result<Option<(Digest, u64)>, OperationError> {
        let mut found = self.linked(digest).await?;
        if found.is_some() {
            // No byte passes through a copy, so nothing else would notice a lost object.
            let registry = self.promoter.registry();
            registry.check_stored(digest, BLOB_CHECK_TIMEOUT).await?;
            found = self.linked(digest).await?;
        }
        if let Some(cached) = &self.cached
            && found.as_ref().map_or(is_required, |it| it.blob.damaged)
        {
            cached.store_blob(digest).await?;
            found = self.linked(digest).await?;
        }
        match found {
            Some(it) if it.blob.damaged => Err(self.incomplete(digest, "is damaged")),
            Some(it) => Ok(Some((digest.clone(), it.blob.size))),
            None if is_required => Err(self.incomplete(digest, "is missing")),
            None => Ok(None),
        }
    }

    async fn linked(&self, digest: &Digest) -> Result<Option<read::LinkedBlob>, OperationError> {
        let metadata = self.promoter.registry().metadata();
        let found = metadata.read(|view| read::blob(view, self.name.as_str(), digest.as_str()));
        Ok(found.await?)
    }

    fn incomplete(&self, digest: &Digest, problem: &str) -> OperationError {
        OperationError::Conflict(format!(
            "the image is incomplete: {digest} {problem} in {}; push it there again",
            self.name
        ))
    }
}
