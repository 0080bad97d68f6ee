//! Visits the manifests of an image. The caller reads and writes them, from wherever they are.

use std::borrow::Borrow;
use std::collections::{BTreeSet, HashSet};

use roadstead_proto::digest_tag::cosign_tags;
use roadstead_proto::{Digest, Reference, Tag};

use super::limits::DEPTH_MAX;
use crate::Document;

#[derive(Debug, thiserror::Error)]
#[error("an image has more than {DEPTH_MAX} levels of indexes and attachments")]
pub struct TooDeep;

/// Why a manifest belongs to the image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Role {
    Root,
    /// An index lists it.
    Child,
    /// It is a referrer of this manifest, or has one of cosign's tags for it.
    AttachedTo(Digest),
}

/// The name under which the walk has reached a manifest.
#[derive(Debug, Clone)]
pub struct Link {
    pub reference: Reference,
    pub role: Role,
    pub depth: usize,
}

impl Link {
    pub fn tag(&self) -> Option<&Tag> {
        match &self.reference {
            Reference::Tag(tag) => Some(tag),
            Reference::Digest(_) => None,
        }
    }
}

/// What the caller does next.
pub enum Step<D> {
    /// Read the manifest, and pass it to [`Walk::enter`] unless it is absent or unwanted.
    Read(Link),
    /// Its children have been visited, so it can be stored. [`Walk::attach`] adds its attachments.
    Store(Link, D),
    /// Its attachments have been visited too, so it can be tagged.
    Finish(Link),
}

/// A depth-first walk that reads each reference once.
pub struct Walk<D = Document> {
    pending: Vec<Step<D>>,
    seen: HashSet<String>,
}

impl<D: Borrow<Document>> Walk<D> {
    /// Starts at a manifest that is `depth` levels below its image.
    pub fn new(root: Reference, depth: usize) -> Self {
        let mut walk = Self {
            pending: Vec::new(),
            seen: HashSet::new(),
        };
        walk.schedule(vec![root], &Role::Root, depth);
        walk
    }

    pub fn next_step(&mut self) -> Option<Step<D>> {
        loop {
            match self.pending.pop()? {
                Step::Read(link) if !self.seen.insert(link.reference.to_string()) => {}
                step => return Some(step),
            }
        }
    }

    /// Continues with the children of a manifest.
    pub fn enter(&mut self, link: Link, document: D) -> Result<(), TooDeep> {
        let depth = link.depth;
        if depth > DEPTH_MAX {
            return Err(TooDeep);
        }
        let manifest = document.borrow();
        if link.role == Role::Root {
            self.seen.insert(manifest.digest.to_string());
        }
        let children = Vec::from_iter(manifest.children().cloned().map(Reference::Digest));
        self.pending.push(Step::Finish(link.clone()));
        self.pending.push(Step::Store(link, document));
        self.schedule(children, &Role::Child, depth + 1);
        Ok(())
    }

    /// Leaves out children of the manifest that was just entered. Another index may still lead to them.
    pub fn skip_children(&mut self, skipped: &BTreeSet<Digest>) {
        let is_read = |step: &&Step<D>| matches!(step, Step::Read(_));
        let children = self.pending.iter().rev().take_while(is_read).count();
        let is_skipped = |step: &mut Step<D>| {
            matches!(step, Step::Read(Link { reference: Reference::Digest(digest), .. })
                if skipped.contains(digest))
        };
        let first = self.pending.len() - children;
        self.pending.extract_if(first.., is_skipped).for_each(drop);
    }

    /// Continues with the referrers of a manifest at `depth`, and those of cosign's tags that may exist.
    pub fn attach(
        &mut self,
        subject: &Digest,
        depth: usize,
        referrers: Vec<Digest>,
        may_exist: impl Fn(&Tag) -> bool,
    ) {
        let referrers = referrers.into_iter().map(Reference::Digest);
        let tags = cosign_tags(subject.as_str()).into_iter().filter(may_exist);
        let attachments = referrers.chain(tags.map(Reference::Tag)).collect();
        self.schedule(attachments, &Role::AttachedTo(subject.clone()), depth + 1);
    }

    fn schedule(&mut self, references: Vec<Reference>, role: &Role, depth: usize) {
        for reference in references.into_iter().rev() {
            let role = role.clone();
            self.pending.push(Step::Read(Link {
                reference,
                role,
                depth,
            }));
        }
    }
}
