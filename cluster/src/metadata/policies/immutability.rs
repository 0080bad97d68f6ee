//! Immutable tags. Each `check_` function returns the refusal for a command that would move or
//! delete one, or delete a manifest that one needs.

mod signatures;

use std::collections::BTreeSet;

use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{PutManifest, Response};
use roadstead_proto::rpc::policy::ImmutabilityRule;
use roadstead_proto::wildcard;

pub use self::signatures::check_tag as check_signature_tag;
use crate::metadata::accounts::resources;
use crate::metadata::limits::{IMMUTABILITY_INDEXES_MAX, IMMUTABILITY_TAGS_MAX, ROWS_PER_SCAN};
use crate::metadata::state::refusal::{refuse, refuse_with_details};
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};

/// The immutability rules that match one repository.
#[derive(Debug, Clone, Default)]
pub struct Immutability(Vec<ImmutabilityRule>);

impl Immutability {
    /// Selects the rules for `repository`.
    pub fn new(mut rules: Vec<ImmutabilityRule>, repository: &str) -> Self {
        let matches = |pattern: &String| wildcard::matches_repository(pattern, repository);
        rules.retain(|rule| rule.repositories.iter().any(matches));
        Self(rules)
    }

    /// Returns whether a tag with this name is immutable.
    pub fn covers(&self, tag: &str) -> bool {
        let mut rules = self.0.iter().filter(|rule| !rule.tags.is_empty());
        rules.any(|rule| rule.selector().selects(tag))
    }
}

/// Returns the rules in effect for a repository.
pub fn immutability<V: View + ?Sized>(view: &V, repository: &str) -> Result<Immutability, Fault> {
    let mut policy = view.row(&keys::policy::immutability())?.unwrap_or_default();
    resources::policies(view, repository)?.add_to(&mut policy);
    Ok(Immutability::new(policy.immutability, repository))
}

/// Returns whether a tag with this name is immutable in the repository.
pub fn is_immutable<V: View + ?Sized>(
    view: &V,
    repository: &str,
    tag: &str,
) -> Result<bool, Fault> {
    Ok(immutability(view, repository)?.covers(tag))
}

fn refusal(tag: &str) -> Response {
    refuse_with_details(Reason::Immutable, vec![tag.to_owned()])
}

pub(in crate::metadata) fn check_push<V: View + ?Sized>(
    view: &V,
    put: &PutManifest,
) -> Result<Option<Response>, Fault> {
    let rules = immutability(view, &put.repository)?;
    for tag in put.tags.iter().filter(|tag| rules.covers(tag)) {
        if read::tag(view, &put.repository, tag)?.is_some_and(|row| row.digest != put.digest) {
            return Ok(Some(refusal(tag)));
        }
    }
    Ok(None)
}

pub(in crate::metadata) fn check_tag_deletion<V: View + ?Sized>(
    view: &V,
    repository: &str,
    tag: &str,
) -> Result<Option<Response>, Fault> {
    if is_immutable(view, repository, tag)? {
        return Ok(Some(refusal(tag)));
    }
    signatures::check_tag(view, repository, tag)
}

/// Like [`check_image_deletion`], and also protects the signatures of immutable images.
pub(crate) fn check_manifest_deletion<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Option<Response>, Fault> {
    match check_image_deletion(view, repository, digest)? {
        None => signatures::check_manifest(view, repository, digest),
        refusal => Ok(refusal),
    }
}

/// Examines the tags of the manifest and of every index that contains it, at any depth.
pub(crate) fn check_image_deletion<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Option<Response>, Fault> {
    let rules = immutability(view, repository)?;
    if rules.0.is_empty() {
        return Ok(None);
    }
    let (mut tags_seen, mut indexes_seen) = (0, 0);
    let (mut pending, mut visited) = (vec![digest.to_owned()], BTreeSet::new());
    while let Some(digest) = pending.pop() {
        let tags = keys::tags_of(repository, &digest);
        if let Some(refusal) = search(view, &rules, &tags, &mut tags_seen)? {
            return Ok(Some(refusal));
        }
        let parents = keys::references(repository, &digest);
        let parents = view.keys(&parents, &[], IMMUTABILITY_INDEXES_MAX + 1)?;
        indexes_seen += parents.len();
        if indexes_seen > IMMUTABILITY_INDEXES_MAX {
            return Ok(Some(refuse(Reason::Immutable)));
        }
        let parents = parents.iter().map(|key| keys::last_part(key));
        pending.extend(parents.filter(|parent| visited.insert(parent.clone())));
    }
    Ok(None)
}

pub(in crate::metadata) fn check_repository_deletion<V: View + ?Sized>(
    view: &V,
    repository: &str,
) -> Result<Option<Response>, Fault> {
    let rules = immutability(view, repository)?;
    if rules.0.is_empty() {
        return Ok(None);
    }
    search(view, &rules, &keys::tags(repository), &mut 0)
}

/// Searches keys that end with a tag for an immutable tag. If there are too many to examine,
/// returns a refusal that names no tag.
fn search<V: View + ?Sized, R>(
    view: &V,
    rules: &Immutability,
    tags: &keys::Prefix<R>,
    seen: &mut usize,
) -> Result<Option<Response>, Fault> {
    let mut last = String::new();
    loop {
        let page = view.keys(tags, &tags.start_after(&last), ROWS_PER_SCAN)?;
        for key in &page {
            last = keys::last_part(key);
            if rules.covers(&last) {
                return Ok(Some(refusal(&last)));
            }
        }
        *seen += page.len();
        if *seen > IMMUTABILITY_TAGS_MAX {
            return Ok(Some(refuse(Reason::Immutable)));
        }
        if page.len() < ROWS_PER_SCAN {
            return Ok(None);
        }
    }
}
