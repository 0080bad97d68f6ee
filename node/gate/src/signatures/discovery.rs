//! Finds the signatures of a manifest, and of the indexes that contain it, in the metadata.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use roadstead_base::error::RegistryError;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::read;
use roadstead_proto::media_type::{DOCKER_MANIFEST_LIST, OCI_IMAGE_INDEX};
use roadstead_registry::Registry;
use tokio::task::coop::consume_budget;

use super::limits::REFERRERS_PAGE;
use super::{cosign, notation};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Format {
    CosignTag,
    CosignReferrer,
    Notation,
}

/// A manifest that claims to be a signature.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Candidate {
    pub(super) digest: String,
    pub(super) format: Format,
    /// The digest that it must sign: the pulled manifest, or an index that contains it.
    pub(super) subject: String,
}

impl Candidate {
    /// Whether the signature still applies to the manifest `pulled`. This runs on every pull, which
    /// has already checked the repository.
    pub(super) fn exists(
        &self,
        view: &dyn View,
        repository: &str,
        pulled: &str,
    ) -> Result<bool, Fault> {
        let is_stored = |digest: &str| {
            let row = view.row(&keys::manifest(repository, digest));
            row.map(|row| row.is_some_and(|row| !row.deleting))
        };
        if self.subject != pulled && !is_stored(&self.subject)? {
            return Ok(false);
        }
        if self.format != Format::CosignTag {
            return is_stored(&self.digest);
        }
        let tag = view.row(&keys::tag(repository, &signature_tag(&self.subject)))?;
        Ok(tag.is_some_and(|tag| tag.digest == self.digest)
            && !view.has(&keys::deletion(repository, &self.digest))?)
    }
}

/// Iterates over the signatures that could cover a manifest, valid or not.
pub(crate) struct Candidates<'a> {
    subjects: Subjects<'a>,
    /// The subject whose referrers are being read, and the last referrer.
    position: Option<(String, Option<String>)>,
    page: Vec<Candidate>,
}

impl<'a> Candidates<'a> {
    pub(crate) fn new(registry: &'a Registry, repository: &'a str, digest: &str) -> Self {
        Self {
            subjects: Subjects::new(registry, repository, digest),
            position: None,
            page: Vec::new(),
        }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Candidate>, RegistryError> {
        let registry = self.subjects.registry;
        while self.page.is_empty() {
            consume_budget().await;
            let (subject, last) = match self.position.take() {
                Some(position) => position,
                None => match self.subjects.next().await? {
                    Some(subject) => (subject, None),
                    None => break,
                },
            };
            registry.read_local(|view| self.read_page(view, subject, last.as_deref()))?;
        }
        Ok(self.page.pop())
    }

    fn read_page(
        &mut self,
        view: &dyn View,
        subject: String,
        last: Option<&str>,
    ) -> Result<(), Fault> {
        let repository = self.subjects.repository;
        let candidate = |digest, format| Candidate {
            digest,
            format,
            subject: subject.clone(),
        };
        let referrers = read::referrers(view, repository, &subject, last, REFERRERS_PAGE)?;
        for referrer in &referrers.items {
            let row = &referrer.manifest;
            let format = format_of(&row.artifact_type, |it| row.annotations.get(it));
            self.page
                .extend(format.map(|format| candidate(referrer.digest.clone(), format)));
        }
        if last.is_none()
            && let Some(tag) = read::tag(view, repository, &signature_tag(&subject))?
        {
            self.page.push(candidate(tag.digest, Format::CosignTag));
        }
        if let Some(referrer) = referrers.items.last().filter(|_| referrers.has_more) {
            self.position = Some((subject, Some(referrer.digest.clone())));
        }
        Ok(())
    }
}

/// Iterates over a manifest, and then the indexes that contain it at any depth.
pub(super) struct Subjects<'a> {
    registry: &'a Registry,
    repository: &'a str,
    first: Option<String>,
    /// The path from the manifest to the current index, each with the key of its next parent.
    path: Vec<(String, Vec<u8>)>,
    /// Keyed hashes of the indexes so far, which need less memory than their digests.
    seen: HashSet<u64>,
    hasher: RandomState,
}

impl<'a> Subjects<'a> {
    pub(super) fn new(registry: &'a Registry, repository: &'a str, digest: &str) -> Self {
        Self {
            registry,
            repository,
            first: Some(digest.to_owned()),
            path: Vec::new(),
            seen: HashSet::new(),
            hasher: RandomState::new(),
        }
    }

    pub(super) async fn next(&mut self) -> Result<Option<String>, RegistryError> {
        let registry = self.registry;
        let mut found = self.first.take();
        while found.is_none() && !self.path.is_empty() {
            consume_budget().await;
            found = registry.read_local(|view| self.step(view))?;
        }
        self.path
            .extend(found.clone().map(|digest| (digest, Vec::new())));
        Ok(found)
    }

    /// Reads one parent of the current manifest, and returns it if it is a new index.
    fn step(&mut self, view: &dyn View) -> Result<Option<String>, Fault> {
        let Some((child, from)) = self.path.pop() else {
            return Ok(None);
        };
        let Some(key) = view
            .keys(&keys::references(self.repository, &child), &from, 1)?
            .pop()
        else {
            return Ok(None);
        };
        self.path.push((child, keys::after(&key)));
        let parent = keys::last_part(&key);
        // An image that has the manifest's bytes as a layer does not cover it.
        let is_index = read::manifest(view, self.repository, &parent)?.is_some_and(|row| {
            matches!(
                row.media_type.as_str(),
                OCI_IMAGE_INDEX | DOCKER_MANIFEST_LIST
            )
        });
        Ok((is_index && self.seen.insert(self.hasher.hash_one(&parent))).then_some(parent))
    }
}

/// Returns the format of a referrer that claims to be a signature.
pub fn format_of<'a>(
    artifact_type: &str,
    annotation: impl FnOnce(&str) -> Option<&'a String>,
) -> Option<Format> {
    match artifact_type {
        notation::ARTIFACT_TYPE => Some(Format::Notation),
        cosign::ARTIFACT_TYPE => Some(Format::CosignReferrer),
        bundle if bundle.starts_with(cosign::BUNDLE_PREFIX) => {
            annotation(cosign::PREDICATE_ANNOTATION)
                .is_none_or(|predicate| predicate == cosign::SIGN_PREDICATE)
                .then_some(Format::CosignReferrer)
        }
        _ => None,
    }
}

pub fn signature_tag(digest: &str) -> String {
    digest.replacen(':', "-", 1) + ".sig"
}
