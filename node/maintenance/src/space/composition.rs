//! Divides the stored blobs by age, by name and by whether a tag needs them.

use roadstead_cluster::boxed;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use chrono::{DateTime, Datelike, NaiveDate};
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::keys::Prefix;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Error, Metadata, garbage, read, usage};
use tokio::task::yield_now;

use super::limits::{DEPTH_MAX, PAGE, UNTAGGED_MAX};
use super::measure::for_each;

#[derive(Debug, Default)]
pub struct Composition {
    /// The bytes of blobs that untagged images reference, and no tagged image does.
    pub untagged_bytes: u64,
    /// The bytes of all blobs, by the first day of the month in which each was first pushed.
    pub by_month: BTreeMap<NaiveDate, u64>,
}

impl Composition {
    #[boxed]
    pub async fn measure(metadata: &Metadata) -> Result<Self, Error> {
        let mut by_month = BTreeMap::new();
        let blobs = |view: &dyn View, from: &[u8]| garbage::blobs(view, from, PAGE);
        for_each(metadata, blobs, |(_, blob)| {
            let pushed = DateTime::from_timestamp_millis(blob.committed_at_unix_ms.cast_signed());
            let month = pushed.and_then(|time| time.date_naive().with_day(1));
            *by_month.entry(month.unwrap_or_default()).or_default() += blob.size;
        })
        .await?;
        Ok(Self {
            untagged_bytes: untagged_bytes(metadata).await?,
            by_month,
        })
    }
}

/// Returns the first components of the repositories' names with their sizes, largest first.
#[boxed]
pub async fn largest_prefixes(metadata: &Metadata) -> Result<Vec<(String, u64)>, Error> {
    let (mut sizes, mut last) = (BTreeMap::new(), None::<String>);
    loop {
        let next = metadata.read_local(|view| read::repositories(view, last.as_deref(), 1))?;
        let Some(name) = next.items.into_iter().next() else {
            break;
        };
        let first = name.split('/').next().unwrap_or_default().to_owned();
        let row = metadata.read_local(|view| usage::prefix(view, &first))?;
        // A tilde sorts after every character of a name.
        last = Some(if name == first {
            name
        } else {
            format!("{first}/~")
        });
        sizes.insert(first, row.size);
        yield_now().await;
    }
    let mut sizes = Vec::from_iter(sizes);
    sizes.sort_by_key(|(_, size)| Reverse(*size));
    Ok(sizes)
}

async fn untagged_bytes(metadata: &Metadata) -> Result<u64, Error> {
    let mut pending = Vec::new();
    let untagged = |view: &dyn View, from: &[u8]| {
        let mut page = garbage::unheld(view, from, u64::MAX, PAGE, |_| true)?;
        for manifest in std::mem::take(&mut page.items) {
            if !is_needed(view, &manifest.repository, &manifest.digest, 0)? {
                page.items.push(manifest);
            }
        }
        Ok(page)
    };
    for_each(metadata, untagged, |manifest| {
        if pending.len() < UNTAGGED_MAX {
            pending.push((manifest.repository, manifest.digest));
        }
    })
    .await?;

    let (mut visited, mut counted, mut bytes) = (HashSet::new(), HashSet::new(), 0);
    while let Some((repository, digest)) = pending.pop().filter(|_| visited.len() < UNTAGGED_MAX) {
        if !visited.insert((repository.clone(), digest.clone())) {
            continue;
        }
        let contents =
            metadata.read_local(|view| view.row(&keys::contents(&repository, &digest)))?;
        match contents {
            Some(contents) => {
                let children = contents.digests.into_iter();
                pending.extend(children.map(|child| (repository.clone(), child)));
            }
            None if counted.insert(digest.clone()) => {
                bytes += metadata.read_local(|view| unneeded_size(view, &digest))?;
            }
            None => {}
        }
        yield_now().await;
    }
    Ok(bytes)
}

/// Returns the size of a blob, or 0 if a tagged image of any repository needs it.
fn unneeded_size(view: &dyn View, digest: &str) -> Result<u64, Fault> {
    let is_needed_in = |repository: &str| is_contained_in_needed(view, repository, digest, 0);
    if any_name(view, &keys::holders_of_blob(digest), is_needed_in)? {
        return Ok(0);
    }
    Ok(garbage::blob(view, digest)?.map_or(0, |blob| blob.size))
}

/// Returns whether a manifest has a tag, or belongs to an image that has one.
fn is_needed(view: &dyn View, repository: &str, digest: &str, depth: u8) -> Result<bool, Fault> {
    let Some(manifest) = read::manifest(view, repository, digest)? else {
        return Ok(false);
    };
    Ok(depth == DEPTH_MAX
        || view.any(&keys::tags_of(repository, digest))?
        || is_contained_in_needed(view, repository, digest, depth)?
        || !manifest.subject.is_empty()
            && is_needed(view, repository, &manifest.subject, depth + 1)?)
}

fn is_contained_in_needed(
    view: &dyn View,
    repository: &str,
    digest: &str,
    depth: u8,
) -> Result<bool, Fault> {
    let needs_it = |manifest: &str| is_needed(view, repository, manifest, depth + 1);
    any_name(view, &keys::references(repository, digest), needs_it)
}

/// Returns whether the last part of any key under a prefix satisfies a condition.
fn any_name<R>(
    view: &dyn View,
    prefix: &Prefix<R>,
    holds: impl Fn(&str) -> Result<bool, Fault>,
) -> Result<bool, Fault> {
    let mut from = Vec::new();
    loop {
        let page = view.keys(prefix, &from, PAGE)?;
        for key in &page {
            if holds(&keys::last_part(key))? {
                return Ok(true);
            }
        }
        match page.get(PAGE - 1) {
            Some(key) => from = keys::after(key),
            None => return Ok(false),
        }
    }
}
