//! The references within one repository, on which removals are simulated by reference counting.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use prost::Message;
use roadstead_proto::rpc::metadata::Removal;
use roadstead_proto::rpc::policy::ExpiredTag;
use roadstead_proto::rpc::state::Activity;

use super::Expiry;
use crate::limits::REMOVALS_PER_TAG_MAX;
use crate::metadata::keys::{self, Prefix};
use crate::metadata::limits::ROWS_PER_SCAN;
use crate::metadata::retention::{attached_to, is_alias};
use crate::metadata::view::ViewExt;
use crate::metadata::{Fault, View};

/// The position of a digest in [`Graph::nodes`].
type Id = usize;

/// A tag and its manifest.
pub(super) struct Tagged {
    pub(super) name: String,
    pub(super) pushed_at_ms: Option<u64>,
    pub(super) pushed_at_unix_ms: u64,
    manifest: Id,
}

/// A manifest or blob.
#[derive(Default)]
struct Node {
    digest: Rc<str>,
    is_manifest: bool,
    has_subject: bool,
    /// Whether it has a referrer or an attached tag, either of which may be a signature.
    has_attachment: bool,
    tags: u32,
    /// Its tags that are not attached to a manifest.
    ordinary_tags: u32,
    references: u32,
    contents: Box<[Id]>,
}

#[derive(Default)]
pub(super) struct Graph {
    ids: HashMap<Rc<str>, Id>,
    nodes: Vec<Node>,
    referrers: HashMap<Id, Vec<Id>>,
    /// Signature and attestation tags, by the manifest that they are attached to.
    attached: HashMap<Id, Vec<Tagged>>,
    /// Tags that are named after their own manifest, and so do not hold it.
    aliases: HashMap<Id, Tagged>,
    activity: HashMap<Id, Activity>,
}

impl Graph {
    /// Reads a repository. Returns its tags, except those that are attached to a manifest.
    pub(super) fn load(
        view: &dyn View,
        repository: &str,
        is_pinned: impl Fn(&str) -> bool,
    ) -> Result<(Self, Vec<Tagged>), Fault> {
        let mut graph = Self::default();
        for_each(view, &keys::manifests(repository), |digest, row| {
            let id = graph.id(digest);
            graph.nodes[id].is_manifest = !row.deleting;
            if !row.subject.is_empty() {
                let subject = graph.id(&row.subject);
                graph.nodes[subject].has_attachment = true;
                graph.referrers.entry(subject).or_default().push(id);
            }
        })?;
        for (&subject, referrers) in &graph.referrers {
            for &referrer in referrers {
                graph.nodes[referrer].has_subject = graph.nodes[subject].is_manifest;
            }
        }
        for_each(
            view,
            &keys::policy::contents_in(repository),
            |digest, row| {
                let contents: Box<[Id]> = row.digests.iter().map(|it| graph.id(it)).collect();
                for &content in &contents {
                    graph.nodes[content].references += 1;
                }
                let id = graph.id(digest);
                graph.nodes[id].contents = contents;
            },
        )?;
        for_each(
            view,
            &keys::policy::activity_in(repository),
            |digest, row| {
                let id = graph.id(digest);
                graph.activity.insert(id, row);
            },
        )?;
        let mut tags = Vec::new();
        for_each(view, &keys::tags(repository), |name, row| {
            let manifest = graph.id(&row.digest);
            if !graph.nodes[manifest].is_manifest {
                return;
            }
            graph.nodes[manifest].tags += 1;
            let tag = Tagged {
                name: name.to_owned(),
                pushed_at_ms: row.pushed_at_ms,
                pushed_at_unix_ms: row.updated_at_unix_ms,
                manifest,
            };
            match attached_to(name) {
                None => {
                    graph.nodes[manifest].ordinary_tags += 1;
                    tags.push(tag);
                }
                Some(_) if is_alias(name, &row.digest) => {
                    // As after a push by digest, the client may be about to push an index.
                    let used = graph.activity.entry(manifest).or_default();
                    let pushed_at_ms = tag.pushed_at_ms.unwrap_or_default();
                    used.repushed_at_ms = used.repushed_at_ms.max(pushed_at_ms);
                    if !is_pinned(name) {
                        graph.aliases.insert(manifest, tag);
                    }
                }
                Some(subject) => {
                    let subject = graph.id(&subject);
                    graph.nodes[subject].has_attachment = true;
                    if !is_pinned(name) {
                        graph.attached.entry(subject).or_default().push(tag);
                    }
                }
            }
        })?;
        Ok((graph, tags))
    }

    fn id(&mut self, digest: &str) -> Id {
        if let Some(id) = self.ids.get(digest) {
            return *id;
        }
        let (id, digest) = (self.nodes.len(), Rc::<str>::from(digest));
        self.ids.insert(Rc::clone(&digest), id);
        self.nodes.push(Node {
            digest,
            ..Node::default()
        });
        id
    }

