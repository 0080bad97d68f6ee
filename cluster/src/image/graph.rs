//! The reference graph of one repository. Removals are simulated on it by reference counting.

mod load;

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use roadstead_proto::rpc::metadata::Removal;
use roadstead_proto::rpc::policy::ExpiredTag;
use roadstead_proto::rpc::state::Activity;

use super::{Deletion, Holds, Image};
use crate::limits::REMOVALS_PER_TAG_MAX;
use crate::metadata::state::keys;
use crate::metadata::state::view::{ViewExt, for_each};
use crate::metadata::{Fault, View};
use crate::retention::Expiry;

/// The position of a digest in [`Graph::nodes`].
type Id = usize;

/// A tag and its manifest.
#[derive(Clone)]
pub(crate) struct Tagged {
    pub(crate) name: String,
    /// The tag's arrival in cluster time. Absent if the tag was imported, or pushed at feature
    /// level 1.
    pub(crate) arrived_at_ms: Option<u64>,
    pub(crate) updated_at_unix_ms: u64,
    /// See [`crate::retention::push_time`].
    pub(crate) push_time: Option<u64>,
    /// Whether the tag was last pushed to this registry, so that its arrival time is its push time.
    pub(crate) is_local: bool,
    manifest: Id,
}

#[cfg(test)]
impl Tagged {
    /// Returns a copied tag of a new manifest.
    pub(crate) fn sample(graph: &mut Graph, name: &str, push_time: Option<u64>) -> Self {
        Self {
            name: name.to_owned(),
            arrived_at_ms: None,
            updated_at_unix_ms: 0,
            push_time,
            is_local: false,
            manifest: graph.id(name),
        }
    }
}

/// A manifest or blob.
#[derive(Default)]
struct Node {
    digest: Rc<str>,
    is_manifest: bool,
    has_subject: bool,
    /// Whether it has a referrer or an attached tag, either of which may be a signature.
    has_attachment: bool,
    is_in_use: bool,
    is_restored: bool,
    unheld_since_ms: Option<u64>,
    pushed_at_unix_ms: u64,
    tags: u32,
    /// The number of its tags that are not attached to another manifest.
    ordinary_tags: u32,
    references: u32,
    contents: Box<[Id]>,
}

#[derive(Default)]
pub(crate) struct Graph {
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

    /// Returns a manifest and its children at any depth.
    fn image(&self, root: Id) -> Vec<Id> {
        let (mut image, mut visited, mut next) = (vec![root], HashSet::new(), 0);
        while let Some(&id) = image.get(next) {
            next += 1;
            let contents = self.nodes[id].contents.iter().copied();
            image.extend(contents.filter(|&it| self.nodes[it].is_manifest && visited.insert(it)));
        }
        image
    }

    /// Returns why a manifest is needed. Every removal that the registry initiates is decided here.
    fn holds(&self, id: Id) -> Holds {
        let node = &self.nodes[id];
        let is_tagged = |part: &Id| *part != id && self.nodes[*part].ordinary_tags > 0;
        Holds {
            by_tag: node.tags > u32::from(self.aliases.contains_key(&id)),
            by_index: node.references > 0,
            by_subject: node.has_subject,
            by_platform: node.has_attachment && self.image(id).iter().any(is_tagged),
            by_use: self.is_in_use(id),
        }
    }

    fn is_in_use(&self, id: Id) -> bool {
        self.nodes[id].is_restored
            || self
                .image(id)
                .iter()
                .any(|part| self.nodes[*part].is_in_use)
    }

    /// Returns whether a tag's image is in use or was restored recently.
    pub(crate) fn is_protected(&self, tag: &Tagged) -> bool {
        self.is_in_use(tag.manifest)
    }

    /// Returns whether a tag's manifest is attached to another that is stored.
    pub(crate) fn is_referrer(&self, tag: &Tagged) -> bool {
        self.nodes[tag.manifest].has_subject
    }

    /// Returns whether an index lists a tag's manifest.
    pub(crate) fn is_listed(&self, tag: &Tagged) -> bool {
        self.nodes[tag.manifest].references > 0
    }

