//! Resolves the references of a report to digests.

use std::collections::{BTreeMap, HashMap};

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{in_use, read, trash};
use roadstead_proto::rpc::state::{InUseImage, InUseSource};

use super::limits::{REPOSITORIES_PER_PAGE, TRASHED_MAX, WORKLOAD_BYTES_MAX, WORKLOADS_MAX};
use super::reference::Reference;

fn last_component(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

/// Returns whether `name` is `suffix`, possibly under a prefix.
fn ends_with(name: &str, suffix: &str) -> bool {
    name.strip_suffix(suffix)
        .is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('/'))
}

/// Returns the source's repositories by their last path component.
fn repositories(
    view: &dyn View,
    source: &InUseSource,
) -> Result<HashMap<String, Vec<String>>, Fault> {
    let (mut found, mut last) = (HashMap::<_, Vec<_>>::new(), None);
    loop {
        let mut page = read::repositories(view, last.as_deref(), REPOSITORIES_PER_PAGE)?;
        for name in page
            .items
            .iter()
            .filter(|name| in_use::covers(source, name))
        {
            found
                .entry(last_component(name).to_owned())
                .or_default()
                .push(name.clone());
        }
        if !page.has_more {
            return Ok(found);
        }
        last = page.items.pop();
    }
}

/// Returns the digests with their workloads, and the number of tags that were not found.
///
/// Caches, replicas and mirrors add or strip a prefix, so a tag is looked up in every repository
/// whose name differs from the reported one only by that. Protecting too much is harmless.
pub(super) fn digests(
    view: &dyn View,
    source: &InUseSource,
    references: Vec<(Reference, Vec<String>)>,
) -> Result<(BTreeMap<String, InUseImage>, u64), Fault> {
    let repositories = repositories(view, source)?;
    let (mut images, mut unresolved) = (BTreeMap::<_, InUseImage>::new(), 0);
    for (reference, mut workloads) in references {
        let mut digests = Vec::new();
        match &reference {
            Reference::Digest(digest) => digests.push(digest.to_string()),
            Reference::Tag(names, tag) => {
                let path = &names[0];
                for name in repositories.get(last_component(path)).into_iter().flatten() {
                    if names.contains(name) || ends_with(name, path) || ends_with(path, name) {
                        digests.extend(read::tag(view, name, tag.as_str())?.map(|row| row.digest));
                    }
                }
            }
        }
        unresolved += u64::from(digests.is_empty());
        workloads.retain(|it| {
            !it.is_empty() && it.len() <= WORKLOAD_BYTES_MAX && !it.contains(char::is_control)
        });
        for digest in digests {
            let known = &mut images.entry(digest).or_default().workloads;
            known.extend(workloads.iter().cloned());
            known.sort_unstable();
            known.dedup();
            known.truncate(WORKLOADS_MAX);
        }
    }
    Ok((images, unresolved))
}

/// Returns the first few of these images that are in the trash. They may have been removed between
/// their deployment and this report.
pub(super) fn trashed(
    view: &dyn View,
    source: &InUseSource,
    images: &BTreeMap<String, InUseImage>,
) -> Result<Vec<String>, Fault> {
    let (mut found, mut next) = (Vec::new(), Some(Vec::new()));
    while let Some(from) = next.filter(|_| found.len() < TRASHED_MAX) {
        let page = trash::entries(view, &from, u64::MAX)?;
        let used = page.items.iter().filter(|it| {
            it.tag.is_empty()
                && images.contains_key(&it.digest)
                && in_use::covers(source, &it.repository)
        });
        found.extend(used.map(|it| format!("{}@{}", it.repository, it.digest)));
        next = page.next;
    }
    found.truncate(TRASHED_MAX);
    Ok(found)
}
