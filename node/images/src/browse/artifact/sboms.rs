//! The SBOMs of an image, or of the images in an index.

use roadstead_cluster::boxed;
use std::collections::BTreeSet;

use bytes::Bytes;
use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::scans;
use roadstead_gate::vulnerabilities;
use roadstead_gate::vulnerabilities::Packages;
use roadstead_proto::{Reference, RepositoryName};
use serde::Serialize;
use tokio::time::timeout;
use utoipa::ToSchema;

use super::attachments::{Attachments, listed_attestations};
use super::document::{Document, Entry};
use super::kind::is_sbom;
use super::platforms;
use crate::browse::limits::{ENTRIES_MAX, STORE_TIMEOUT};
use crate::browse::text::short_name;
use crate::browse::{Browser, Error, Kind, Summary, present};

/// A software bill of materials that is attached to a manifest.
#[derive(Debug, Serialize, ToSchema)]
pub struct Sbom {
    /// The digest of the SBOM's own manifest. An attestation can have several SBOMs.
    pub digest: String,
    /// The digest of its file, which the registry API serves as a blob.
    pub blob: String,
    pub artifact_type: String,
    /// Set if the file is an attestation, whose predicate is the SBOM.
    pub predicate_type: Option<String>,
    /// Set if it is about one image of the requested index.
    pub platform: Option<String>,
    /// Whether the built-in scanner wrote it. Anyone who can push can attach others.
    pub is_verified: bool,
}

impl Sbom {
    /// Returns whether it is in this manifest and this blob. An empty `blob` matches any.
    pub fn is(&self, digest: &str, blob: &str) -> bool {
        self.digest == digest && (blob.is_empty() || self.blob == blob)
    }
}

impl Browser {
    /// Lists SBOMs, the verified ones of each platform first.
    #[boxed]
    pub async fn sboms(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Vec<Sbom>, Error> {
        self.read_manifest(principal, name, reference, find).await
    }

    /// Returns the packages in one of [`Self::sboms`], or `None` if it is too large, unavailable or
    /// of an unknown format.
    #[boxed]
    pub async fn packages(&self, name: &RepositoryName, sbom: &Sbom) -> Option<Packages> {
        let blob = sbom.blob.parse().ok()?;
        let is_attested = sbom.predicate_type.is_some();
        let loaded = vulnerabilities::load_sbom(&self.registry, name, &blob, is_attested);
        timeout(STORE_TIMEOUT, loaded).await.ok()?
    }

    /// Returns the file in one of [`Self::sboms`], if that is an attestation that can be read.
    #[boxed]
    pub async fn attested_file(
        &self,
        name: &RepositoryName,
        sbom: &Sbom,
    ) -> Result<Option<Bytes>, RegistryError> {
        if sbom.predicate_type.is_none() {
            return Ok(None);
        }
        vulnerabilities::load_predicate(&self.registry, name, &sbom.blob.parse()?).await
    }
}

fn find(view: &dyn View, repository: &str, summary: Summary) -> Result<Vec<Sbom>, Fault> {
    let root = summary.digest.as_str();
    let index = Document::brief(view, repository, root)?;
    let mut listed = BTreeSet::new();
    for parent in platforms::indexes(view, repository, root)? {
        let parent = Document::brief(view, repository, &parent)?;
        listed.extend(listed_attestations(&parent, root));
    }
    let children = index.manifests().iter();
    let children = children.filter(|child| child.attested().is_none());
    let children = children.take(ENTRIES_MAX).map(|child| {
        let digest = child.digest.as_str();
        (
            digest,
            child.platform(),
            listed_attestations(&index, digest),
        )
    });

    let (mut attachments, mut sboms) = (Attachments::new(view, repository), Vec::new());
    for (subject, platform, listed) in [(root, None, listed)].into_iter().chain(children) {
        let row = scans::scan(view, repository, subject)?.unwrap_or_default();
        let verified = scans::verdicts(&row).filter_map(|it| present(it.sbom.clone()));
        let verified = BTreeSet::from_iter(verified);
        let own = (subject == root).then(|| (root.to_owned(), summary.kind));
        let found = attachments.of(subject, 0, listed)?.into_iter();
        let others = own.into_iter().chain(found.map(|it| (it.digest, it.kind)));
        let others = others.filter(|(digest, kind)| {
            matches!(kind, Kind::Sbom | Kind::Attestation) && !verified.contains(digest)
        });
        let first = verified.iter().map(|digest| (digest.clone(), Kind::Sbom));
        for (digest, kind) in first.chain(others) {
            let document = Document::brief(view, repository, &digest)?;
            let files = files(&document, kind).into_iter();
            let files = files.take(ENTRIES_MAX - sboms.len());
            sboms.extend(files.map(|file| Sbom {
                digest: digest.clone(),
                blob: file.digest.to_string(),
                artifact_type: short_name(file.media_type()),
                predicate_type: document.predicate_type(file).map(short_name),
                platform: platform.clone(),
                is_verified: verified.contains(&digest),
            }));
        }
    }
    Ok(sboms)
}

/// Returns the layers that are SBOMs or attest one.
fn files(document: &Document, kind: Kind) -> Vec<&Entry> {
    let is_plain = kind == Kind::Sbom && document.layers().len() == 1;
    let has_sbom = |file: &&Entry| document.predicate_type(file).map_or(is_plain, is_sbom);
    let mut files = Vec::from_iter(document.layers().iter().filter(has_sbom));
    // Cosign appends each attestation, so the newest is the last.
    if files.iter().all(|file| file.media_type().contains("dsse")) {
        files.reverse();
    }
    files
}
