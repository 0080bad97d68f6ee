//! The SBOMs of an image, or of the images in an index.

use std::collections::BTreeSet;

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::scans;
use roadstead_proto::{Digest, Reference, RepositoryName};
use serde::Serialize;
use tokio::time::timeout;
use utoipa::ToSchema;

use super::attachments::Attachments;
use super::document::Document;
use super::limits::{ENTRIES_MAX, REPORTS_MAX, STORE_TIMEOUT};
use super::{Browser, Error, Kind, Summary, authorize, present};
use crate::auth::Principal;
use crate::supply_chain::vulnerabilities::{self, Packages};

/// A software bill of materials that is attached to a manifest.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Sbom {
    /// The digest of the SBOM's own manifest.
    pub(crate) digest: String,
    /// The digest of its file, which the registry API serves as a blob.
    pub(crate) blob: String,
    pub(crate) artifact_type: String,
    /// Set if it is about one image of the requested index.
    pub(crate) platform: Option<String>,
    /// Whether the built-in scanner wrote it. Anyone who can push can attach others.
    pub(crate) is_verified: bool,
}

impl Browser {
    /// Lists SBOMs, the verified ones of each platform first.
    pub(crate) async fn sboms(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Vec<Sbom>, Error> {
        self.read_manifest(principal, name, reference, find).await
    }

    /// Returns the packages in an SBOM, or `None` if it is too large, unavailable or of an unknown
    /// format.
    pub(crate) async fn packages(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        sbom: &Digest,
    ) -> Result<Option<Packages>, Error> {
        authorize(principal, name)?;
        let loaded = vulnerabilities::load_sbom(&self.registry, name, sbom);
        Ok(timeout(STORE_TIMEOUT, loaded).await.ok().flatten())
    }
}

fn find(view: &dyn View, repository: &str, summary: Summary) -> Result<Vec<Sbom>, Fault> {
    let document = Document::brief(view, repository, &summary.digest)?;
    let children = document.manifests().iter().take(ENTRIES_MAX);
    let children = children.map(|child| (child.digest.as_str(), child.platform()));
    let (mut attachments, mut sboms) = (Attachments::new(view, repository), Vec::new());
    for (subject, platform) in [(summary.digest.as_str(), None)]
        .into_iter()
        .chain(children)
    {
        let row = scans::scan(view, repository, subject)?.unwrap_or_default();
        let verified = scans::verdicts(&row).filter_map(|it| present(it.sbom.clone()));
        let verified = BTreeSet::from_iter(verified);
        let found = attachments.of(subject, 0, BTreeSet::new())?.into_iter();
        let found = found.filter(|it| it.kind == Kind::Sbom).map(|it| it.digest);
        let own = Some(subject.to_owned()).filter(|_| summary.kind == Kind::Sbom);
        let others = found.chain(own).filter(|it| !verified.contains(it));
        let digests = verified.iter().cloned().chain(others);
        for digest in digests.take(REPORTS_MAX - sboms.len()) {
            let document = Document::brief(view, repository, &digest)?;
            if let [file] = document.layers() {
                sboms.push(Sbom {
                    blob: file.digest.to_string(),
                    artifact_type: super::text::short_name(file.media_type()),
                    platform: platform.clone(),
                    is_verified: verified.contains(&digest),
                    digest,
                });
            }
        }
    }
    Ok(sboms)
}
