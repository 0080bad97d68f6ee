//! Reads a [`Graph`] from the metadata: a whole repository, or one image.

use std::collections::HashSet;

use prost::Message;
use roadstead_proto::media_type::{DOCKER_MANIFEST, OCI_IMAGE_MANIFEST};
use roadstead_proto::rpc::state::Tag;

use super::{Graph, Id, Tagged};
use crate::image::protection::is_restored;
use crate::limits::IMAGE_PARTS_MAX;
use crate::metadata::content::activity;
use crate::metadata::policies::in_use;
use crate::metadata::policies::retention::{attached_to, is_alias};
use crate::metadata::state::keys::Prefix;
use crate::metadata::state::view::ViewExt;
use crate::metadata::state::{keys, read, view};
use crate::metadata::{Fault, View};
use crate::retention::push_time;

/// The maximum number of tags read for each manifest of an image.
const TAGS_READ: usize = 16;

impl Graph {
    /// Reads a repository. Returns its tags, except those that are attached to a manifest.
    pub(crate) fn load(
        view: &dyn View,
        repository: &str,
        is_pinned: impl Fn(&str) -> bool,
    ) -> Result<(Self, Vec<Tagged>), Fault> {
        let mut graph = Self::default();
        for_each(view, &keys::manifests(repository), |digest, row| {
            let id = graph.id(digest);
            let node = &mut graph.nodes[id];
            node.is_manifest = !row.deleting;
            node.unheld_since_ms = row.unheld_since_ms;
            node.pushed_at_unix_ms = row.pushed_at_unix_ms;
            if !row.subject.is_empty() {
                let subject = graph.id(&row.subject);
                graph.add_referrer(subject, id);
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
        graph.read_protection(view, repository)?;
        let mut tags = Vec::new();
        for_each(view, &keys::tags(repository), |name, row| {
            tags.extend(graph.add_tag(name, &row, &is_pinned));
        })?;
        Ok((graph, tags))
    }

    /// Reads one manifest with its children and referrers. The counts of tags and references only
    /// distinguish zero from nonzero, so the result cannot be used to simulate removals.
    pub(in crate::image) fn around(
        view: &dyn View,
        repository: &str,
        digest: &str,
    ) -> Result<(Self, Id), Fault> {
        let mut graph = Self::default();
        let root = graph.id(digest);
        let (mut pending, mut visited) = (vec![root], HashSet::new());
        while visited.len() < IMAGE_PARTS_MAX
            && let Some(id) = pending.pop()
        {
            if visited.insert(id) {
                pending.extend(graph.read_manifest(view, repository, id)?);
            }
        }
        graph.read_protection(view, repository)?;
        Ok((graph, root))
    }

    /// Marks the manifests that are in use or were restored recently.
    fn read_protection(&mut self, view: &dyn View, repository: &str) -> Result<(), Fault> {
        for (id, activity) in &self.activity {
            self.nodes[*id].is_restored = is_restored(view, activity)?;
        }
        if in_use::has_sources(view)? {
            for node in self.nodes.iter_mut().filter(|node| node.is_manifest) {
                node.is_in_use = !in_use::users(view, repository, &node.digest)?.is_empty();
            }
        }
        Ok(())
    }

    /// Adds a manifest to the graph and returns its children and referrers.
    fn read_manifest(
        &mut self,
        view: &dyn View,
        repository: &str,
        id: Id,
    ) -> Result<Vec<Id>, Fault> {
        let digest = self.nodes[id].digest.to_string();
        let Some(row) = read::manifest(view, repository, &digest)? else {
            return Ok(Vec::new());
        };
        let exists = |it: &str| Ok::<_, Fault>(read::manifest(view, repository, it)?.is_some());
        let mut has_subject = !row.subject.is_empty() && exists(&row.subject)?;
        for key in view.keys(&keys::tags_of(repository, &digest), &[], TAGS_READ)? {
            let name = keys::last_part(&key);
            if !is_alias(&name, &digest) {
                self.nodes[id].tags += 1;
                match attached_to(&name) {
                    Some(subject) => has_subject |= exists(&subject)?,
                    None => self.nodes[id].ordinary_tags += 1,
                }
            }
        }
        let attached = keys::tags_beginning(repository, &digest.replacen(':', "-", 1));
        for (key, row) in view.rows(&attached, &[], TAGS_READ)? {
            let name = keys::last_part(&key);
            if attached_to(&name).is_some() && !is_alias(&name, &row.digest) {
                let tag = self.tagged(&name, &row);
                let used = activity::of(view, repository, &row.digest)?;
                self.activity.insert(tag.manifest, used);
                self.nodes[id].has_attachment = true;
                self.attached.entry(id).or_default().push(tag);
            }
        }
        let mut parts = Vec::new();
        if !matches!(&*row.media_type, OCI_IMAGE_MANIFEST | DOCKER_MANIFEST) {
            let contents = view.row(&keys::contents(repository, &digest))?;
            let digests = contents.unwrap_or_default().digests;
            parts.extend(digests.iter().map(|it| self.id(it)));
        }
        let node = &mut self.nodes[id];
        node.is_manifest = true;
        node.has_subject = has_subject;
        node.references = u32::from(view.any(&keys::references(repository, &digest))?);
        node.contents = parts.as_slice().into();
        for key in view.keys(&keys::referrers(repository, &digest), &[], IMAGE_PARTS_MAX)? {
            let referrer = self.id(&keys::last_part(&key));
            self.add_referrer(id, referrer);
            parts.push(referrer);
        }
        self.activity
            .insert(id, activity::of(view, repository, &digest)?);
        Ok(parts)
    }

    fn add_referrer(&mut self, subject: Id, referrer: Id) {
        self.nodes[subject].has_attachment = true;
        self.referrers.entry(subject).or_default().push(referrer);
    }

    fn tagged(&mut self, name: &str, row: &Tag) -> Tagged {
        let push_time = push_time(row);
        Tagged {
            name: name.to_owned(),
            arrived_at_ms: row.pushed_at_ms,
            updated_at_unix_ms: row.updated_at_unix_ms,
            push_time,
            is_local: row.pushed_at_ms.is_some() && !row.is_replica && row.origin_unix_ms.is_none(),
            manifest: self.id(&row.digest),
        }
    }

    /// Adds a tag to the graph. Returns it unless it is attached to a manifest or its own manifest
    /// is absent.
    fn add_tag(
        &mut self,
        name: &str,
        row: &Tag,
        is_pinned: impl Fn(&str) -> bool,
    ) -> Option<Tagged> {
        let tag = self.tagged(name, row);
        let manifest = tag.manifest;
        if !self.nodes[manifest].is_manifest {
            return None;
        }
        self.nodes[manifest].tags += 1;
        match attached_to(name) {
            None => {
                self.nodes[manifest].ordinary_tags += 1;
                return Some(tag);
            }
            Some(_) if is_alias(name, &row.digest) => {
                // As after a push by digest, the client may be about to push an index.
                let used = self.activity.entry(manifest).or_default();
                let arrived_at_ms = tag.arrived_at_ms.unwrap_or_default();
                used.repushed_at_ms = used.repushed_at_ms.max(arrived_at_ms);
                if !is_pinned(name) {
                    self.aliases.insert(manifest, tag);
                }
            }
            Some(subject) => {
                let subject = self.id(&subject);
                self.nodes[subject].has_attachment = true;
                if !is_pinned(name) {
                    self.attached.entry(subject).or_default().push(tag);
                }
            }
        }
        None
    }
}

/// Visits each row under a prefix with the last part of its key.
fn for_each<R: Message + Default>(
    view: &dyn View,
    prefix: &Prefix<R>,
    mut visit: impl FnMut(&str, R),
) -> Result<(), Fault> {
    view::for_each(view, prefix, Vec::new(), |key, row| {
        visit(&keys::last_part(key), row);
        Ok(())
    })
}
