//! Groups the entries of a layout into images, each with its platforms and attachments.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::rc::Rc;

use roadstead_cluster::scans;
use roadstead_proto::{Digest, RepositoryName, Tag};

use super::Error;
use super::contents::Entry;
use super::limits::{DEPTH_MAX, MANIFESTS_BYTES_MAX, REFERENCES_MAX};
use crate::base::format;
use crate::base::remote_registry::{Document, cosign_subject, declared_sizes};

/// What a manifest declares about a blob.
#[derive(Debug, Clone, Copy)]
pub(super) struct Blob {
    /// 0 may also mean unknown.
    pub(super) size: u64,
    pub(super) is_optional: bool,
}

pub(super) fn blobs(document: &Document) -> impl Iterator<Item = (&Digest, Blob)> {
    let required = document.manifest.requirements().into_iter();
    let sized = required.zip(declared_sizes(&document.manifest));
    sized.filter_map(|(it, (digest, size))| {
        let is_optional = it.is_optional;
        (!it.is_manifest).then_some((digest, Blob { size, is_optional }))
    })
}

pub(super) fn children(document: &Document) -> impl Iterator<Item = &Digest> {
    let required = document.manifest.requirements().into_iter();
    required.filter(|it| it.is_manifest).map(|it| it.digest)
}

/// Whether a manifest claims to be the result of a registry's own scan.
pub(super) fn is_scan_report(document: &Document) -> bool {
    let manifest = &document.manifest;
    manifest.subject.is_some() && manifest.annotations.contains_key(scans::ANNOTATION)
}

pub(super) fn too_deep() -> String {
    format!("an image has more than {DEPTH_MAX} levels of indexes and attachments")
}

/// The manifests of a bundle.
#[derive(Debug, Default)]
pub(super) struct Manifests {
    pub(super) all: BTreeMap<Digest, Rc<Document>>,
    bytes: usize,
}

impl Manifests {
    pub(super) fn get(&self, digest: &Digest) -> Option<&Rc<Document>> {
        self.all.get(digest)
    }

    pub(super) fn insert(&mut self, document: Document) -> Result<(), Error> {
        if !self.all.contains_key(&document.digest) {
            self.bytes += document.body.len();
            self.all.insert(document.digest.clone(), Rc::new(document));
        }
        if self.bytes > MANIFESTS_BYTES_MAX {
            let limit = format::size(MANIFESTS_BYTES_MAX as u64);
            return Err(Error::Bundle(format!(
                "a bundle can have at most {limit} of manifests; select fewer images"
            )));
        }
        Ok(())
    }

    /// Returns a manifest whose size is not the declared one. A size of 0 is unknown.
    pub(super) fn with_false_size<'a>(
        &self,
        mut declared: impl Iterator<Item = (&'a Digest, u64)>,
    ) -> Option<&'a Digest> {
        let differs = |(digest, size): &(&Digest, u64)| {
            *size != 0
                && self
                    .get(digest)
                    .is_some_and(|it| it.body.len() as u64 != *size)
        };
        declared.find(differs).map(|it| it.0)
    }

    /// The manifest that an entry is attached to.
    fn subject(&self, entry: &Entry) -> Option<Digest> {
        let by_tag = entry
            .tag
            .as_ref()
            .and_then(|it| cosign_subject(it.as_str()));
        by_tag.or_else(|| self.declared_subject(&entry.digest))
    }

    fn declared_subject(&self, digest: &Digest) -> Option<Digest> {
        let subject = self.get(digest)?.manifest.subject.as_ref();
        subject.map(|it| it.digest.clone())
    }
}

/// The unit that is imported, or not.
#[derive(Debug)]
pub(super) struct Image {
    pub(super) root: Entry,
    /// What to push, in order. The image's own tag is last, so it never lacks its signatures.
    pub(super) steps: Vec<Entry>,
    /// Manifests that an index lists and the layout does not have.
    pub(super) absent: Vec<Digest>,
    pub(super) attachments: usize,
}

type Key = (Option<Tag>, Digest);

struct Grouping<'a> {
    manifests: &'a Manifests,
    /// By repository and subject.
    attached: HashMap<(RepositoryName, Digest), Vec<Entry>>,
    /// By subject. These belong to every repository that has it.
    unnamed_referrers: HashMap<Digest, Vec<Digest>>,
    references: usize,
}

