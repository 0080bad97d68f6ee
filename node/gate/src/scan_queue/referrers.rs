//! Stores a report or an SBOM as the blob of a referrer.

use bytes::Bytes;
use futures::{StreamExt, stream};
use roadstead_base::error::RegistryError;
use roadstead_cluster::{read, scans};
use roadstead_proto::media_type::OCI_IMAGE_MANIFEST;
use roadstead_proto::rpc::metadata::PutManifest;
use roadstead_proto::rpc::scans::Lease;
use roadstead_proto::{Algorithm, Manifest, RepositoryName};
use roadstead_registry::{Transfers, manifest_command};
use serde_json::{Value, json};

/// The artifact type, media type and name of a file.
pub(super) type Kind = [&'static str; 3];

pub(super) const TRIVY: Kind = [
    "application/vnd.aquasec.trivy.report+json",
    "application/json",
    "report.json",
];
pub(super) const GRYPE: Kind = [
    "application/vnd.anchore.grype.report+json",
    "application/json",
    "report.json",
];
pub(super) const SBOM: Kind = [
    "application/vnd.cyclonedx+json",
    "application/vnd.cyclonedx+json",
    "sbom.cdx.json",
];

/// Uploads the file, and returns the command that stores its manifest. Until that is applied, holds
/// protect the blobs.
pub(super) async fn upload(
    transfers: &Transfers,
    lease: &Lease,
    [artifact_type, media_type, title]: Kind,
    content: Bytes,
) -> Result<PutManifest, RegistryError> {
    let name: RepositoryName = lease.repository.parse()?;
    let registry = &transfers.registry;
    let subject = registry.read_local(|view| read::manifest(view, name.as_str(), &lease.digest))?;
    let subject = subject.ok_or_else(|| RegistryError::ManifestUnknown(lease.digest.clone()))?;
    let empty = Bytes::from_static(b"{}");
    let config = blob(transfers, &name, "application/vnd.oci.empty.v1+json", empty).await?;
    let mut layer = blob(transfers, &name, media_type, content).await?;
    layer["annotations"] = json!({ "org.opencontainers.image.title": title });
    let document = json!({
        "schemaVersion": 2,
        "mediaType": OCI_IMAGE_MANIFEST,
        "artifactType": artifact_type,
        "config": config,
        "layers": [layer],
        "subject": { "mediaType": subject.media_type, "digest": lease.digest, "size": subject.size },
        "annotations": { scans::ANNOTATION: "true" },
    });
    let body = Bytes::from(document.to_string());
    let (digest, manifest) = (
        Algorithm::Sha256.digest(&body),
        Manifest::parse(&body, None)?,
    );
    let policy = registry.policy();
    Ok(manifest_command(
        policy,
        name.as_str(),
        &digest,
        &manifest,
        body,
    ))
}

/// Stores a blob, unless a manifest of the repository already has it. Returns its descriptor.
async fn blob(
    transfers: &Transfers,
    name: &RepositoryName,
    media_type: &str,
    content: Bytes,
) -> Result<Value, RegistryError> {
    let (digest, size) = (Algorithm::Sha256.digest(&content), content.len() as u64);
    let registry = &transfers.registry;
    let linked = registry.read_local(|view| read::blob(view, name.as_str(), digest.as_str()))?;
    if linked.is_none_or(|it| it.blob.damaged || it.hold_until_ms.is_some()) {
        let chunks = stream::iter([Ok::<_, RegistryError>(content)]).boxed();
        Box::pin(transfers.write(name, &digest, size, chunks)).await?;
    }
    Ok(json!({ "mediaType": media_type, "digest": digest.as_str(), "size": size }))
}
