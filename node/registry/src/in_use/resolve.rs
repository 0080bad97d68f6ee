//! Resolves the references of a report to digests.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{in_use, read, trash};
use roadstead_proto::rpc::admin::ImageUse;
use roadstead_proto::rpc::state::{InUseImage, InUseSource};
use roadstead_proto::{Reference as Version, RepositoryName};

use super::limits::{ATTRIBUTED_MAX, REPOSITORIES_PER_PAGE, WORKLOAD_BYTES_MAX, WORKLOADS_MAX};
use super::reference::Reference;

fn last_component(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

/// Returns whether `name` is `suffix`, possibly under a prefix.
fn ends_with(name: &str, suffix: &str) -> bool {
    name.strip_suffix(suffix)
        .is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('/'))
}

/// The source's repositories by their last path component, including those that only the trash has.
struct Repositories(HashMap<String, BTreeSet<String>>);

impl Repositories {
    fn read(view: &dyn View, source: &InUseSource) -> Result<Self, Fault> {
        let (mut found, mut last) = (HashMap::<_, BTreeSet<_>>::new(), None);
        let mut add = |names: &[String]| {
            for name in names.iter().filter(|name| in_use::covers(source, name)) {
                found
                    .entry(last_component(name).to_owned())
                    .or_default()
                    .insert(name.clone());
            }
        };
        add(&trash::tagged_repositories(view)?);
        loop {
            let mut page = read::repositories(view, last.as_deref(), REPOSITORIES_PER_PAGE)?;
            add(&page.items);
            if !page.has_more {
                return Ok(Self(found));
            }
            last = page.items.pop();
        }
    }

    /// Caches, replicas and mirrors add or strip a prefix, so this returns every repository whose
    /// name differs from the reported one only by that. Protecting too much is harmless.
    fn like<'a>(&'a self, names: &'a [String]) -> impl Iterator<Item = &'a String> {
        let path = names.first().map_or("", String::as_str);
        let similar = self.0.get(last_component(path)).into_iter().flatten();
        similar.filter(move |name| {
            names.contains(name) || ends_with(name, path) || ends_with(path, name)
        })
    }
}

/// The numbers of reported tags that were not found.
pub(super) struct Unresolved {
    pub(super) all: u64,
    /// A pod reports its image by tag and by digest. This leaves out the tag if both are absent.
    pub(super) without_digest: u64,
}

/// Returns the digests with their workloads.
pub(super) fn digests(
    view: &dyn View,
    source: &InUseSource,
    references: Vec<(Reference, ImageUse)>,
) -> Result<(BTreeMap<String, InUseImage>, Unresolved), Fault> {
    let repositories = Repositories::read(view, source)?;
    let mut images = BTreeMap::new();
    let mut absent_tags = Vec::new();
    let mut absent_digests = BTreeSet::new();
    for (Reference { names, version }, mut used) in references {
        used.workloads.retain(|it| {
            !it.is_empty() && it.len() <= WORKLOAD_BYTES_MAX && !it.contains(char::is_control)
        });
        let mut is_found = false;
        if let Version::Digest(digest) = &version {
            let image = add(&mut images, digest.as_str(), &used);
            if !view.any(&keys::holders_of_manifest(digest.as_str()))? {
                locate(image, source, names.iter().chain(repositories.like(&names)));
                absent_digests.insert(names.clone());
            }
            is_found = true;
        }
        for name in repositories.like(&names) {
            let digest = match &version {
                Version::Digest(digest) => Some(digest.to_string()),
                Version::Tag(tag) => match read::tag(view, name, tag.as_str())? {
                    Some(row) => Some(row.digest),
                    None => trash::removed_tag(view, name, tag.as_str())?,
                },
            };
            let Some(digest) = digest else { continue };
            is_found = true;
            let image = add(&mut images, &digest, &used);
            if let Version::Tag(tag) = &version {
                merge(&mut image.tags, &[format!("{name}:{tag}")]);
            }
            // A project must not learn another's workloads by choosing a similar name.
            let is_pulled_here = names.contains(name)
                || read::manifest(view, name, &digest)?.is_some_and(|it| it.is_cached);
            if is_pulled_here
                && !used.workloads.is_empty()
                && image.by_repository.len() < ATTRIBUTED_MAX
            {
                merge(
                    &mut image.by_repository.entry(name.clone()).or_default().names,
                    &used.workloads,
                );
            }
        }
        if !is_found {
            absent_tags.push(names);
        }
    }
    let alone = absent_tags
        .iter()
        .filter(|names| !absent_digests.contains(*names));
    let unresolved = Unresolved {
        all: absent_tags.len() as u64,
        without_digest: alone.count() as u64,
    };
    Ok((images, unresolved))
}

/// Records where an absent image would be stored, so that a search of other repositories ignores it.
fn locate<'a>(
    image: &mut InUseImage,
    source: &InUseSource,
    names: impl Iterator<Item = &'a String>,
) {
    for name in names {
        if name.parse::<RepositoryName>().is_ok()
            && in_use::covers(source, name)
            && image.by_repository.len() < ATTRIBUTED_MAX
        {
            image.by_repository.entry(name.clone()).or_default();
        }
    }
}

fn add<'a>(
    images: &'a mut BTreeMap<String, InUseImage>,
    digest: &str,
    used: &ImageUse,
) -> &'a mut InUseImage {
    let image = images
        .entry(digest.to_owned())
        .or_insert_with(|| InUseImage {
            is_pending: true,
            ..InUseImage::default()
        });
    image.is_pending &= used.is_pending;
    merge(&mut image.workloads, &used.workloads);
    image
}

/// Adds names to a short, sorted list.
pub(super) fn merge(known: &mut Vec<String>, added: &[String]) {
    known.extend_from_slice(added);
    known.sort_unstable();
    known.dedup();
    known.truncate(WORKLOADS_MAX);
}
