//! Lists an upstream's tags. The cached tags replace its list only if it fails or is silent.

use roadstead_cluster::boxed;
use std::collections::BTreeSet;
use std::sync::Arc;

use lru::LruCache;
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::read;
use roadstead_proto::{RepositoryName, Tag};
use tokio::time::{Instant, sleep_until, timeout};

use crate::limits::{
    KEPT_LIST_TAGS_MAX, KEPT_LISTS_MAX, LIST_KEPT_FOR, PROBE_AFTER, PROBE_TIMEOUT, STALE_AFTER,
    TAGS_PER_READ,
};
use crate::{CacheError, CachedRepository};

pub(crate) type TagList = Arc<BTreeSet<Tag>>;

/// The lists that this node has recently fetched from one upstream.
pub(crate) struct KeptLists(LruCache<RepositoryName, KeptList>);

struct KeptList {
    tags: TagList,
    requested: Instant,
    received: Instant,
}

impl KeptLists {
    pub(crate) fn new() -> Self {
        Self(LruCache::sparse(KEPT_LISTS_MAX))
    }

    /// A list that was quick to fetch serves only later pages, so that a new tag shows immediately.
    fn get(&self, name: &RepositoryName, is_later_page: bool, now: Instant) -> Option<TagList> {
        let list = self.0.peek(name)?;
        let is_recent = now < list.received + LIST_KEPT_FOR;
        let was_slow = list.received >= list.requested + STALE_AFTER;
        (is_recent && (is_later_page || was_slow)).then(|| Arc::clone(&list.tags))
    }

    fn put(&mut self, name: RepositoryName, list: KeptList) {
        self.0.put(name, list);
        while self.0.len() > 1 && self.tag_count() > KEPT_LIST_TAGS_MAX {
            self.0.pop_lru();
        }
    }

    fn tag_count(&self) -> usize {
        self.0.iter().map(|(_, list)| list.tags.len()).sum()
    }
}

impl CachedRepository {
    /// Returns the tags that clients can pull, or `None` if the cached tags must be listed instead.
    #[boxed]
    pub async fn listed_tags(&self, is_later_page: bool) -> Result<Option<TagList>, RegistryError> {
        let row = self
            .registry()
            .read_rows(|view| read::repository(view, self.name.as_str()))?;
        let has_cached_tags = row.is_some_and(|row| row.tags > 0);
        let kept = lock(&self.link().kept_lists).get(&self.name, is_later_page, Instant::now());
        let mut tags = match kept {
            Some(tags) => Some(tags),
            None => self.upstream_tags(has_cached_tags).await?,
        };
        if let Some(tags) = &mut tags
            && has_cached_tags
            && self.upstream().keeps_deleted
        {
            self.add_cached_tags(tags).await?;
        }
        Ok(tags)
    }

    async fn add_cached_tags(&self, tags: &mut TagList) -> Result<(), RegistryError> {
        let mut last: Option<String> = None;
        loop {
            let mut page = self
                .registry()
                .tags(&self.name, last.as_deref(), TAGS_PER_READ)
                .await?;
            for tag in page.items.iter().filter_map(|tag| tag.parse::<Tag>().ok()) {
                if !tags.contains(&tag) {
                    Arc::make_mut(tags).insert(tag);
                }
            }
            if !page.has_more {
                return Ok(());
            }
            last = page.items.pop();
        }
    }

    /// Fetches all tags of the upstream. With `has_fallback`, returns `None` if it fails or is silent.
    #[boxed]
    pub async fn upstream_tags(
        &self,
        has_fallback: bool,
    ) -> Result<Option<TagList>, RegistryError> {
        let (_, name) = self.origin()?;
        let this = self.clone();
        let fetch = |_| async move {
            let tags = this.fetch_tags(&name).await;
            Some(tags.inspect_err(|failure| this.report(failure)))
        };
        let error =
            |failure: CacheError| failure.into_error(RegistryError::NameUnknown(self.name.clone()));
        let flight = self
            .link()
            .tag_lists
            .join(self.name.to_string(), fetch)
            .map_err(error)?;
        if !has_fallback {
            return flight.result().await.map(Some).map_err(error);
        }
        let probe_at = flight.started + PROBE_AFTER;
        tokio::select! {
            tags = flight.result() => Ok(tags.ok()),
            Ok(true) = self.is_silent(probe_at) => Ok(None),
        }
    }

    async fn fetch_tags(&self, name: &RepositoryName) -> Result<TagList, CacheError> {
        let requested = Instant::now();
        let tags = Arc::new(self.link().client.tags(name).await?);
        let list = KeptList {
            tags: Arc::clone(&tags),
            requested,
            received: Instant::now(),
        };
        lock(&self.link().kept_lists).put(self.name.clone(), list);
        Ok(tags)
    }

    /// Tells an upstream that responds to nothing from one that is working on a long list.
    async fn is_silent(&self, probe_at: Instant) -> Result<bool, CacheError> {
        sleep_until(probe_at).await;
        let client = Arc::clone(&self.link().client);
        // An upstream that refuses the probe ends the list with its own error.
        let probe = |_| async move {
            Some(Ok(timeout(PROBE_TIMEOUT, client.is_reachable())
                .await
                .is_err()))
        };
        self.link()
            .probes
            .join(String::new(), probe)?
            .result()
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(count: usize, requested: Instant, received: Instant) -> KeptList {
        let tags = (0..count).map(|number| number.to_string().parse().unwrap());
        KeptList {
            tags: Arc::new(tags.collect()),
            requested,
            received,
        }
    }

    #[test]
    fn a_recent_list_serves_later_pages_and_a_slow_one_every_request() {
        let name: RepositoryName = "app".parse().unwrap();
        let start = Instant::now();
        for (received, was_slow) in [(start, false), (start + STALE_AFTER, true)] {
            let mut lists = KeptLists::new();
            lists.put(name.clone(), list(1, start, received));
            assert_eq!(lists.get(&name, false, received).is_some(), was_slow);
            assert!(lists.get(&name, true, received).is_some());
            assert!(lists.get(&name, true, received + LIST_KEPT_FOR).is_none());
        }
    }

    #[test]
    fn a_list_above_the_limit_replaces_all_others() {
        let mut lists = KeptLists::new();
        let now = Instant::now();
        for (name, count) in [("small", 1), ("large", KEPT_LIST_TAGS_MAX + 1)] {
            lists.put(name.parse().unwrap(), list(count, now, now));
            assert_eq!(lists.tag_count(), count);
        }
    }
}
