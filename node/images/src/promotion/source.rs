//! Reads an image with its platforms and attachments, as a client that pulls each of them.

use std::collections::{BTreeMap, HashSet};

use futures::future::try_join_all;
use roadstead_auth::Principal;
use roadstead_base::error::{OperationError, RegistryError};
use roadstead_base::net::agent::{Agent, COPY_AGENT};
use roadstead_cache::CachedRepository;
use roadstead_cluster::{read, scans};
use roadstead_gate::PullError;
use roadstead_gate::manifest_pull::PullRequest;
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use roadstead_registry::policy::gate_rules::describe_attachment;
use roadstead_remote::Document;
use roadstead_remote::image::{Role, Signatures, Step, Walk};

use super::Promoter;
use super::limits::{
    BLOB_CHECK_TIMEOUT, BLOBS_IN_FLIGHT_MAX, BLOBS_MAX, MANIFEST_BYTES_MAX, MANIFESTS_MAX,
};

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
    /// Whether a dry run has left out children that a cache has yet to fetch.
    pub(super) is_partial: bool,
    /// The signatures that the target has deleted, in the lists that are still copied.
    pub(super) left_out: Signatures,
    /// Whether a signature of the image itself is left out.
    pub(super) omits_signature: bool,
}

impl Image {
    pub(super) fn root(&self) -> &Document {
        &self.parts[self.root].document
    }
}

/// Returns `None` if the repository lacks the reference.
pub(super) async fn read(
    promoter: &Promoter,
    principal: &Principal,
    name: &RepositoryName,
    reference: &Reference,
    is_dry_run: bool,
) -> Result<Option<Image>, OperationError> {
    let mut reader = Reader {
        promoter,
        principal,
        name,
        cached: promoter.cached(name).await?,
        is_dry_run,
        image: Image::default(),
        required: HashSet::new(),
        blobs: BTreeMap::new(),
        manifest_bytes: 0,
        attachment: None,
    };
    let mut walk = Walk::new(reference.clone(), 0);
    reader.follow(&mut walk, &BTreeMap::new()).await?;
    let Some(root) = reader.image.parts.len().checked_sub(1) else {
        return Ok(None);
    };
    reader.image.root = root;
    let mut next = 0;
    while let Some(part) = reader.image.parts.get(next) {
        let subject = part.document.digest.clone();
        let types = reader.referrers(&subject).await?;
        let referrers = types.keys().flat_map(|digest| digest.parse()).collect();
        walk.attach(&subject, 0, referrers, |_| true);
        reader.follow(&mut walk, &types).await?;
        next += 1;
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
    is_dry_run: bool,
    image: Image,
    /// The children that the target would not accept an index without.
    required: HashSet<Digest>,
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
            agent: Agent::parse(COPY_AGENT),
            engine: None,
            accepts_one: false,
            body_max: Some(u64::MAX),
            is_recorded: false,
        };
        match Box::pin(self.promoter.puller.pull(&request)).await {
            Ok(pulled) => {
                let registry = self.promoter.registry();
                Ok(Some(registry.document(self.name, pulled.manifest)?))
            }
            Err(PullError::Registry(RegistryError::ManifestUnknown(_))) => Ok(None),
            // A denial may be wrong if the upstream's signatures could not be fetched.
            Err(PullError::Registry(error)) => match prefetched.err().unwrap_or(error) {
                RegistryError::Denied(denial) => {
                    let denial = denial.reworded(|message| self.explain(message));
                    Err(RegistryError::Denied(denial).into())
                }
                error => Err(error.into()),
            },
            Err(PullError::Waiting(message)) => {
                Err(OperationError::Conflict(self.explain(message)))
            }
        }
    }

    /// Returns whether a dry run must leave a child to the real copy. The gate judges an index by its
    /// stored platforms, so fetching another one could deny the source to every client.
    fn skips(&self, child: &Reference) -> Result<bool, RegistryError> {
        let gate = &self.promoter.gate;
        match child {
            Reference::Digest(digest) if self.is_dry_run && self.cached.is_some() => {
                Ok(gate.has_enforced_rule(self.name)? && !gate.is_stored(self.name, digest)?)
            }
            _ => Ok(false),
        }
    }

    fn explain(&self, refusal: String) -> String {
        match &self.attachment {
            Some(label) => describe_attachment(label, &refusal),
            None => refusal,
        }
    }

    /// Adds what the walk reaches. Its attachments are left to the caller.
    async fn follow(
        &mut self,
        walk: &mut Walk,
        types: &BTreeMap<String, String>,
    ) -> Result<(), OperationError> {
        while let Some(step) = walk.next_step() {
            match step {
                Step::Read(link) if link.role == Role::Child && self.skips(&link.reference)? => {
                    self.image.is_partial = true;
                }
                Step::Read(link) => {
                    if matches!(link.role, Role::AttachedTo(_)) {
                        let name = link.reference.to_string();
                        self.attachment = Some(types.get(&name).cloned().unwrap_or(name));
                    }
                    match (self.pull(&link.reference).await?, &link.reference) {
                        (Some(document), _) => {
                            self.count(&document)?;
                            let entered = walk.enter(link, document);
                            entered.map_err(|error| OperationError::Conflict(error.to_string()))?;
                        }
                        (None, Reference::Digest(digest)) if link.role == Role::Child => {
                            if self.required.contains(digest) {
                                return Err(self.incomplete(digest, "is missing"));
                            }
                            self.image.missing.push(digest.to_string());
                        }
                        (None, _) => {}
                    }
                }
                Step::Store(link, document) => {
                    let tag = link.tag().filter(|_| link.role != Role::Root).cloned();
                    self.image.parts.push(Part { document, tag });
                }
                Step::Finish(_) => {}
            }
            let manifests = self.image.parts.len() + self.image.missing.len();
            check_limit(manifests, MANIFESTS_MAX, "manifests")?;
        }
        Ok(())
    }

    /// Records what a manifest references, within the limits.
    fn count(&mut self, document: &Document) -> Result<(), OperationError> {
        let omitted = document.omitted_children();
        for content in document.manifest.requirements() {
            let digest = content.digest.clone();
            if !content.is_manifest {
                *self.blobs.entry(digest).or_default() |= !content.is_optional;
            } else if self.promoter.registry().policy().demands(&content)
                && !omitted.contains(&digest)
            {
                self.required.insert(digest);
            }
        }
        self.manifest_bytes += document.body.len();
        check_limit(
            self.manifest_bytes,
            MANIFEST_BYTES_MAX,
            "bytes of manifests",
        )?;
        check_limit(self.blobs.len(), BLOBS_MAX, "blobs")
    }

    /// Returns the artifact type of each referrer to copy.
    async fn referrers(
        &self,
        subject: &Digest,
    ) -> Result<BTreeMap<String, String>, OperationError> {
        if let Some(cached) = &self.cached {
            match Box::pin(cached.refresh_referrers(subject)).await {
                // The upstream has withdrawn the repository, so the cache has all that is left of it.
                Ok(_) | Err(RegistryError::NameUnknown(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let registry = self.promoter.registry();
        let referrers = registry.referrers(self.name, subject, None, MANIFESTS_MAX);
        let referrers = referrers.await?;
        let count = referrers.items.len() + usize::from(referrers.has_more);
        check_limit(count, MANIFESTS_MAX, "manifests")?;
        let mut types = BTreeMap::new();
        for referrer in referrers.items {
            // The target gets the scanner's verdict at once, and its reports from a scan of its own.
            if !scans::is_own(&referrer.manifest) {
                types.insert(referrer.digest, referrer.manifest.artifact_type);
            }
        }
        Ok(types)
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
