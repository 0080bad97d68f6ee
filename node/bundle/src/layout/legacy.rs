//! Makes a layout of what `podman save`, `crane pull` and `docker save` before Docker 25 write.
//!
//! That format has the config and the layers of each image, but no manifest.

use std::collections::HashMap;

use indicatif::ProgressBar;
use roadstead_proto::media_type::OCI_IMAGE_MANIFEST;
use roadstead_proto::{Algorithm, Digest};
use serde::Deserialize;
use serde_json::{Value, json};

use super::files::{Files, blob_path};
use super::index::{INDEX, NAME};
use crate::Error;
use crate::limits::{CONFIG_BYTES_MAX, ENTRIES_MAX, FILES_MAX, INDEX_BYTES_MAX};

pub(crate) const LEGACY_INDEX: &str = "manifest.json";

pub(crate) const WARNING: &str = "this archive has no manifests, so its images get other digests \
    than at their source, to which signatures do not apply";

const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Config {
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Option<Vec<Digest>>,
}

/// Returns the digest in a name such as `HEX.json`, `HEX.tar.gz` or `sha256:HEX`.
fn named_digest(path: &str) -> Option<Digest> {
    let hex = path.rsplit(['/', ':']).next()?.split('.').next()?;
    format!("sha256:{hex}").parse().ok()
}

fn descriptor(media_type: &str, digest: &Digest, size: u64) -> Value {
    json!({ "mediaType": media_type, "digest": digest, "size": size })
}

/// Returns `None` if the file is absent. The digest is one that the archive claims wherever it has
/// one, so that a damaged layer is found.
fn link_layer(
    files: &mut Files,
    (path, diff_id): (&str, &Digest),
    progress: &ProgressBar,
) -> Result<Option<Value>, Error> {
    let Some(size) = files.size(path) else {
        return Ok(None);
    };
    let start = files.read_at(path, 0, 4);
    let compression = match start.map_err(|error| files.invalid(error.to_string()))?[..] {
        [0x1f, 0x8b, ..] => "+gzip",
        [0x28, 0xb5, 0x2f, 0xfd] => "+zstd",
        _ => "",
    };
    let digest = match named_digest(path) {
        _ if compression.is_empty() => diff_id.clone(),
        Some(digest) if digest != *diff_id => digest,
        _ => (files.digest(path, Algorithm::Sha256, progress)).map_err(|it| files.invalid(it))?,
    };
    files.link(blob_path(&digest), path);
    Ok(Some(descriptor(
        &format!("{LAYER}{compression}"),
        &digest,
        size,
    )))
}

/// Returns the descriptor of a config, and the digests of the uncompressed layers.
fn link_config(files: &mut Files, path: &str) -> Result<(Value, Vec<Digest>), Error> {
    let bytes = files.read(path, CONFIG_BYTES_MAX)?;
    let bytes = bytes.ok_or_else(|| files.invalid(format!("{path} is missing")))?;
    let digest = Algorithm::Sha256.digest(&bytes);
    let config = serde_json::from_slice::<Config>(&bytes).ok();
    let config = config.filter(|_| named_digest(path).is_none_or(|it| it == digest));
    let config = config.ok_or_else(|| files.invalid(format!("{path} is altered, or no config")))?;
    files.link(blob_path(&digest), path);
    let diff_ids = config.rootfs.diff_ids.unwrap_or_default();
    Ok((descriptor(CONFIG, &digest, bytes.len() as u64), diff_ids))
}

/// Adds the manifests and the index of a layout to the files of an archive.
pub(crate) fn convert(files: &mut Files, progress: &ProgressBar) -> Result<(), Error> {
    if files.is_directory() {
        return Err(files.invalid(format!("{INDEX} is missing; name the tar file instead")));
    }
    let list = files
        .read(LEGACY_INDEX, INDEX_BYTES_MAX)?
        .unwrap_or_default();
    let invalid = |reason: String| Error::Bundle(format!("{LEGACY_INDEX} is invalid: {reason}"));
    let saved: Vec<Saved> = serde_json::from_slice(&list).map_err(|it| invalid(it.to_string()))?;
    let count = |list: &Option<Vec<String>>| list.as_ref().map_or(0, Vec::len);
    let names: usize = saved.iter().map(|it| count(&it.repo_tags).max(1)).sum();
    if names > ENTRIES_MAX || saved.iter().map(|it| count(&it.layers)).sum::<usize>() > FILES_MAX {
        return Err(invalid("it has too many images or layers".to_owned()));
    }
    // A repeated layer is a link, so all layers are found by their content.
    let (mut images, mut layers) = (Vec::new(), HashMap::new());
    for image in &saved {
        let (config, diff_ids) = link_config(files, &image.config)?;
        if diff_ids.len() != count(&image.layers) {
            return Err(invalid(format!("{} has other layers", image.config)));
        }
        for (path, diff_id) in image.layers.iter().flatten().zip(&diff_ids) {
            if !layers.contains_key(diff_id) {
                let layer = link_layer(files, (path, diff_id), progress)?;
                layers.extend(layer.map(|it| (diff_id.clone(), it)));
            }
        }
        images.push((config, diff_ids));
    }
    let mut listed = Vec::new();
    for (image, (config, diff_ids)) in saved.iter().zip(images) {
        let missing = |id| files.invalid(format!("the layer {id} is missing"));
        let found = diff_ids
            .iter()
            .map(|id| layers.get(id).ok_or_else(|| missing(id)));
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": OCI_IMAGE_MANIFEST,
            "config": config,
            "layers": found.collect::<Result<Vec<_>, _>>()?,
        });
        let body = manifest.to_string().into_bytes();
        let digest = Algorithm::Sha256.digest(&body);
        let tags = image.repo_tags.iter().flatten().map(String::as_str);
        for name in tags.chain((count(&image.repo_tags) == 0).then_some("")) {
            listed.push(json!({ "digest": digest, "annotations": { NAME: name } }).to_string());
        }
        files.add(blob_path(&digest), body);
    }
    let index = format!(r#"{{"manifests":[{}]}}"#, listed.join(","));
    files.add(INDEX.to_owned(), index.into_bytes());
    Ok(())
}
