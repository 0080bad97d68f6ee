//! Reads the [`Listing`] of a repository from the metadata.

use std::collections::HashSet;

use roadstead_cluster::deleted::{self, Source};
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{activity, events, read, retention, scans, trash};
use roadstead_proto::digest_tag::{cosign_subject, cosign_tags, referrers_subject};
use roadstead_proto::media_type::{DOCKER_MANIFEST, OCI_IMAGE_MANIFEST};
use roadstead_proto::rpc::state::Deleted;
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::{Digest, Reference, Tag};
use roadstead_remote::sites::listing::{Deleter, Deletion, Details, Entry, Identity, Listing};

use crate::limits::{LISTING_PAGE, TAG_VALUES_MAX};
use crate::manifests::omitted;

/// Lists the images to which `names` lead, or without any the page after `last`.
pub fn read(
    view: &dyn View,
    repository: &str,
    names: &[Reference],
    last: Option<&str>,
) -> Result<Listing, Fault> {
    let settings = read::settings(view)?.unwrap_or_default();
    let mut reader = Reader {
        view,
        repository,
        resolution_ms: activity::resolution_ms(view)?,
        listing: Listing {
            registry: Identity {
                id: settings.cluster_id,
                incarnation: settings.incarnation,
            },
            exists: read::repository(view, repository)?.is_some(),
            ..Listing::default()
        },
    };
    match names {
        [] => reader.page(last.unwrap_or_default())?,
        names => reader.images(names.to_vec())?,
    }
    Ok(reader.listing)
}

/// Returns the digests that a tag has had within its last `limit` changes, newest first.
pub fn values(
    view: &dyn View,
    repository: &str,
    tag: &Tag,
    limit: usize,
) -> Result<Vec<Digest>, Fault> {
    let changes = events::tag_history(view, repository, tag.as_str(), u64::MAX, limit)?;
    let mut seen = HashSet::new();
    let digests = changes
        .iter()
        .flat_map(|it| [&it.digest, &it.previous_digest]);
    Ok(Vec::from_iter(
        digests
            .filter(|it| seen.insert(*it))
            .flat_map(|it| it.parse()),
    ))
}

pub fn is_image(media_type: &str) -> bool {
    matches!(media_type, OCI_IMAGE_MANIFEST | DOCKER_MANIFEST)
}

fn undone(deleted: Option<&Deleted>) -> Option<u64> {
    let replicated = deleted.filter(|it| it.cause() == Cause::Replication);
    replicated.map(|it| it.dated_unix_ms)
}

struct Reader<'a> {
    view: &'a dyn View,
    repository: &'a str,
    resolution_ms: u64,
    listing: Listing,
}