impl Grouping<'_> {
    fn add(
        &mut self,
        (image, seen): (&mut Image, &mut HashSet<Key>),
        entry: &Entry,
        depth: usize,
    ) -> Result<(), Error> {
        let (repository, digest) = (&entry.repository, &entry.digest);
        if !seen.insert((entry.tag.clone(), digest.clone())) {
            return Ok(());
        }
        let Some(document) = self.manifests.get(digest) else {
            image.absent.push(digest.clone());
            return Ok(());
        };
        let named = self.attached.get(&(repository.clone(), digest.clone()));
        let unnamed = self.unnamed_referrers.get(digest).into_iter().flatten();
        let mut attachments = named.cloned().unwrap_or_default();
        attachments.extend(unnamed.map(|it| Entry::new(repository, None, it)));
        self.references += 1 + attachments.len() + declared_sizes(&document.manifest).count();
        if depth > DEPTH_MAX {
            return Err(Error::Bundle(too_deep()));
        } else if self.references > REFERENCES_MAX {
            return Err(Error::Bundle(format!(
                "the images have more than {REFERENCES_MAX} references to manifests and blobs"
            )));
        }
        for child in children(document) {
            self.add(
                (image, seen),
                &Entry::new(repository, None, child),
                depth + 1,
            )?;
        }
        if entry.tag.is_none() || !attachments.is_empty() {
            image.steps.push(Entry::new(repository, None, digest));
        }
        image.attachments += attachments.len();
        for attachment in &attachments {
            self.add((image, seen), attachment, depth + 1)?;
        }
        image
            .steps
            .extend(entry.tag.is_some().then(|| entry.clone()));
        Ok(())
    }
}

/// Returns the images, and the number of manifests that no repository can be found for.
pub(super) fn group(
    manifests: &Manifests,
    (entries, unnamed): (&[Entry], &[Digest]),
    fallback: Option<&RepositoryName>,
) -> Result<(Vec<Image>, usize), Error> {
    let mut grouping = Grouping {
        manifests,
        attached: HashMap::new(),
        unnamed_referrers: HashMap::new(),
        references: 0,
    };
    let mut roots = Vec::new();
    for entry in entries {
        let tag = entry.tag.as_ref();
        let has_own_tag = tag.is_some_and(|it| cosign_subject(it.as_str()).is_none());
        let subject = manifests.subject(entry);
        roots.push((
            !has_own_tag && subject.is_some(),
            tag.is_none(),
            entry.clone(),
        ));
        if let Some(subject) = subject {
            let attachment = match has_own_tag {
                true => Entry::new(&entry.repository, None, &entry.digest),
                false => entry.clone(),
            };
            let key = (entry.repository.clone(), subject);
            grouping.attached.entry(key).or_default().push(attachment);
        }
    }
    for digest in unnamed {
        let subject = manifests.declared_subject(digest);
        let entry = fallback.map(|it| (subject.is_some(), true, Entry::new(it, None, digest)));
        roots.extend(entry);
        if let Some(subject) = subject {
            let referrers = grouping.unnamed_referrers.entry(subject).or_default();
            referrers.push(digest.clone());
        }
    }
    // Tags come first and attachments last, so that what belongs to another image is covered.
    roots.sort();
    let (mut images, mut covered, mut used) = (Vec::new(), HashSet::new(), HashSet::new());
    let unnamed: HashSet<_> = unnamed.iter().collect();
    for (.., root) in roots {
        let is_placed =
            root.tag.is_none() && unnamed.contains(&root.digest) && used.contains(&root.digest);
        if is_placed || covered.contains(&root.name()) {
            continue;
        }
        let mut image = Image {
            root: root.clone(),
            steps: Vec::new(),
            absent: Vec::new(),
            attachments: 0,
        };
        grouping.add((&mut image, &mut HashSet::new()), &root, 0)?;
        for step in &image.steps {
            covered.insert(step.name());
            covered.insert(Entry::new(&step.repository, None, &step.digest).name());
            used.insert(step.digest.clone());
        }
        images.push(image);
    }
    let left = unnamed.iter().filter(|it| !used.contains(**it)).count();
    Ok((images, left))
}