    /// Lets recently restored manifests be removed.
    pub(crate) fn forget_restores(&mut self) {
        self.nodes
            .iter_mut()
            .for_each(|node| node.is_restored = false);
    }

    /// Returns whether any manifest was restored recently.
    pub(crate) fn has_restores(&self) -> bool {
        self.nodes.iter().any(|node| node.is_restored)
    }

    pub(super) fn describe(&self, root: Id) -> Option<Image> {
        let node = Some(&self.nodes[root]).filter(|node| node.is_manifest)?;
        let manifests = self.nodes.iter().filter(|node| node.is_manifest);
        let mut members: Vec<_> = manifests.map(|node| node.digest.to_string()).collect();
        members.sort_unstable();
        let used = self.activity_of(root);
        let own = self.activity.get(&root).copied().unwrap_or_default();
        let attached = self.attached.get(&root).into_iter().flatten();
        Some(Image {
            holds: self.holds(root),
            used,
            needed: if node.has_attachment { used } else { own },
            members,
            attached_tags: attached.map(|tag| self.tag_removal(tag)).collect(),
        })
    }

    /// Stops counting the tags in `expired`, except those of an index whose signature may cover a
    /// remaining tag. Such tags are kept, and dropped from `expired`.
    pub(crate) fn keep_signed_indexes(&mut self, expired: &mut Vec<Tagged>) {
        for tag in expired.iter() {
            self.nodes[tag.manifest].ordinary_tags -= 1;
        }
        let is_needed = |tag: &mut Tagged| {
            self.nodes[tag.manifest].ordinary_tags == 0 && self.holds(tag.manifest).by_platform
        };
        let kept: Vec<_> = expired.extract_if(.., is_needed).collect();
        for tag in kept {
            self.nodes[tag.manifest].ordinary_tags += 1;
        }
    }

    /// Returns the digest that a tag points to.
    pub(crate) fn digest(&self, tag: &Tagged) -> &str {
        &self.nodes[tag.manifest].digest
    }

    /// Returns the most recent activity of a tag's manifest and its children at any depth.
    pub(crate) fn image_activity(&self, tag: &Tagged) -> Activity {
        self.activity_of(tag.manifest)
    }

    fn activity_of(&self, root: Id) -> Activity {
        let mut latest = Activity::default();
        for id in self.image(root) {
            if let Some(row) = self.activity.get(&id) {
                latest.pulled_at_ms = latest.pulled_at_ms.max(row.pulled_at_ms);
                latest.pulled_at_unix_ms = latest.pulled_at_unix_ms.max(row.pulled_at_unix_ms);
                latest.repushed_at_ms = latest.repushed_at_ms.max(row.repushed_at_ms);
            }
        }
        latest
    }

    /// Removes a tag, and then each manifest that loses its last tag, index and subject.
    pub(crate) fn remove(
        &mut self,
        view: &dyn View,
        repository: &str,
        tag: &Tagged,
    ) -> Result<Expiry, Fault> {
        let summary = ExpiredTag {
            tag: tag.name.clone(),
            pushed_at_unix_ms: tag.push_time.unwrap_or(tag.updated_at_unix_ms),
            ..self.summary(tag.manifest)
        };
        let removals = vec![self.untag(tag)];
        self.release(
            view,
            repository,
            tag.manifest,
            false,
            Expiry {
                tag: summary,
                removals,
            },
        )
    }

    /// Removes the images that nothing has held or used since the cluster time `before_ms`.
    pub(crate) fn remove_untagged(
        &mut self,
        view: &dyn View,
        repository: &str,
        before_ms: u64,
    ) -> Result<Vec<Expiry>, Fault> {
        let mut expired = Vec::new();
        for id in 0..self.nodes.len() {
            let node = &self.nodes[id];
            let Some(since_ms) = node
                .unheld_since_ms
                .filter(|it| node.is_manifest && *it <= before_ms)
            else {
                continue;
            };
            let used = self.activity_of(id);
            if self.holds(id).any() || used.pulled_at_ms.max(used.repushed_at_ms) > before_ms {
                continue;
            }
            let start = Expiry {
                tag: self.summary(id),
                removals: Vec::new(),
            };
            let mut expiry = self.release(view, repository, id, false, start)?;
            if let Some(own) = expiry.removals.first_mut() {
                own.is_untagged = true;
                own.used_at_ms = own.used_at_ms.max(since_ms);
            }
            expired.push(expiry);
        }
        Ok(expired)
    }