    /// A manifest and its children at any depth.
    fn image(&self, root: Id) -> Vec<Id> {
        let (mut image, mut visited, mut next) = (vec![root], HashSet::new(), 0);
        while let Some(&id) = image.get(next) {
            next += 1;
            let contents = self.nodes[id].contents.iter().copied();
            image.extend(contents.filter(|&it| self.nodes[it].is_manifest && visited.insert(it)));
        }
        image
    }

    /// Drops from `expired` the tags of each index whose signature may cover a tag that stays.
    pub(super) fn keep_signed_indexes(&self, expired: &mut Vec<Tagged>) {
        let mut remaining: Vec<u32> = self.nodes.iter().map(|it| it.ordinary_tags).collect();
        for tag in expired.iter() {
            remaining[tag.manifest] -= 1;
        }
        expired.retain(|tag| {
            !self.nodes[tag.manifest].has_attachment
                || remaining[tag.manifest] > 0
                || self
                    .image(tag.manifest)
                    .iter()
                    .all(|&it| remaining[it] == 0)
        });
    }

    /// The most recent activity of a tag's manifest and its children at any depth.
    pub(super) fn image_activity(&self, tag: &Tagged) -> Activity {
        let mut latest = Activity::default();
        for id in self.image(tag.manifest) {
            if let Some(row) = self.activity.get(&id) {
                latest.pulled_at_ms = latest.pulled_at_ms.max(row.pulled_at_ms);
                latest.pulled_at_unix_ms = latest.pulled_at_unix_ms.max(row.pulled_at_unix_ms);
                latest.repushed_at_ms = latest.repushed_at_ms.max(row.repushed_at_ms);
            }
        }
        latest
    }

    /// Removes a tag, and then each manifest that loses its last tag, index and subject.
    pub(super) fn remove(
        &mut self,
        view: &dyn View,
        repository: &str,
        tag: Tagged,
    ) -> Result<Expiry, Fault> {
        let mut summary = ExpiredTag {
            tag: tag.name.clone(),
            digest: self.nodes[tag.manifest].digest.to_string(),
            pushed_at_unix_ms: tag.pushed_at_unix_ms,
            pulled_at_unix_ms: self.image_activity(&tag).pulled_at_unix_ms,
            ..ExpiredTag::default()
        };
        let mut pending = vec![tag.manifest];
        let mut removals = vec![self.untag(tag)];
        while removals.len() < REMOVALS_PER_TAG_MAX
            && let Some(id) = pending.pop()
        {
            let node = &self.nodes[id];
            let is_tagged = node.tags > u32::from(self.aliases.contains_key(&id));
            if !node.is_manifest || node.has_subject || is_tagged || node.references > 0 {
                continue;
            }
            if let Some(alias) = self.aliases.remove(&id) {
                summary.attached_tags.push(alias.name.clone());
                removals.push(self.untag(alias));
            }
            let node = &mut self.nodes[id];
            node.is_manifest = false;
            for content in std::mem::take(&mut node.contents) {
                let node = &mut self.nodes[content];
                node.references -= 1;
                if node.references == 0 {
                    let counted = view.row(&keys::policy::counted(&node.digest, repository))?;
                    summary.size += counted.unwrap_or_default().value;
                    pending.push(content);
                }
            }
            removals.push(self.removal(id));
            summary.manifests += 1;
            for referrer in self.referrers.remove(&id).unwrap_or_default() {
                self.nodes[referrer].has_subject = false;
                pending.push(referrer);
            }
            let attached = self.attached.remove(&id).unwrap_or_default();
            for tag in attached
                .into_iter()
                .take(REMOVALS_PER_TAG_MAX.saturating_sub(removals.len()))
            {
                pending.push(tag.manifest);
                summary.attached_tags.push(tag.name.clone());
                removals.push(self.untag(tag));
            }
        }
        Ok(Expiry {
            tag: summary,
            removals,
        })
    }

    fn untag(&mut self, tag: Tagged) -> Removal {
        self.nodes[tag.manifest].tags -= 1;
        let mut removal = self.removal(tag.manifest);
        removal.used_at_ms = removal.used_at_ms.max(tag.pushed_at_ms.unwrap_or_default());
        removal.tag = tag.name;
        removal
    }

    fn removal(&self, id: Id) -> Removal {
        let used = self.activity.get(&id);
        Removal {
            tag: String::new(),
            digest: self.nodes[id].digest.to_string(),
            used_at_ms: used.map_or(0, |row| row.pulled_at_ms.max(row.repushed_at_ms)),
        }
    }
}

/// Visits each row under a prefix with the last part of its key.
fn for_each<R: Message + Default>(
    view: &dyn View,
    prefix: &Prefix<R>,
    mut visit: impl FnMut(&str, R),
) -> Result<(), Fault> {
    let mut last = String::new();
    loop {
        let page = view.rows(prefix, &prefix.behind(&last), ROWS_PER_SCAN)?;
        let is_last = page.len() < ROWS_PER_SCAN;
        for (key, row) in page {
            last = keys::last_part(&key);
            visit(&last, row);
        }
        if is_last {
            return Ok(());
        }
    }
}
