//! Evicts cached manifests, and blobs that were pulled without one, by age and total size. Garbage
//! collection then frees the space.
//!
//! A manifest counts as used when its index or its subject is. Manifests that were pushed, and
//! everything they need, are never evicted: they may be the only copy. Nor are images in use, or
//! those that a tag serves while its successor is too new.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use roadstead_base::error::{RegistryError, Source};
use roadstead_base::integrity::ownership;
use roadstead_base::runtime::leader::LeaderWorker;
use roadstead_cluster::metadata::content::sightings;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{image, milliseconds, read, unix_ms};
use roadstead_config::Upstream;
use roadstead_proto::Reference;
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::rpc::state::trash_record::Cause;
use tokio::task::yield_now;
use tokio::time::Instant;

use crate::limits::{EVICTIONS_MAX, SCAN_INTERVAL_MAX, SCAN_INTERVAL_MIN, SCAN_ROWS};
use crate::{Link, State, unreferenced};

/// The last use of a manifest that must not be evicted.
const PINNED: u64 = u64::MAX;

/// A cached manifest or unreferenced blob, ordered by last use. An index precedes its children.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    is_unexpired: bool,
    used_unix_ms: u64,
    repository: String,
    order: usize,
    digest: String,
    /// Whether it is part of the image of the preceding candidate.
    is_part: bool,
    /// Its size, and that of the blobs that no more recently used manifest needs.
    bytes: u64,
    is_blob: bool,
}

/// The manifests of one repository.
#[derive(Default)]
struct Graph {
    /// The last use and size of each manifest.
    manifests: HashMap<String, (u64, u64)>,
    /// The contents and referrers of each manifest.
    needs: HashMap<String, Vec<String>>,
    blob_sizes: HashMap<String, u64>,
}

impl Graph {
    /// Adds the manifests after `last`, and returns the last of them.
    fn read(&mut self, view: &dyn View, name: &str, last: &str) -> Result<Option<String>, Fault> {
        let prefix = keys::manifests(name);
        let rows = view.rows(&prefix, &prefix.start_after(last), SCAN_ROWS)?;
        for (key, row) in rows.iter().filter(|(_, row)| !row.deleting) {
            let digest = keys::last_part(key);
            let contents = view
                .row(&keys::contents(name, &digest))?
                .unwrap_or_default()
                .digests;
            for content in &contents {
                if !self.blob_sizes.contains_key(content)
                    && let Some(linked) = read::blob(view, name, content)?
                {
                    self.blob_sizes.insert(content.clone(), linked.blob.size);
                }
            }
            self.needs
                .entry(digest.clone())
                .or_default()
                .extend(contents);
            let tags = view.keys(&keys::tags_of(name, &digest), &[], 1)?;
            let signed = tags
                .first()
                .and_then(|key| cosign_subject(&keys::last_part(key)));
            let subject = signed.map_or_else(|| row.subject.clone(), |it| it.to_string());
            if !subject.is_empty() {
                self.needs.entry(subject).or_default().push(digest.clone());
            }
            let image = image::find(view, name, &digest)?;
            let is_in_use = image.as_ref().is_some_and(|it| it.holds.by_use);
            let pulled = image.map_or(0, |it| it.needed.pulled_at_unix_ms);
            let used = if row.is_cached
                && !is_in_use
                && !sightings::is_kept(view, name, &digest, unix_ms())?
            {
                pulled.max(row.pushed_at_unix_ms)
            } else {
                PINNED
            };
            self.manifests.insert(digest, (used, row.size));
        }
        Ok(rows.last().map(|(key, _)| keys::last_part(key)))
    }

    fn candidates(mut self, repository: &str, expired_before: u64) -> Vec<Candidate> {
        let mut roots: Vec<_> = self
            .manifests
            .iter()
            .map(|(digest, (used, _))| (Reverse(*used), digest.clone()))
            .collect();
        roots.sort_unstable();
        let mut candidates = Vec::new();
        for (Reverse(used_unix_ms), root) in roots {
            let mut pending = vec![root.clone()];
            while let Some(digest) = pending.pop() {
                let Some((_, size)) = self.manifests.remove(&digest) else {
                    continue;
                };
                let needs = self.needs.remove(&digest).unwrap_or_default();
                let blobs: u64 = needs
                    .iter()
                    .filter_map(|it| self.blob_sizes.remove(it))
                    .sum();
                pending.extend(needs);
                if used_unix_ms != PINNED {
                    candidates.push(Candidate {
                        is_unexpired: used_unix_ms >= expired_before,
                        used_unix_ms,
                        repository: repository.to_owned(),
                        order: candidates.len(),
                        is_part: digest != root,
                        digest,
                        bytes: size + blobs,
                        is_blob: false,
                    });
                }
            }
        }
        candidates
    }
}

/// How precisely the pulls from an upstream must be recorded, and how often its images are checked.
pub(crate) fn resolution(upstream: &Upstream) -> Option<Duration> {
    (!upstream.ttl.is_zero()).then(|| upstream.ttl / 10)
}

pub(crate) struct Evictor {
    state: Arc<State>,
    /// When the previous scan ended, and how long it took.
    scanned: Option<(Instant, Duration)>,
}

impl Evictor {
    pub(crate) fn new(state: Arc<State>) -> Self {
        Self {
            state,
            scanned: None,
        }
    }

    fn is_due(&self, links: &[Arc<Link>]) -> bool {
        let interval = links.iter().filter_map(|it| resolution(&it.upstream)).min();
        let interval = interval.map_or(SCAN_INTERVAL_MAX, |it| it.min(SCAN_INTERVAL_MAX));
        // Scanning a large cache takes at most a tenth of the time.
        let has_waited = |(at, took): (Instant, Duration)| at.elapsed() >= interval.max(took * 9);
        !links.is_empty() && self.scanned.is_none_or(has_waited)
    }