    /// Removes an image with all its tags, whatever holds it. Returns `None` if it is already gone.
    pub(super) fn delete(
        &mut self,
        view: &dyn View,
        repository: &str,
        digest: &str,
    ) -> Result<Option<Deletion>, Fault> {
        let id = self.id(digest);
        if !self.nodes[id].is_manifest {
            return Ok(None);
        }
        let mut tags = Vec::new();
        for_each(
            view,
            &keys::tags_of(repository, digest),
            Vec::new(),
            |key, _| {
                let tag = keys::last_part(key);
                let row = view.row(&keys::tag(repository, &tag))?.unwrap_or_default();
                tags.push(Removal {
                    tag,
                    used_at_ms: row.pushed_at_ms.unwrap_or(0),
                    ..self.removal(id)
                });
                Ok(())
            },
        )?;
        self.aliases.remove(&id);
        self.attached
            .values_mut()
            .for_each(|all| all.retain(|tag| tag.manifest != id));
        (self.nodes[id].tags, self.nodes[id].ordinary_tags) = (0, 0);
        let start = Expiry {
            tag: ExpiredTag::default(),
            removals: Vec::new(),
        };
        let Expiry { tag, removals } = self.release(view, repository, id, true, start)?;
        Ok(Some(Deletion {
            digest: digest.to_owned(),
            tags,
            parts: removals,
            manifests: tag.manifests,
            size: tag.size,
        }))
    }

    fn summary(&self, id: Id) -> ExpiredTag {
        ExpiredTag {
            digest: self.nodes[id].digest.to_string(),
            pushed_at_unix_ms: self.nodes[id].pushed_at_unix_ms,
            pulled_at_unix_ms: self.activity_of(id).pulled_at_unix_ms,
            ..ExpiredTag::default()
        }
    }

    /// Removes `root` if it is forced or nothing holds it, and then each manifest that loses its
    /// last hold. Adds the removals to `expiry`.
    fn release(
        &mut self,
        view: &dyn View,
        repository: &str,
        root: Id,
        is_forced: bool,
        expiry: Expiry,
    ) -> Result<Expiry, Fault> {
        let Expiry {
            tag: mut summary,
            mut removals,
        } = expiry;
        let mut pending = vec![root];
        while removals.len() < REMOVALS_PER_TAG_MAX
            && let Some(id) = pending.pop()
        {
            if !self.nodes[id].is_manifest || !(is_forced && id == root) && self.holds(id).any() {
                continue;
            }
            if let Some(alias) = self.aliases.remove(&id) {
                summary.attached_tags.push(alias.name.clone());
                removals.push(self.untag(&alias));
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
                removals.push(self.untag(&tag));
            }
        }
        Ok(Expiry {
            tag: summary,
            removals,
        })
    }

    fn untag(&mut self, tag: &Tagged) -> Removal {
        self.nodes[tag.manifest].tags -= 1;
        self.tag_removal(tag)
    }

    fn tag_removal(&self, tag: &Tagged) -> Removal {
        let mut removal = self.removal(tag.manifest);
        removal.used_at_ms = removal.used_at_ms.max(tag.arrived_at_ms.unwrap_or(0));
        removal.tag.clone_from(&tag.name);
        removal
    }

    fn removal(&self, id: Id) -> Removal {
        let used = self.activity.get(&id);
        Removal {
            tag: String::new(),
            digest: self.nodes[id].digest.to_string(),
            used_at_ms: used.map_or(0, |row| row.pulled_at_ms.max(row.repushed_at_ms)),
            is_untagged: false,
        }
    }
}
