//! Recognizes what a manifest contains.

use roadstead_gate::vulnerabilities::is_report;
use roadstead_proto::media_type::{DOCKER_MANIFEST_LIST, OCI_IMAGE_INDEX};
use roadstead_proto::rpc::state::Manifest;
use serde::Serialize;
use utoipa::ToSchema;

use super::document::{BUNDLE_PREDICATE, Document};
use crate::browse::Summary;
use crate::browse::text::short_name;

const IMAGE_CONFIGS: [&str; 2] = [
    "application/vnd.oci.image.config.v1+json",
    "application/vnd.docker.container.image.v1+json",
];

const DOCKER_MODEL: &str = "docker.ai.model.config";

/// Parts of artifact types, layer types and predicate types. The first match wins.
const MARKERS: [(&str, Kind); 17] = [
    ("cncf.helm", Kind::Chart),
    ("cncf.model.manifest", Kind::Model),
    ("cncf.model.config", Kind::Model),
    (DOCKER_MODEL, Kind::Model),
    ("cyclonedx.org/vex", Kind::Attestation),
    ("cosign/sign/", Kind::Signature),
    ("cosign.simplesigning", Kind::Signature),
    ("cosign.artifact.sig", Kind::Signature),
    ("notary.signature", Kind::Signature),
    ("sigstore.bundle", Kind::Signature),
    ("spdx", Kind::Sbom),
    ("cyclonedx", Kind::Sbom),
    ("syft", Kind::Sbom),
    ("sbom", Kind::Sbom),
    ("in-toto", Kind::Attestation),
    ("dsse", Kind::Attestation),
    ("attestation", Kind::Attestation),
];

/// Parts of predicate types other than those of SBOMs, with their labels.
const PREDICATES: [(&str, &str); 5] = [
    ("slsa.dev/provenance", "Provenance"),
    ("slsa.dev/verification_summary", "Verification summary"),
    ("attestation/vuln", "Vulnerability scan"),
    ("openvex.dev", "VEX"),
    ("cyclonedx.org/vex", "VEX"),
];

fn marked(text: &str) -> Option<Kind> {
    MARKERS.iter().find(|it| text.contains(it.0)).map(|it| it.1)
}

pub fn is_sbom(predicate_type: &str) -> bool {
    marked(predicate_type) == Some(Kind::Sbom)
}

/// Names what an attestation of a well-known type states.
pub fn predicate_label(predicate_type: &str) -> Option<&'static str> {
    let known = PREDICATES.iter().find(|it| predicate_type.contains(it.0));
    let sbom = is_sbom(predicate_type).then(|| Kind::Sbom.label());
    known.map(|it| it.1).or(sbom)
}

impl Summary {
    /// Tells Docker's format of models from ModelPack.
    pub fn is_docker_model(&self) -> bool {
        self.artifact_type.contains(DOCKER_MODEL)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Image,
    Index,
    Chart,
    Model,
    Signature,
    Sbom,
    Attestation,
    Report,
    Artifact,
}

impl Kind {
    /// The kind, and the type that identifies it.
    pub(crate) fn of(row: &Manifest, document: &Document) -> (Self, String) {
        let declared = row.artifact_type.as_str();
        let predicate = row.annotations.get(BUNDLE_PREDICATE);
        let (kind, name) = if let Some(predicate) = predicate {
            (
                marked(predicate).unwrap_or(Self::Attestation),
                predicate.as_str(),
            )
        } else if IMAGE_CONFIGS.contains(&declared) {
            // cosign and BuildKit store their attachments as images with special layers.
            let layer = document.layers().first().map_or("", |it| it.media_type());
            marked(layer).map_or((Self::Image, declared), |kind| (kind, layer))
        } else if declared.is_empty()
            && [OCI_IMAGE_INDEX, DOCKER_MANIFEST_LIST].contains(&row.media_type.as_str())
        {
            (Self::Index, declared)
        } else if is_report(declared) {
            (Self::Report, declared)
        } else {
            (marked(declared).unwrap_or(Self::Artifact), declared)
        };
        (kind, short_name(name))
    }

    pub fn is_image(self) -> bool {
        matches!(self, Self::Image | Self::Index)
    }

    pub fn label(self) -> &'static str {
        match self {
            Self::Image => "Image",
            Self::Index => "Image index",
            Self::Chart => "Helm chart",
            Self::Model => "Model",
            Self::Signature => "Signature",
            Self::Sbom => "SBOM",
            Self::Attestation => "Attestation",
            Self::Report => "Vulnerability report",
            Self::Artifact => "Artifact",
        }
    }
}
