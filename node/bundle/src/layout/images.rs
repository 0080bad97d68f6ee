//! Groups the entries of a layout into images, each with its platforms and attachments.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::rc::Rc;

use roadstead_base::format;
use roadstead_cluster::scans;
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_remote::image::{Step, Walk};
use roadstead_remote::{Document, declared_sizes};

use crate::Error;
use crate::contents::Entry;
use crate::limits::{MANIFESTS_BYTES_MAX, REFERENCES_MAX};

/// Whether a manifest claims to be the result of a registry's own scan.
pub(crate) fn is_scan_report(document: &Document) -> bool {
    let manifest = &document.manifest;
    manifest.subject.is_some() && manifest.annotations.contains_key(scans::ANNOTATION)
}

/// The manifests of a bundle.
#[derive(Debug, Default)]
pub(crate) struct Manifests {
    pub(crate) all: BTreeMap<Digest, Rc<Document>>,
    bytes: usize,
}

impl Manifests {
    pub(crate) fn get(&self, digest: &Digest) -> Option<&Rc<Document>> {
        self.all.get(digest)
    }

    pub(crate) fn insert(&mut self, document: impl Into<Rc<Document>>) -> Result<(), Error> {
        let document = document.into();
        match self.all.get_mut(&document.digest) {
            None => {
                self.bytes += document.body.len();
                self.all.insert(document.digest.clone(), document);
            }
            // Two repositories can have different platforms of one index.
            Some(known) if !document.omitted.is_subset(&known.omitted) => {
                Rc::make_mut(known).omitted.extend(document.omitted.clone());
            }
            Some(_) => {}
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
    pub(crate) fn with_false_size<'a>(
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
pub(crate) struct Image {
    pub(crate) root: Entry,
    /// What to push, in order. The image's own tag is last, so it never lacks its signatures.
    pub(crate) steps: Vec<Entry>,
    /// Manifests that an index lists and the layout does not have, unless it omits them on purpose.
    pub(crate) absent: Vec<Digest>,
    pub(crate) attachments: usize,
}

struct Grouping<'a> {
    manifests: &'a Manifests,
    /// By repository and subject.
    attached: HashMap<(RepositoryName, Digest), Vec<Entry>>,
    /// By subject. These belong to every repository that has it.
    unnamed_referrers: HashMap<Digest, Vec<Digest>>,
    references: usize,
}

impl Grouping<'_> {
    fn image(&mut self, root: Entry) -> Result<Image, Error> {
        let repository = &root.repository;
        let mut image = Image {
            root: root.clone(),
            steps: Vec::new(),
            absent: Vec::new(),
            attachments: 0,
        };
        let mut tagged = HashMap::<_, _>::from_iter(root.tag.as_ref().map(|tag| (tag, &root)));
        let start = root.tag.clone().map(Reference::Tag);
        let mut walk = Walk::new(start.unwrap_or(Reference::Digest(root.digest.clone())), 0);
        while let Some(step) = walk.next_step() {
            match step {
                Step::Read(link) => {
                    let digest = match &link.reference {
                        Reference::Tag(tag) => &tagged[tag].digest,
                        Reference::Digest(digest) => digest,
                    };
                    match self.manifests.get(digest) {
                        Some(document) => {
                            let mut omitted = document.omitted_children();
                            omitted.retain(|child| self.manifests.get(child).is_none());
                            walk.enter(link, Rc::clone(document))?;
                            walk.skip_children(&omitted);
                        }
                        None => image.absent.push(digest.clone()),
                    }
                }
                Step::Store(link, document) => {
                    let digest = &document.digest;
                    let named = self.attached.get(&(repository.clone(), digest.clone()));
                    let unnamed = self.unnamed_referrers.get(digest);
                    let attachments = named.map_or(0, Vec::len) + unnamed.map_or(0, Vec::len);
                    let mut referrers = Vec::new();
                    for entry in named.into_iter().flatten() {
                        match &entry.tag {
                            Some(tag) => drop(tagged.insert(tag, entry)),
                            None => referrers.push(entry.digest.clone()),
                        }
                    }
                    referrers.extend(unnamed.into_iter().flatten().cloned());
                    self.references += 1 + attachments + declared_sizes(&document.manifest).count();
                    if self.references > REFERENCES_MAX {
                        return Err(Error::Bundle(format!(
                            "the images have more than {REFERENCES_MAX} references to manifests and blobs"
                        )));
                    }
                    if link.tag().is_none() || attachments > 0 {
                        image.steps.push(Entry::new(repository, None, digest));
                    }
                    image.attachments += attachments;
                    walk.attach(digest, link.depth, referrers, |tag| {
                        tagged.contains_key(tag)
                    });
                }
                Step::Finish(link) => image
                    .steps
                    .extend(link.tag().map(|tag| tagged[tag].clone())),
            }
        }
        Ok(image)
    }
}

/// Returns the images, and the number of manifests that no repository can be found for.
pub(crate) fn group(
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
    roots.dedup();
    let (mut images, mut covered, mut used) = (Vec::new(), HashSet::new(), HashSet::new());
    let unnamed: HashSet<_> = unnamed.iter().collect();
    for (is_attached, is_untagged, root) in roots {
        let is_unnamed = unnamed.contains(&root.digest);
        let is_placed = is_untagged && is_unnamed && used.contains(&root.digest);
        // An image that is named by its digest must arrive even if its tag does not.
        let is_pinned = is_untagged && !is_unnamed && !is_attached;
        if is_placed || (covered.contains(&root.name()) && !is_pinned) {
            continue;
        }
        let image = grouping.image(root)?;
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
