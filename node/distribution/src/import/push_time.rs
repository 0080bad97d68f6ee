//! Determines when the tags of a repository were pushed.
//!
//! An export records the time. Otherwise it is the modification time of the link, unless a copy of
//! the tree has reset that. A push writes a manifest and then its link, so manifests and links
//! alternate in time. A copy writes many links in a burst, with no manifests between them.

use std::collections::HashMap;

use futures::{StreamExt, TryStreamExt};
use roadstead_proto::Digest;
use roadstead_proto::rpc::metadata::ImportEntry;
use roadstead_proto::rpc::metadata::import_entry::Kind;

use super::limits::{BURST_GAP_MS, COPY_DURATION_MAX_MS, READS_CONCURRENT, TAGS_MAX};
use super::record::StoredTag;
use super::{Error, Tree};

struct Tag {
    name: String,
    stored: StoredTag,
    /// When the manifest's data file was written. Distribution never rewrites it.
    manifest_unix_ms: Option<u64>,
}

impl Tag {
    fn link_unix_ms(&self) -> u64 {
        self.stored.modified_unix_ms
    }
}

/// The push times of one repository's tags.
#[derive(Default)]
pub(super) struct PushTimes {
    /// The digest and the push time of each tag, where 0 means unknown.
    tags: HashMap<String, (Digest, u64)>,
}

impl PushTimes {
    pub(super) async fn read(tree: &Tree<'_>, repository: &str) -> Result<Self, Error> {
        let reads = tree
            .names(repository, Kind::Tag)
            .map(|name| read_tag(tree, repository, name));
        let mut reads = reads.buffer_unordered(READS_CONCURRENT).boxed();
        let mut tags = Vec::new();
        while let Some(tag) = reads.try_next().await? {
            tags.extend(tag);
            if tags.len() > TAGS_MAX {
                return Err(Error::Refused(format!(
                    "repository {repository} has more than {TAGS_MAX} tags"
                )));
            }
        }
        Ok(Self::of(tags))
    }

    fn of(tags: Vec<Tag>) -> Self {
        let (recorded, mut others): (Vec<_>, Vec<_>) = tags
            .into_iter()
            .partition(|tag| tag.stored.recorded_unix_ms.is_some());
        let mut times = Self::default();
        for tag in &recorded {
            times.insert(tag, tag.stored.recorded_unix_ms.unwrap_or_default());
        }
        others.sort_unstable_by_key(Tag::link_unix_ms);
        let bursts = bursts(&others);
        let copied = count_copied(&bursts);
        for (position, burst) in bursts.iter().enumerate() {
            // Retention keeps or removes tags with equal times together.
            let latest = burst.tags.last().map_or(0, Tag::link_unix_ms);
            for tag in burst.tags {
                times.insert(tag, if position < copied { 0 } else { latest });
            }
        }
        times
    }

    fn insert(&mut self, tag: &Tag, pushed_unix_ms: u64) {
        let value = (tag.stored.digest.clone(), pushed_unix_ms);
        self.tags.insert(tag.name.clone(), value);
    }

    /// Sets the push time of a tag's entry. A tag that was pushed after the times were read keeps
    /// the time of its link.
    pub(super) fn apply_to(&self, entry: &mut ImportEntry) {
        let found = self.tags.get(&entry.name);
        let Some(&(_, pushed)) = found.filter(|(digest, _)| digest.as_str() == entry.digest) else {
            return;
        };
        entry.origin_unix_ms = Some(pushed);
    }
}

/// `None` for a damaged tag, which the scan reports.
async fn read_tag(
    tree: &Tree<'_>,
    repository: &str,
    name: Result<String, Error>,
) -> Result<Option<Tag>, Error> {
    let Some(name) = unless_damaged(name.map(Some))? else {
        return Ok(None);
    };
    let Some(stored) = unless_damaged(tree.tag(repository, &name).await)? else {
        return Ok(None);
    };
    let manifest_unix_ms = match stored.recorded_unix_ms {
        Some(_) => None,
        None => unless_damaged(tree.manifest_time(&stored.digest).await)?,
    };
    Ok(Some(Tag {
        name,
        stored,
        manifest_unix_ms,
    }))
}

fn unless_damaged<T>(result: Result<Option<T>, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Damaged(_)) => Ok(None),
        result => result,
    }
}

/// Links that were written in close succession, in no known order of their pushes.
struct Burst<'a> {
    tags: &'a [Tag],
    /// Whether a push separates it from the burst before it.
    follows_push: bool,
}

/// Splits tags, sorted by the time of their links, at each pause and at each push.
fn bursts(tags: &[Tag]) -> Vec<Burst<'_>> {
    let (mut bursts, mut start, mut end) = (Vec::<Burst<'_>>::new(), 0, 0);
    let mut previous: &[Tag] = &[];
    // Object stores report whole seconds, so many links can have the same time.
    for equal in tags.chunk_by(|a, b| a.link_unix_ms() == b.link_unix_ms()) {
        let before = previous.first().map_or(0, Tag::link_unix_ms);
        let now = equal[0].link_unix_ms();
        let earliest = (before + 1).max(now.saturating_sub(BURST_GAP_MS));
        let follows_push =
            has_manifest_in(previous, 0, before) && has_manifest_in(equal, earliest, now);
        match bursts.last_mut() {
            Some(burst) if !follows_push && now - before <= BURST_GAP_MS => {
                burst.tags = &tags[start..end + equal.len()];
            }
            _ => {
                start = end;
                bursts.push(Burst {
                    tags: equal,
                    follows_push,
                });
            }
        }
        end += equal.len();
        previous = equal;
    }
    bursts
}

fn has_manifest_in(tags: &[Tag], from_ms: u64, to_ms: u64) -> bool {
    let mut times = tags.iter().filter_map(|tag| tag.manifest_unix_ms);
    times.any(|time| (from_ms..=to_ms).contains(&time))
}

/// The number of leading bursts that a copy may have written. A copy resets every link, so it comes
/// before any push, and it shows as a burst of different images.
fn count_copied(bursts: &[Burst<'_>]) -> usize {
    let began = |burst: &Burst<'_>| burst.tags[0].link_unix_ms();
    let oldest = bursts.first().map_or(0, began);
    let candidates = bursts
        .iter()
        .take_while(|burst| !burst.follows_push && began(burst) - oldest <= COPY_DURATION_MAX_MS);
    let mut copied = 0;
    for (position, burst) in candidates.enumerate() {
        let first = &burst.tags[0].stored.digest;
        if burst.tags.iter().any(|tag| tag.stored.digest != *first) {
            copied = position + 1;
        }
    }
    copied
}
