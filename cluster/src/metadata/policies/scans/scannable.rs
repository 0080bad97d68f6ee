//! Decides from a manifest alone whether it can run, and whether a scanner can read it.
//!
//! The pusher chooses tags, the subject, annotations and `artifactType`, and runtimes ignore them.
//! A manifest is therefore exempt only if its descriptors make runtimes refuse it. Where they are
//! ambiguous, the worker decides by content. `apply` depends on these rules, so changing them
//! requires a new feature level.

use roadstead_proto::Manifest;
use roadstead_proto::manifest::Content;
use roadstead_proto::media_type::{DOCKER_MANIFEST, DOCKER_MANIFEST_LIST, OCI_IMAGE_INDEX};

use crate::metadata::state::read;
use crate::metadata::{Fault, View, level};

/// Docker accepts these config types in any letter case, also when a dot and more text follow.
const DOCKER_PREFIXES: [&str; 6] = [
    "application/vnd.oci.image",
    "application/vnd.docker",
    "application/octet-stream",
    "application/json",
    "text/html",
    "",
];

/// The config types that `apply` takes for those of an image below [`level::SHARED_SCANS`].
const IMAGE_CONFIGS: [&str; 6] = [
    "application/vnd.oci.image.config.v1+json",
    "application/vnd.docker.container.image.v1+json",
    "application/octet-stream",
    "application/json",
    "text/html",
    "",
];

const SIF: &str = "scanners cannot read an Apptainer or Singularity image";
const WASM: &str = "scanners cannot read a WebAssembly module";
const BLOCK_IMAGE: &str = "scanners cannot read an EROFS or SquashFS layer";

/// Parts of the layer types that other runtimes start, whatever the config says.
const UNSCANNABLE_LAYERS: [(&str, &str); 7] = [
    ("vnd.sylabs.sif.", SIF),
    ("vnd.sylabs.image.", SIF),
    ("application/wasm", WASM),
    ("+wasm", WASM),
    ("vnd.wasm.content.", WASM),
    ("erofs", BLOCK_IMAGE),
    ("squashfs", BLOCK_IMAGE),
];

/// What the descriptors of a manifest say about running and scanning it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// Docker accepts the descriptors, so it runs if a layer is a file system.
    Image,
    /// Only containerd accepts the descriptors, so it runs only if its config lists the layers.
    Ambiguous,
    /// It runs, but cannot be scanned for this reason.
    Unscannable(&'static str),
    /// It is an index, or every runtime refuses it.
    Inert,
}

/// The digest of `{}`.
const EMPTY_CONFIG: &str =
    "sha256:44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a";

pub(super) fn is_index(media_type: &str) -> bool {
    matches!(media_type, OCI_IMAGE_INDEX | DOCKER_MANIFEST_LIST)
}

/// Returns whether containerd unpacks layers of this media type.
pub fn is_layer_type(media_type: &str) -> bool {
    media_type.starts_with("application/vnd.oci.image.layer.")
        || media_type.starts_with("application/vnd.docker.image.rootfs.")
}

fn is_image_config(level: u64, media_type: &str) -> bool {
    if level < level::SHARED_SCANS {
        return IMAGE_CONFIGS.contains(&media_type);
    }
    let lower = media_type.to_ascii_lowercase();
    let mut rests = DOCKER_PREFIXES
        .iter()
        .filter_map(|it| lower.strip_prefix(it));
    // Go turns some other letters into ASCII when it lowers their case.
    !media_type.is_ascii() || rests.any(|it| it.is_empty() || it.starts_with('.'))
}

/// Sorts a manifest by its descriptors.
pub fn classify(media_type: &str, body: &[u8]) -> Class {
    classify_at(level::SHARED_SCANS, media_type, body)
}

/// Like [`classify`], by the rules that `apply` follows at a feature level.
pub(super) fn classify_at(level: u64, media_type: &str, body: &[u8]) -> Class {
    if is_index(media_type) {
        return Class::Inert;
    }
    let parsed = Manifest::parse(body, None).map(|manifest| manifest.content);
    let Ok(Content::Image { config, layers }) = parsed else {
        return Class::Image;
    };
    let types = || layers.iter().map(|it| it.media_type.as_str());
    let is_present = |part: &str| types().any(|it| it.contains(part));
    let unscannable = UNSCANNABLE_LAYERS.iter().find(|it| is_present(it.0));
    if let Some((_, reason)) = unscannable.filter(|_| level >= level::SHARED_SCANS) {
        Class::Unscannable(reason)
    } else if media_type == DOCKER_MANIFEST || is_image_config(level, config.media_type.as_str()) {
        Class::Image
    } else if types().any(is_layer_type) && config.digest.as_str() != EMPTY_CONFIG {
        Class::Ambiguous
    } else {
        Class::Inert
    }
}

/// Like [`classify`], for a manifest of a repository. An absent one is inert.
pub(super) fn classify_stored<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Class, Fault> {
    classify_stored_at(level::SHARED_SCANS, view, repository, digest)
}

pub(super) fn classify_stored_at<V: View + ?Sized>(
    level: u64,
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Class, Fault> {
    match read::manifest(view, repository, digest)? {
        Some(row) if !is_index(&row.media_type) => {
            let body = read::manifest_body(view, repository, digest)?;
            Ok(classify_at(level, &row.media_type, &body))
        }
        _ => Ok(Class::Inert),
    }
}