    async fn candidates(&self, links: &[Arc<Link>], name: &str) -> Result<Vec<Candidate>, Source> {
        let transfers = &self.state.transfers;
        let Some(link) = self.state.link_of(links, name) else {
            return Ok(Vec::new());
        };
        let (mut graph, mut next) = (Graph::default(), Some(String::new()));
        while let Some(last) = next {
            next = transfers
                .metadata()
                .read_local(|view| graph.read(view, name, &last))?;
            yield_now().await;
        }
        let expired_before = match link.upstream.ttl {
            Duration::ZERO => 0,
            ttl => unix_ms().saturating_sub(milliseconds(ttl)),
        };
        let blobs = unreferenced::list(transfers.metadata(), name).await?;
        let mut candidates = graph.candidates(name, expired_before);
        candidates.extend(blobs.into_iter().map(|blob| Candidate {
            is_unexpired: blob.pulled_at_unix_ms >= expired_before,
            used_unix_ms: blob.pulled_at_unix_ms,
            repository: name.to_owned(),
            order: usize::MAX,
            digest: blob.digest,
            is_part: false,
            bytes: blob.size,
            is_blob: true,
        }));
        Ok(candidates)
    }

    /// The size of the cache, and the manifests to evict first.
    async fn scan(&self, links: &[Arc<Link>]) -> Result<(u64, Vec<Candidate>), Source> {
        let (mut total, mut oldest, mut last) = (0, BinaryHeap::new(), None::<String>);
        loop {
            let mut page = self
                .state
                .transfers
                .registry
                .catalog(last.as_deref(), SCAN_ROWS)
                .await?;
            for name in &page.items {
                for candidate in self.candidates(links, name).await? {
                    total += candidate.bytes;
                    oldest.push(candidate);
                    if oldest.len() > EVICTIONS_MAX {
                        oldest.pop();
                    }
                }
            }
            if !page.has_more {
                return Ok((total, oldest.into_sorted_vec()));
            }
            last = page.items.pop();
            yield_now().await;
        }
    }
}

impl LeaderWorker for Evictor {
    const NAME: &'static str = "cache eviction";
    const HAS_LONG_STEPS: bool = true;

    async fn step(&mut self) -> Result<Duration, Source> {
        let State {
            config,
            transfers,
            counters,
            ..
        } = &*self.state;
        let (started, links) = (Instant::now(), self.state.links.get());
        if !self.is_due(&links) {
            return Ok(SCAN_INTERVAL_MIN);
        }
        let (mut total, candidates) = self.scan(&links).await?;
        let took = started.elapsed();
        for candidate in candidates {
            let fits = config.bytes_max.is_none_or(|max| total <= max);
            if candidate.is_unexpired && fits && !candidate.is_part
                || transfers.metadata().settings().await?.collection_paused
                || ownership::check(transfers.metadata()).await.is_err()
            {
                break;
            }
            let (name, digest) = (&candidate.repository, &candidate.digest);
            let (image, is_kept) = transfers
                .metadata()
                .read(|view| {
                    Ok((
                        image::find(view, name, digest)?,
                        sightings::is_kept(view, name, digest, unix_ms())?,
                    ))
                })
                .await?;
            // The upstream may have been deleted, or given another `ttl`, during the scan.
            let link = self.state.link_of(&links, &candidate.repository);
            let version = link.and_then(|it| it.version.as_ref());
            if version.is_some_and(|it| !it.is_current(transfers.metadata())) {
                continue;
            }
            if candidate.is_blob {
                let used = candidate.used_unix_ms;
                if unreferenced::evict(transfers.metadata(), name, digest, used).await? {
                    total -= candidate.bytes;
                }
                continue;
            }
            // Its index or subject has an immutable tag, or comes later.
            if is_kept || image.is_some_and(|it| it.holds.by_index || it.holds.by_subject) {
                continue;
            }
            let (name, reference) = (
                candidate.repository.parse()?,
                Reference::Digest(candidate.digest.parse()?),
            );
            match transfers
                .registry
                .delete_copy(&name, &reference, Cause::CacheEviction, None)
                .await
            {
                Ok(()) | Err(RegistryError::ManifestUnknown(_)) => {
                    total -= candidate.bytes;
                    counters.evicted.inc();
                }
                // It has an immutable tag, has come into use, or was pushed.
                Err(RegistryError::Denied(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        counters.size.set(total);
        self.scanned = Some((Instant::now(), took));
        Ok(SCAN_INTERVAL_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn use_extends_to_dependents_and_shared_blobs_count_for_the_newest_user() {
        let mut graph = Graph::default();
        for (digest, used, needs) in [
            ("index", 9, "child signature"),
            ("child", 1, "shared"),
            ("signature", 2, ""),
            ("old", 3, "shared own base"),
            ("pushed", PINNED, "needed"),
            ("needed", 1, "base"),
        ] {
            graph.manifests.insert(digest.into(), (used, 1));
            graph
                .needs
                .insert(digest.into(), needs.split(' ').map(Into::into).collect());
        }
        graph.blob_sizes = [
            ("shared".into(), 10),
            ("own".into(), 20),
            ("base".into(), 40),
        ]
        .into();
        let mut candidates = graph.candidates("r", 5);
        candidates.sort();
        let found: Vec<_> = candidates
            .iter()
            .map(|it| (it.digest.as_str(), it.is_unexpired, it.bytes))
            .collect();
        assert_eq!(
            found,
            [
                ("old", false, 21),
                ("index", true, 1),
                ("signature", true, 1),
                ("child", true, 11)
            ]
        );
    }
}
