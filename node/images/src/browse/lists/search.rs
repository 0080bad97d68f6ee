//! Search across repositories by name, tag or digest.

use roadstead_auth::Principal;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::{Fault, Table, View};
use roadstead_cluster::read;
use roadstead_config::Action;
use roadstead_proto::Algorithm;
use roadstead_proto::digest_tag::cosign_subject;
use serde::Serialize;
use utoipa::ToSchema;

use super::paging::Selection;
use super::repositories;
use crate::browse::artifact::document;
use crate::browse::limits::{DIGEST_DIGITS_MIN, SCAN_ROWS};
use crate::browse::text::contains;
use crate::browse::{Browser, Error, Listing, Page, walk_within};

// The ranks of results, best first.
const EXACT_NAME: u64 = 0;
const NAME: u64 = 1;
const EXACT_TAG: u64 = 2;
const MANIFEST: u64 = 3;
const TAG: u64 = 4;
const BLOB: u64 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Match {
    Repository,
    Tag,
    Manifest,
    Blob,
}

/// A search result.
#[derive(Debug, Serialize, ToSchema)]
pub struct Hit {
    /// `repository`, `tag`, `manifest` or `blob`.
    #[schema(value_type = String)]
    pub kind: Match,
    pub repository: String,
    pub tag: Option<String>,
    pub digest: Option<String>,
    pub size: Option<u64>,
    pub pushed_at_unix_ms: Option<u64>,
}

impl Hit {
    /// The tag or manifest, or else the repository.
    pub fn reference(&self) -> String {
        match (&self.tag, &self.digest) {
            (Some(tag), _) => format!("{}:{tag}", self.repository),
            (_, Some(digest)) if self.kind == Match::Manifest => {
                format!("{}@{digest}", self.repository)
            }
            _ => self.repository.clone(),
        }
    }
}

/// What a search text can mean. Hexadecimal text can be a name, a tag and a digest.
#[derive(Default)]
struct Terms<'a> {
    /// Restricts all results to the repositories whose names contain it.
    within: &'a str,
    name: Option<&'a str>,
    tag: Option<&'a str>,
    digests: Vec<String>,
}

impl<'a> Terms<'a> {
    fn parse(text: &'a str) -> Self {
        let mut terms = Self {
            digests: digest_prefixes(text),
            ..Self::default()
        };
        if let Some((name, digest)) = text.split_once('@') {
            terms.within = name.split_once(':').map_or(name, |(name, _tag)| name);
            terms.digests = digest_prefixes(digest);
        } else if let Some((name, tag)) = text.split_once(':') {
            if terms.digests.is_empty() {
                (terms.within, terms.tag) = (name, Some(tag));
            }
        } else {
            terms.name = Some(text);
            terms.tag = (!text.contains('/')).then_some(text);
        }
        terms
    }
}

fn digest_prefixes(text: &str) -> Vec<String> {
    let prefix = |algorithm: Algorithm| {
        let (name, hex) = text.split_once(':').unwrap_or((algorithm.name(), text));
        let is_hex = hex.len() >= DIGEST_DIGITS_MIN && hex.bytes().all(|b| b.is_ascii_hexdigit());
        (is_hex && name == algorithm.name()).then(|| format!("{name}:{hex}"))
    };
    Algorithm::ALL.into_iter().filter_map(prefix).collect()
}

impl Browser {
    #[boxed]
    pub async fn search(
        &self,
        principal: &Principal,
        listing: Listing,
    ) -> Result<Page<Hit>, Error> {
        if listing.text.is_empty() {
            return Err(Error::Invalid(
                "specify a name, tag or digest to search for".to_owned(),
            ));
        }
        let principal = principal.clone();
        self.read(move |view| search(view, &principal, &listing))
            .await
    }
}

pub(crate) fn search(
    view: &dyn View,
    principal: &Principal,
    listing: &Listing,
) -> Result<Page<Hit>, Fault> {
    let terms = Terms::parse(&listing.text);
    let (reach, sieve) = (principal.reach(Action::Pull), principal.sieve(Action::Pull));
    let deletions = read::deletions(view, SCAN_ROWS)?;
    let mut selection = Selection::new(listing);
    let mut key = String::new();
    let mut offer = |rank, repository: &str, reference: &str| {
        if repository.contains(terms.within)
            && sieve.may(repository)
            && !deletions
                .iter()
                .any(|(name, digest)| name == repository && digest.is_empty())
        {
            key.clear();
            key.extend([repository, " ", reference]);
            selection.offer(rank, &key);
        }
    };
    if let Some(text) = terms.name {
        walk_within(view, &reach, (Table::Repositories, &[]), |[name], _| {
            if name.contains(text) {
                let is_exact = name
                    .strip_suffix(text)
                    .is_some_and(|rest| rest.is_empty() || rest.ends_with('/'));
                offer(if is_exact { EXACT_NAME } else { NAME }, name, "");
            }
            Ok(())
        })?;
    }
    if let Some(text) = terms.tag {
        // Unlike `Tags`, this table is not interleaved with manifest bodies.
        walk_within(
            view,
            &reach,
            (Table::TaggedBy, &[]),
            |[repository, _, tag], _| {
                if tag.eq_ignore_ascii_case(text) {
                    offer(EXACT_TAG, repository, tag);
                } else if contains(tag, text) && cosign_subject(tag).is_none() {
                    offer(TAG, repository, tag);
                }
                Ok(())
            },
        )?;
    }
    for prefix in &terms.digests {
        for (table, rank) in [(Table::ManifestIn, MANIFEST), (Table::LinkedIn, BLOB)] {
            let mut from = Vec::new();
            while let Some((key, _)) = view.scan(table, prefix.as_bytes(), &from, 1)?.pop() {
                // Both tables have keys of the same form.
                let holders = keys::holders_of_manifest(&keys::parts(&key).swap_remove(0));
                let rows = (table, holders.bytes());
                walk_within(view, &reach, rows, |[digest, repository], _| {
                    offer(rank, repository, digest);
                    Ok(())
                })?;
                from = holders.at("\u{7f}");
            }
        }
    }
    selection.finish(|rank, key| {
        let (repository, reference) = key.split_once(' ').unwrap_or_default();
        load(view, rank, repository, reference)
    })
}

fn load(
    view: &dyn View,
    rank: u64,
    repository: &str,
    reference: &str,
) -> Result<Option<Hit>, Fault> {
    let hit = |kind, digest: Option<&str>, size, pushed_at_unix_ms| Hit {
        kind,
        repository: repository.to_owned(),
        tag: (kind == Match::Tag).then(|| reference.to_owned()),
        digest: digest.map(str::to_owned),
        size,
        pushed_at_unix_ms,
    };
    let manifest = |kind, digest: &str, pushed| {
        document::size(view, repository, digest)
            .map(|size| hit(kind, Some(digest), size, Some(pushed)))
    };
    match rank {
        EXACT_NAME | NAME => Ok(repositories::load(view, repository)?
            .map(|row| hit(Match::Repository, None, row.size, row.pushed_at_unix_ms))),
        EXACT_TAG | TAG => read::tag(view, repository, reference)?
            .map(|row| manifest(Match::Tag, &row.digest, row.updated_at_unix_ms))
            .transpose(),
        MANIFEST => read::manifest(view, repository, reference)?
            .map(|row| manifest(Match::Manifest, reference, row.pushed_at_unix_ms))
            .transpose(),
        _ => Ok(read::blob(view, repository, reference)?
            .map(|row| hit(Match::Blob, Some(reference), Some(row.blob.size), None))),
    }
}
