//! Writes `index.json`, and reads the names that other tools record in it.

use std::collections::HashMap;

use roadstead_config::text::unmarked_bytes;
use roadstead_proto::media_type::OCI_IMAGE_INDEX;
use roadstead_proto::{Descriptor, Digest, RepositoryName, Tag};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::images::Manifests;
use crate::contents::Entry;
use crate::limits::ENTRIES_MAX;
use crate::{Error, Row};

pub(crate) const INDEX: &str = "index.json";

pub(crate) const NAME: &str = "org.opencontainers.image.ref.name";
/// Docker and Hauler record the full name here.
const CONTAINERD_NAME: &str = "io.containerd.image.name";
/// Marks an index that [`write()`] made.
const OWN: &str = "io.roadstead.bundle";

/// Returns an index in which referrers have no name, as in the layouts of ORAS.
pub(crate) fn write(entries: &[Entry], manifests: &Manifests) -> Vec<u8> {
    let describe = |entry: &Entry| {
        let document = manifests.get(&entry.digest)?;
        let mut descriptor = json!({
            "mediaType": document.manifest.media_type,
            "digest": entry.digest,
            "size": document.body.len(),
        });
        if entry.tag.is_some() || document.manifest.subject.is_none() {
            descriptor["annotations"] = json!({ NAME: entry.name() });
        }
        Some(descriptor)
    };
    let index = json!({
        "schemaVersion": 2,
        "mediaType": OCI_IMAGE_INDEX,
        "manifests": Vec::from_iter(entries.iter().filter_map(describe)),
        "annotations": { OWN: "1" },
    });
    index.to_string().into_bytes()
}

#[derive(Deserialize)]
struct Index {
    manifests: Option<Vec<Descriptor>>,
    annotations: Option<Annotations>,
}

/// Keeps no other annotation, because a tree of JSON values can have 100 times the size of its text.
#[derive(Deserialize)]
struct Annotations {
    #[serde(rename = "io.roadstead.bundle")]
    own: Option<IgnoredAny>,
}

/// What a layout names.
#[derive(Debug, Default)]
pub(crate) struct Names {
    pub(crate) entries: Vec<Entry>,
    /// ORAS lists every manifest, including referrers and platforms.
    pub(crate) unnamed: Vec<Digest>,
    /// Entries whose name no registry accepts.
    pub(crate) rejected: Vec<Row>,
    /// The sizes that the index declares.
    pub(crate) sizes: Vec<(Digest, u64)>,
    /// Whether Roadstead wrote the layout.
    pub(crate) is_own: bool,
    /// Whether an entry has only a tag, and so got the fallback.
    pub(crate) has_bare_tag: bool,
}

fn name(descriptor: &Descriptor) -> &str {
    let annotations = &descriptor.annotations;
    let name = annotations.get(CONTAINERD_NAME).or(annotations.get(NAME));
    name.map_or("", String::as_str)
}

/// Hauler and `cosign save` list an attachment under the name of its image, with such a kind.
fn kind(descriptor: &Descriptor) -> &str {
    let kind = descriptor.annotations.get("kind");
    match kind.and_then(|it| it.split_once('/')) {
        Some(("dev.hauler" | "dev.cosignproject.cosign", kind)) => kind,
        _ => "",
    }
}

/// Splits a name into its repository and tag, of which it may have only one.
fn split(name: &str, has_host: bool) -> Result<(Option<RepositoryName>, Option<Tag>), String> {
    let tag = |text: &str| text.parse::<Tag>().map_err(|error| error.to_string());
    if name.is_empty() || name.parse::<Digest>().is_ok() {
        return Ok((None, None));
    } else if !name.contains(['/', ':', '@']) {
        return Ok((None, Some(tag(name)?)));
    }
    let name = name.split_once('@').map_or(name, |(name, _)| name);
    let is_host = |text: &str| {
        has_host && !text.starts_with('.') && (text.contains(['.', ':']) || text == "localhost")
    };
    let name = match name.split_once('/') {
        Some((host, rest)) if is_host(host) => rest,
        _ => name,
    };
    let (repository, tag) = match name.split_once(':') {
        Some((repository, text)) => (repository, Some(tag(text)?)),
        None => (name, None),
    };
    let repository = repository.parse::<RepositoryName>();
    Ok((Some(repository.map_err(|error| error.to_string())?), tag))
}

/// `fallback` is the repository of entries that have only a tag.
pub(crate) fn read(bytes: &[u8], fallback: Option<&RepositoryName>) -> Result<Names, Error> {
    let invalid = |reason: String| Error::Bundle(format!("{INDEX} is invalid: {reason}"));
    let bytes = unmarked_bytes(bytes);
    let index: Index = serde_json::from_slice(bytes).map_err(|error| invalid(error.to_string()))?;
    let listed = index.manifests.unwrap_or_default();
    if listed.len() > ENTRIES_MAX {
        return Err(invalid(format!("it has more than {ENTRIES_MAX} entries")));
    }
    let images = listed.iter().filter(|it| kind(it).starts_with("image"));
    let images: HashMap<_, _> = images.map(|it| (name(it), &it.digest)).collect();
    let mut names = Names {
        sizes: listed
            .iter()
            .map(|it| (it.digest.clone(), it.size))
            .collect(),
        is_own: index.annotations.is_some_and(|it| it.own.is_some()),
        ..Names::default()
    };
    for descriptor in &listed {
        let (name, digest) = (name(descriptor), &descriptor.digest);
        let (repository, tag) = match split(name, !names.is_own) {
            Ok(parts) => parts,
            Err(reason) => {
                names
                    .rejected
                    .push(Row::new(name, Some(digest), Err(reason)));
                continue;
            }
        };
        let tag = match kind(descriptor) {
            kind @ ("sigs" | "atts" | "sboms") => images.get(name).and_then(|image| {
                let (algorithm, suffix) = (image.algorithm(), kind.trim_end_matches('s'));
                format!("{algorithm}-{}.{suffix}", image.hex()).parse().ok()
            }),
            kind if kind.starts_with("referrers") => None,
            _ => tag,
        };
        names.has_bare_tag |= repository.is_none() && tag.is_some();
        match (repository.as_ref(), fallback, tag) {
            (None, _, None) => names.unnamed.push(digest.clone()),
            (Some(repository), _, tag) | (None, Some(repository), tag) => {
                names.entries.push(Entry::new(repository, tag, digest));
            }
            (None, None, Some(tag)) => {
                return Err(Error::Usage(format!(
                    "the layout has the tag `{tag}` without a repository; name one with --repository"
                )));
            }
        }
    }
    Ok(names)
}
