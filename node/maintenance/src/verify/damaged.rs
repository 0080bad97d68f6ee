//! Finds the blobs that are marked damaged, and the images that need them.
//!
//! It reads only this node's copy of the metadata, so it works on any node and without a quorum.

use roadstead_cluster::boxed;
use std::collections::{BTreeSet, HashSet};

use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Error, Metadata, garbage, read, trash};
use roadstead_proto::rpc::admin::DamagedBlob;
use roadstead_proto::rpc::state::Blob;

use super::limits::{
    DAMAGED_HOLDERS_MAX, DAMAGED_IMAGES_NAMED, DAMAGED_LISTED_MAX, DAMAGED_MANIFESTS_MAX,
    SURVEYED_PER_STEP,
};

/// A damaged blob that an image or the trash needs.
#[derive(Debug)]
pub struct Damaged {
    pub(crate) digest: String,
    pub(crate) blob: Blob,
    /// The first few repositories that link it.
    pub(super) linked: Vec<String>,
    /// The first few images that need it, by tag if they have one.
    pub images: Vec<String>,
    /// The first few repositories whose trash references it.
    pub(crate) trash: Vec<String>,
}

impl Damaged {
    /// Returns `None` if the blob is intact, or is garbage that awaits collection.
    pub fn read(view: &dyn View, digest: &str) -> Result<Option<Self>, Fault> {
        let Some(blob) = garbage::blob(view, digest)?.filter(|it| it.damaged) else {
            return Ok(None);
        };
        let linked = read::holders_of_blob(view, digest, DAMAGED_HOLDERS_MAX)?;
        let damaged = Self {
            digest: digest.to_owned(),
            blob,
            images: images(view, &linked, digest)?,
            trash: trash::holders_of(view, digest, DAMAGED_HOLDERS_MAX)?,
            linked,
        };
        Ok((damaged.is_live() || !damaged.trash.is_empty()).then_some(damaged))
    }

    /// Whether an image outside the trash needs the blob, or may do so in a repository that was not
    /// searched.
    fn is_live(&self) -> bool {
        !self.images.is_empty() || self.linked.len() == DAMAGED_HOLDERS_MAX
    }
}

/// Follows the references to a blob up to the tags.
fn images(view: &dyn View, repositories: &[String], blob: &str) -> Result<Vec<String>, Fault> {
    let (mut images, mut seen) = (BTreeSet::new(), HashSet::new());
    let mut pending = Vec::from_iter(repositories.iter().map(|it| (it, blob.to_owned())));
    while let Some((repository, digest)) = pending.pop() {
        if images.len() >= DAMAGED_IMAGES_NAMED || seen.len() == DAMAGED_MANIFESTS_MAX {
            break;
        } else if !seen.insert((repository, digest.clone())) {
            continue;
        }
        let named = |prefix| {
            let found = view.keys(&prefix, &[], DAMAGED_IMAGES_NAMED)?;
            Ok::<Vec<_>, Fault>(found.iter().map(|key| keys::last_part(key)).collect())
        };
        let tags = named(keys::tags_of(repository, &digest))?;
        let parents = named(keys::references(repository, &digest))?;
        if tags.is_empty() && parents.is_empty() && digest != blob {
            images.insert(format!("{repository}@{digest}"));
        }
        images.extend(tags.iter().map(|tag| format!("{repository}:{tag}")));
        pending.extend(parents.into_iter().map(|parent| (repository, parent)));
    }
    Ok(images.into_iter().take(DAMAGED_IMAGES_NAMED).collect())
}

/// A scan of all blob records for damaged ones.
pub(super) struct Scan {
    /// `None` after the last page.
    from: Option<Vec<u8>>,
    found: Vec<String>,
    blobs: u32,
}

impl Scan {
    pub(super) fn new() -> Self {
        Self {
            from: Some(Vec::new()),
            found: Vec::new(),
            blobs: 0,
        }
    }

    pub(super) async fn next(&mut self, metadata: &Metadata) -> Result<Option<Damaged>, Error> {
        loop {
            tokio::task::yield_now().await;
            if let Some(digest) = self.found.pop() {
                match metadata.read_local(|view| Damaged::read(view, &digest))? {
                    None => continue,
                    damaged => return Ok(damaged),
                }
            }
            let Some(from) = self.from.take() else {
                return Ok(None);
            };
            let page =
                metadata.read_local(|view| garbage::blobs(view, &from, SURVEYED_PER_STEP))?;
            self.from = page.next;
            self.blobs = self.blobs.saturating_add(page.items.len() as u32);
            let damaged = page.items.into_iter().filter(|(_, blob)| blob.damaged);
            self.found = damaged.map(|(digest, _)| digest).rev().collect();
        }
    }
}

/// The totals of one scan.
#[derive(Debug, Default)]
pub struct Survey {
    /// All blobs, damaged or not.
    pub(crate) blobs: u32,
    pub in_images: u64,
    /// Damaged blobs that only the trash keeps.
    pub in_trash: u64,
    /// The first few of each kind.
    pub(crate) listed: Vec<Damaged>,
}

impl Survey {
    pub fn summaries(&self) -> Vec<DamagedBlob> {
        let summary = |it: &Damaged| DamagedBlob {
            digest: it.digest.clone(),
            images: it.images.clone(),
            trash: it.trash.clone(),
        };
        self.listed.iter().map(summary).collect()
    }
}

#[boxed]
pub async fn survey(metadata: &Metadata) -> Result<Survey, Error> {
    let (mut scan, mut survey) = (Scan::new(), Survey::default());
    while let Some(damaged) = scan.next(metadata).await? {
        let count = if damaged.is_live() {
            &mut survey.in_images
        } else {
            &mut survey.in_trash
        };
        *count += 1;
        if *count <= DAMAGED_LISTED_MAX as u64 {
            survey.listed.push(damaged);
        }
    }
    survey.blobs = scan.blobs;
    Ok(survey)
}