impl Reader<'_> {
    fn names<R>(
        &self,
        prefix: &keys::Prefix<R>,
        last: &str,
        limit: usize,
    ) -> Result<Vec<String>, Fault> {
        let found = self.view.keys(prefix, &prefix.start_after(last), limit)?;
        Ok(found.iter().map(|key| keys::last_part(key)).collect())
    }

    /// A page begins after a name in one of five ranges of keys.
    fn page(&mut self, last: &str) -> Result<(), Fault> {
        let (view, repository, mut left) = (self.view, self.repository, LISTING_PAGE);
        let (first, mut last) = last.split_once('/').unwrap_or_default();
        for range in first.parse().unwrap_or(0)..5 {
            let deletions = |source| deleted::names(view, (source, repository), last, left);
            let names = match range {
                0 => self.names(&keys::tags(repository), last, left)?,
                1 => self.names(&keys::manifests(repository), last, left)?,
                2 => deletions(Source::Rows)?,
                3 => deletions(Source::Trash)?,
                _ => deletions(Source::History)?,
            };
            for name in names.iter().flat_map(|it| it.parse()) {
                self.add(name)?;
            }
            (left, last) = (left - names.len(), "");
            if let (0, Some(name)) = (left, names.last()) {
                self.listing.next = Some(format!("{range}/{name}"));
                break;
            }
        }
        Ok(())
    }

    /// Adds everything that is connected to some names, in any direction.
    fn images(&mut self, mut pending: Vec<Reference>) -> Result<(), Fault> {
        let (repository, mut seen) = (self.repository, HashSet::new());
        while let Some(name) = pending.pop() {
            if !seen.insert(name.clone()) {
                continue;
            }
            self.add(name.clone())?;
            let Listing {
                entries, deletions, ..
            } = &self.listing;
            if entries.len() + deletions.len() > LISTING_PAGE {
                self.listing.next = Some(String::new());
                break;
            }
            let mut digests = Vec::new();
            if let Some(Entry {
                digest, details, ..
            }) = entries.get(&name)
            {
                digests.extend(
                    [digest]
                        .into_iter()
                        .chain(&details.children)
                        .chain(&details.subject)
                        .cloned(),
                );
            } else if let Some(deletion) = deletions.get(&name) {
                digests.extend(deletion.digests.iter().chain(&deletion.subject).cloned());
            }
            match &name {
                Reference::Tag(tag) => digests.extend(cosign_subject(tag.as_str())),
                Reference::Digest(digest) => {
                    let digest = digest.as_str();
                    let mut linked = trash::referrers_of(self.view, repository, digest)?;
                    for prefix in [keys::tags_of, keys::references, keys::referrers] {
                        linked.extend(self.names(
                            &prefix(repository, digest),
                            "",
                            LISTING_PAGE + 1,
                        )?);
                    }
                    pending.extend(linked.iter().flat_map(|it| it.parse()));
                    pending.extend(cosign_tags(digest).into_iter().map(Reference::Tag));
                }
            }
            pending.extend(digests.into_iter().map(Reference::Digest));
        }
        Ok(())
    }

    fn add(&mut self, name: Reference) -> Result<(), Fault> {
        if self.listing.knows(&name) {
            return Ok(());
        }
        let deleted = deleted::of(self.view, self.repository, &name.to_string())?;
        let entry = match &name {
            Reference::Tag(tag) => self.tag(tag, deleted.as_ref())?,
            Reference::Digest(digest) => self.manifest(digest, deleted.as_ref())?,
        };
        if let Some(entry) = entry {
            self.listing.entries.insert(name, entry);
        } else if let Some(deleted) = deleted {
            let deletion = self.deletion(&name, deleted)?;
            self.listing.deletions.insert(name, deletion);
        }
        Ok(())
    }

    fn tag(&self, tag: &Tag, deleted: Option<&Deleted>) -> Result<Option<Entry>, Fault> {
        let row = read::tag(self.view, self.repository, tag.as_str())?;
        let Some((Ok(digest), row)) = row.map(|row| (row.digest.parse::<Digest>(), row)) else {
            return Ok(None);
        };
        let lists_referrers = referrers_subject(tag.as_str()).is_some_and(|it| it != digest);
        Ok(Some(Entry {
            digest,
            time: Some(deleted::tag_time(&row, deleted)),
            is_copy: Some(row.is_replica),
            details: Details {
                push_time: retention::push_time(&row),
                undone: undone(deleted),
                is_fallback_index: lists_referrers && !is_image(&row.media_type),
                pull_rules: row.has_pull_rules.then_some(row.pull_rules),
                ..Details::default()
            },
        }))
    }

    fn manifest(&self, digest: &Digest, deleted: Option<&Deleted>) -> Result<Option<Entry>, Fault> {
        let (view, repository, name) = (self.view, self.repository, digest.as_str());
        // Each site has its own built-in scans.
        let Some(row) = read::manifest(view, repository, name)?.filter(|it| !scans::is_own(it))
        else {
            return Ok(None);
        };
        let contents = view.row(&keys::contents(repository, name))?;
        let (mut children, mut is_damaged) = (Vec::new(), false);
        for content in contents.unwrap_or_default().digests {
            if !is_image(&row.media_type) {
                children.extend(content.parse::<Digest>());
            } else if view
                .row(&keys::blob(&content))?
                .is_some_and(|it| it.damaged)
            {
                is_damaged |= view.has(&keys::link(repository, &content))?;
            }
        }
        let used = activity::of(view, repository, name)?;
        let pulled = Some(used.pulled_at_unix_ms).filter(|it| *it > 0);
        Ok(Some(Entry {
            digest: digest.clone(),
            time: Some(deleted::manifest_time(&row, deleted)),
            is_copy: Some(row.is_replica),
            details: Details {
                undone: undone(deleted),
                subject: row.subject.parse().ok(),
                children,
                omitted: omitted::of_row(view, repository, &row)?,
                is_damaged,
                is_cached: row.is_cached,
                pulled: pulled.map(|it| (it, it.saturating_add(self.resolution_ms))),
                pull_rules: row.has_pull_rules.then_some(row.pull_rules),
                is_imported: used.origin_unix_ms > 0,
                ..Details::default()
            },
        }))
    }

    fn deletion(&self, name: &Reference, row: Deleted) -> Result<Deletion, Fault> {
        let mut digests = Vec::from_iter(row.digest.parse::<Digest>());
        if let Reference::Tag(tag) = name {
            let earlier = values(self.view, self.repository, tag, TAG_VALUES_MAX)?.into_iter();
            digests.extend(earlier.filter(|it| it.as_str() != row.digest));
        }
        Ok(Deletion {
            digests,
            time: row.dated_unix_ms,
            by: match row.cause() {
                Cause::Retention => Deleter::Retention,
                Cause::UntaggedExpiry => Deleter::Expiry,
                Cause::Replication => Deleter::Rule,
                _ => Deleter::Client,
            },
            subject: row.subject.parse().ok(),
            was_copy: row.was_copy,
            passed_to: Default::default(),
            sequence: row.sequence,
            origin: row.origin,
        })
    }
}
