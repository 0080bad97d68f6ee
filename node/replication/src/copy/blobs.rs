//! Copies the blobs of a manifest. One that several images share is sent once.

use std::collections::BTreeMap;

use futures::FutureExt;
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::mutex::lock;
use roadstead_config::Direction;
use roadstead_proto::Digest;
use roadstead_registry::blobs::damage::damaged_blobs;
use roadstead_remote::sites::sync::SMALL_BLOB_BYTES;
use roadstead_remote::{Blob, Document};

use super::ImageCopy;
use super::content::all;
use crate::Error;
use crate::copy::copier::Pair;
use crate::limits::UPLOAD_ATTEMPTS_MAX;
use crate::site::absent_if_denied;

impl ImageCopy<'_> {
    /// Returns the bytes that it has transferred.
    pub(super) async fn blobs(&self, document: &Document) -> Result<u64, Error> {
        let mut blobs = BTreeMap::from_iter(document.blobs());
        blobs.retain(|digest, _| !lock(&self.arrived.blobs).contains(digest));
        let digests = Vec::from_iter(blobs.keys().copied().cloned());
        let missing = match self.listed.map(|it| &it.target) {
            Some(listing) if listing.is_complete() && !listing.exists => Some(digests),
            _ => {
                self.copier
                    .target
                    .missing_blobs(&self.pair.target, &digests)
                    .await?
            }
        };
        if let Some(missing) = &missing {
            let present = blobs.extract_if(.., |digest, _| !missing.contains(digest));
            present.for_each(|(digest, _)| self.note_blob(digest));
        }
        let steps = blobs
            .into_iter()
            .map(|(digest, blob)| self.blob(digest, blob, missing.is_some()).boxed());
        let bytes = all(steps.collect())
            .await?
            .into_iter()
            .fold(0, u64::saturating_add);
        let mut findings = lock(&self.findings);
        findings.bytes = findings.bytes.saturating_add(bytes);
        Ok(bytes)
    }

    /// Remembers where the blobs of a stored manifest can be mounted from.
    pub(super) fn note_blobs(&self, document: &Document) {
        for (digest, _) in document.blobs().filter(|_| !self.copier.is_dry_run) {
            lock(&self.copier.memory.locations).put(digest.clone(), self.pair.target.clone());
        }
    }

    fn note_blob(&self, digest: &Digest) {
        lock(&self.arrived.blobs).insert(digest.clone());
        if !self.copier.is_dry_run {
            lock(&self.copier.memory.locations).put(digest.clone(), self.pair.target.clone());
        }
    }

    async fn blob(&self, digest: &Digest, declared: Blob, is_missing: bool) -> Result<u64, Error> {
        let Blob { size, is_optional } = declared;
        let (copier, Pair { source, target, .. }) = (self.copier, self.pair);
        let _turn = copier
            .traffic
            .turns
            .take(format!("{digest} in {target}"))
            .await;
        if lock(&self.arrived.blobs).contains(digest)
            || !is_missing && absent_if_denied(copier.target.has_intact_blob(target, digest).await)?
        {
            self.note_blob(digest);
            return Ok(0);
        }
        // The other repositories wait for the first upload, and then mount it.
        let first = copier.traffic.turns.take(digest.to_string()).await;
        let from = lock(&copier.memory.locations)
            .get(digest)
            .filter(|from| *from != target)
            .cloned();
        let _first = from.is_none().then_some(first);
        // Checked before a mount, so that a digest gives no access to another repository.
        if from.is_some() || is_optional || copier.is_dry_run {
            match copier.source.has_blob(source, digest).await? {
                false if is_optional => return Ok(0),
                false => return Err(RegistryError::BlobUnknown(digest.clone()).into()),
                true if copier.is_dry_run => {
                    self.note_blob(digest);
                    return Ok(size);
                }
                true => {}
            }
        }
        let _lane = match size {
            1..=SMALL_BLOB_BYTES => copier.traffic.small_blobs.acquire().await,
            _ => copier.traffic.large_blobs.acquire().await,
        };
        let mut attempts = 1;
        let bytes = loop {
            let content = async move {
                let (size, chunks) = copier.source.read_blob(source, digest, size).await?;
                Ok::<_, Error>(match copier.rule.and_then(|it| it.bandwidth.clone()) {
                    Some(bandwidth) => (size, bandwidth.limit(chunks)),
                    None => (size, chunks),
                })
            };
            match copier
                .target
                .put_blob(target, digest, from.as_ref(), content.boxed())
                .await
            {
                // The client sends the next attempt in smaller, resumable chunks.
                Err(Error::Remote(error))
                    if error.is_interruption()
                        && self.puller().is_none()
                        && attempts < UPLOAD_ATTEMPTS_MAX =>
                {
                    attempts += 1;
                }
                result => break result?,
            }
        };
        self.note_blob(digest);
        if let Some(rule) = copier.rule {
            rule.counters.bytes.inc_by(bytes);
        }
        Ok(bytes)
    }

    /// Downloads the blobs that the source of a push rule has lost, given that the target has the
    /// manifest. A pull rule cannot write to its source.
    pub(super) async fn repair_source(&self, document: &Document) -> Result<(), Error> {
        let (Some(rule), pair) = (self.copier.rule_that(Direction::Push), self.pair) else {
            return Ok(());
        };
        let members = [document.digest.to_string()];
        for digest in rule
            .local
            .read(|view| damaged_blobs(view, pair.source.as_str(), &members))?
        {
            let digest: Digest = digest.parse().map_err(RegistryError::from)?;
            let Some(context) = rule.local.repair_context() else {
                break;
            };
            if !rule.target().has_intact_blob(&pair.target, &digest).await? {
                let source = "the rule's target has no intact copy either".into();
                return Err(RegistryError::BlobDamaged { digest, source }.into());
            }
            let size = rule.recorded_size(&digest)?;
            if !self.copier.is_dry_run {
                let restored = Box::pin(rule.restore_blob(&pair.source, &pair.target, &digest));
                context.scope(restored).await?;
            }
            let mut findings = lock(&self.findings);
            (findings.bytes, findings.has_repairs) = (findings.bytes.saturating_add(size), true);
        }
        Ok(())
    }
}
