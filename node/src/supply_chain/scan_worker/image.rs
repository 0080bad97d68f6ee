//! Downloads the layers of a job into an OCI image layout.
//!
//! Runtimes disagree about media types and configs, and the pusher chooses both. The layout
//! therefore gets a manifest and a config of its own, which describe the layers by their content.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};

use roadstead_cluster::scans::is_layer_type;
use roadstead_proto::media_type::OCI_IMAGE_MANIFEST;
use roadstead_proto::{Algorithm, Digest};
use serde_json::{Value, json};
use tokio::fs;
use tokio::io::AsyncReadExt;

use super::client::Client;
use super::limits::DOCUMENT_BYTES_MAX;
use super::workspace::failed;
use crate::supply_chain::scan_queue::protocol::Job;
use crate::supply_chain::signatures::is_document;

/// The name of the layout's directory, which appears in reports.
pub(super) const NAME: &str = "image";

/// Writes the layout. Returns false if the image has no file system, but only documents.
pub(super) async fn download(client: &Client, job: &Job, layout: &Path) -> Result<bool, String> {
    let (mut layers, mut sizes, mut total) = (Vec::new(), HashMap::new(), 0);
    for layer in &job.layers {
        let digest = &layer.digest;
        let path = blob_path(layout, digest).await.map_err(failed)?;
        if !sizes.contains_key(digest) {
            let size = client.download(Some(job), digest, &path, total).await;
            let size = size.map_err(|error| format!("cannot download layer {digest}: {error}"))?;
            total += size;
            sizes.insert(digest, size);
        }
        let size = sizes[digest];
        if !is_layer_type(layer.media_type.as_str())
            && size <= DOCUMENT_BYTES_MAX
            && is_stored_document(&path).await.map_err(failed)?
        {
            continue;
        }
        let media_type = media_type(&path).await.map_err(failed)?;
        layers.push(json!({ "mediaType": media_type, "digest": digest.as_str(), "size": size }));
    }
    if layers.is_empty() {
        return Ok(false);
    }
    describe(layout, layers).await.map_err(failed)?;
    Ok(true)
}

async fn blob_path(layout: &Path, digest: &Digest) -> io::Result<PathBuf> {
    let directory = layout.join("blobs").join(digest.algorithm().name());
    fs::create_dir_all(&directory).await?;
    Ok(directory.join(digest.hex()))
}

async fn is_stored_document(path: &Path) -> io::Result<bool> {
    let content = fs::read(path).await?;
    Ok(tokio::task::spawn_blocking(move || is_document(&content)).await?)
}

/// Returns the first four bytes of a file.
pub(super) async fn magic(path: &Path) -> io::Result<Vec<u8>> {
    let (file, mut magic) = (fs::File::open(path).await?, Vec::new());
    file.take(4).read_to_end(&mut magic).await?;
    Ok(magic)
}

/// Recognizes the compression as Docker does. Scanners fail on what is not an archive.
async fn media_type(path: &Path) -> io::Result<&'static str> {
    Ok(match magic(path).await?[..] {
        [0x1f, 0x8b, ..] => "application/vnd.oci.image.layer.v1.tar+gzip",
        // The second is a skippable frame.
        [0x28, 0xb5, 0x2f, 0xfd] | [0x50..=0x5f, 0x2a, 0x4d, 0x18] => {
            "application/vnd.oci.image.layer.v1.tar+zstd"
        }
        _ => "application/vnd.oci.image.layer.v1.tar",
    })
}

async fn describe(layout: &Path, layers: Vec<Value>) -> io::Result<()> {
    let store = async |media_type: &str, document: Value| {
        let content = document.to_string();
        let digest = Algorithm::Sha256.digest(content.as_bytes());
        fs::write(blob_path(layout, &digest).await?, &content).await?;
        let size = content.len();
        io::Result::Ok(json!({ "mediaType": media_type, "digest": digest.as_str(), "size": size }))
    };
    // Scanners use diff IDs only to identify layers, and a false one could hide a layer.
    let diff_ids = Vec::from_iter(layers.iter().map(|layer| &layer["digest"]));
    let config = json!({
        "os": "linux",
        "architecture": "unknown",
        "config": {},
        "rootfs": { "type": "layers", "diff_ids": diff_ids },
    });
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": OCI_IMAGE_MANIFEST,
        "config": store("application/vnd.oci.image.config.v1+json", config).await?,
        "layers": layers,
    });
    let manifest = store(OCI_IMAGE_MANIFEST, manifest).await?;
    let index = json!({ "schemaVersion": 2, "manifests": [manifest] });
    fs::write(layout.join("index.json"), index.to_string()).await?;
    fs::write(
        layout.join("oci-layout"),
        r#"{"imageLayoutVersion":"1.0.0"}"#,
    )
    .await
}
