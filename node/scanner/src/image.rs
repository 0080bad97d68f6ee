//! Downloads the layers of a job into an OCI image layout.
//!
//! Runtimes disagree about media types and configs, and the pusher chooses both. The layout
//! therefore gets a manifest and a config of its own, which describe the layers by their content.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};

use roadstead_cluster::scans::is_layer_type;
use roadstead_gate::scan_queue::protocol::Job;
use roadstead_gate::signatures::{TAR_HEADER_BYTES, is_archive};
use roadstead_proto::media_type::OCI_IMAGE_MANIFEST;
use roadstead_proto::{Algorithm, Descriptor, Digest};
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tokio::fs;
use tokio::io::AsyncReadExt;

use crate::client::{Client, Error, Outcome};
use crate::limits::CONFIG_BYTES_MAX;
use crate::workspace::failed;

/// The name of the layout's directory, which appears in reports.
pub(crate) const NAME: &str = "image";

/// Writes the layout, or returns the outcome of a job that leaves nothing to scan.
pub(crate) async fn download(client: &Client, job: &Job, layout: &Path) -> Result<(), Outcome> {
    let mut lists_layers = true;
    if let Some(config) = &job.foreign_config {
        let content = client.head(job, &config.digest, CONFIG_BYTES_MAX).await;
        let content = content.map_err(|error| unavailable(config, &error))?;
        lists_layers = content.len() as u64 > CONFIG_BYTES_MAX || has_rootfs(&content);
    }
    if job.is_ambiguous && !lists_layers {
        return Err(Outcome::NotImage);
    }
    let unwritable = |error| Outcome::Postponed(failed(error));
    let (mut layers, mut sizes, mut total) = (Vec::new(), HashMap::new(), 0);
    for layer in &job.layers {
        let (digest, unavailable) = (&layer.digest, |error| unavailable(layer, &error));
        // A runtime that has a listed layer reuses it without reading the blob, so a listed layer
        // that is no archive must fail the scan.
        if !(lists_layers && is_layer_type(layer.media_type.as_str())) {
            let head = client.head(job, digest, TAR_HEADER_BYTES as u64).await;
            if !is_archive(&head.map_err(unavailable)?) {
                continue;
            }
        }
        let path = blob_path(layout, digest).await.map_err(unwritable)?;
        if !sizes.contains_key(digest) {
            let size = client.download(Some(job), digest, &path, total).await;
            let size = size.map_err(unavailable)?;
            total += size;
            sizes.insert(digest, size);
        }
        let (media_type, size) = (media_type(&path).await.map_err(unwritable)?, sizes[digest]);
        layers.push(json!({ "mediaType": media_type, "digest": digest.as_str(), "size": size }));
    }
    if layers.is_empty() {
        return Err(Outcome::NotImage);
    }
    describe(layout, layers).await.map_err(unwritable)
}

/// A failed download is the image's fault only if it is too large, or keeps a layer elsewhere.
fn unavailable(blob: &Descriptor, error: &Error) -> Outcome {
    let reason = format!("cannot download layer {}: {error}", blob.digest);
    match error {
        Error::TooLarge => Outcome::Failed(reason),
        Error::Failed(_) if !blob.urls.is_empty() => Outcome::Failed(reason),
        _ => Outcome::Postponed(reason),
    }
}

/// Returns whether a runtime may find a list of layers in a config. Go matches keys in any letter
/// case, and accepts some objects that are not valid JSON.
fn has_rootfs(config: &[u8]) -> bool {
    match serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(config) {
        Ok(fields) => fields.keys().any(|it| it.to_uppercase() == "ROOTFS"),
        Err(_) => config.trim_ascii_start().starts_with(b"{"),
    }
}

/// Writes the layout of a small Debian image, which every working scanner can scan.
pub(crate) async fn write_test_image(layout: &Path) -> io::Result<()> {
    let package =
        "Package: zlib1g\nStatus: install ok installed\nArchitecture: all\nVersion: 1\n\n";
    let layer = [
        tar_entry("etc/os-release", "ID=debian\nVERSION_ID=12\n"),
        tar_entry("etc/debian_version", "12.0\n"),
        tar_entry("var/lib/dpkg/status", package),
        vec![0; 2 * TAR_HEADER_BYTES],
    ]
    .concat();
    let digest = Algorithm::Sha256.digest(&layer);
    let path = blob_path(layout, &digest).await?;
    fs::write(&path, &layer).await?;
    let (media_type, size) = (media_type(&path).await?, layer.len());
    let layer = json!({ "mediaType": media_type, "digest": digest.as_str(), "size": size });
    describe(layout, vec![layer]).await
}

/// Returns a file of at most one block in the original tar format.
fn tar_entry(name: &str, content: &str) -> Vec<u8> {
    let (size, id, time) = (content.len(), "0000000\0", "00000000000\0");
    let fields = format!("{name:\0<100}0000644\0{id}{id}{size:011o}\0{time}");
    // The checksum counts its own field as spaces.
    let sum: u32 = fields.bytes().chain(*b"        0").map(u32::from).sum();
    let header = format!("{fields}{sum:06o}\0 0");
    format!("{header:\0<TAR_HEADER_BYTES$}{content:\0<TAR_HEADER_BYTES$}").into()
}

async fn blob_path(layout: &Path, digest: &Digest) -> io::Result<PathBuf> {
    let directory = layout.join("blobs").join(digest.algorithm().name());
    fs::create_dir_all(&directory).await?;
    Ok(directory.join(digest.hex()))
}

/// Returns the first four bytes of a file.
pub(crate) async fn magic(path: &Path) -> io::Result<Vec<u8>> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_test_layer_is_an_archive() {
        assert!(is_archive(&tar_entry("etc/os-release", "ID=debian")));
    }

    #[test]
    fn a_config_lists_layers_if_go_could_find_them() {
        for config in [
            r#"{"rootfs":{}}"#,
            r#"{"RootFS":1}"#,
            r#"{"rootf\u017f":1}"#,
            "{} x",
        ] {
            assert!(has_rootfs(config.as_bytes()), "{config}");
        }
        for config in [r#"{"layers":[],"a":{"rootfs":1}}"#, "", "rootfs: {}"] {
            assert!(!has_rootfs(config.as_bytes()), "{config}");
        }
    }
}
