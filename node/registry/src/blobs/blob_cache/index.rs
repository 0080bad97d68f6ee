//! The list of cached blobs, and the choice of which to evict.
//!
//! This is a segmented LRU. A blob is cold until it is pulled a second time, and cold blobs are
//! evicted first. A first pull never displaces hot blobs that fit in three quarters of the cache.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;

use lru::LruCache;
use tokio::sync::watch;

use super::disk::Stamp;
use super::fill::Progress;
use super::limits::{ENTRIES_MAX, FILLS_MAX, REMEMBERED_MAX};

pub(super) struct Entry {
    size: u64,
    /// The state of the file when it was hashed, or `None` for a file of an earlier run.
    pub(super) stamp: Option<Stamp>,
    /// Whether the blob is hot, and the number of its last use.
    rank: (bool, u64),
}

struct Fill {
    progress: watch::Receiver<Progress>,
    is_hot: bool,
    reserved: u64,
}

pub(super) struct Index {
    /// The bytes that entries and fills may use.
    pub(super) capacity: u64,
    entries: BTreeMap<String, Entry>,
    // The names of `entries` in the order of eviction.
    ranks: BTreeMap<(bool, u64), String>,
    fills: HashMap<String, Fill>,
    remembered: LruCache<String, ()>,
    bytes: u64,
    hot_bytes: u64,
    uses: u64,
}

impl Default for Index {
    fn default() -> Self {
        Self {
            capacity: 0,
            entries: BTreeMap::new(),
            ranks: BTreeMap::new(),
            fills: HashMap::new(),
            remembered: LruCache::new(REMEMBERED_MAX),
            bytes: 0,
            hot_bytes: 0,
            uses: 0,
        }
    }
}

impl Index {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the bytes of all entries and fills.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes + self.reserved()
    }

    fn reserved(&self) -> u64 {
        self.fills.values().map(|fill| fill.reserved).sum()
    }

    pub(super) fn get(&self, name: &str) -> Option<&Entry> {
        self.entries.get(name)
    }

    /// Returns at most `limit` names that sort after `last`.
    pub(super) fn names_after(&self, last: &str, limit: usize) -> Vec<String> {
        let later = self
            .entries
            .range::<str, _>((Bound::Excluded(last), Bound::Unbounded));
        later.take(limit).map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn insert(&mut self, name: &str, size: u64, stamp: Option<Stamp>, is_hot: bool) {
        self.remove(name);
        self.uses += 1;
        let rank = (is_hot, self.uses);
        self.ranks.insert(rank, name.to_owned());
        self.entries
            .insert(name.to_owned(), Entry { size, stamp, rank });
        self.bytes += size;
        self.hot_bytes += if is_hot { size } else { 0 };
    }

    /// Returns whether there was such an entry.
    pub(super) fn remove(&mut self, name: &str) -> bool {
        let Some(Entry { size, rank, .. }) = self.entries.remove(name) else {
            return false;
        };
        self.ranks.remove(&rank);
        self.bytes -= size;
        self.hot_bytes -= if rank.0 { size } else { 0 };
        true
    }

    /// Records a repeated pull of a blob that is cached or being filled.
    pub(super) fn touch(&mut self, name: &str) {
        if let Some(fill) = self.fills.get_mut(name) {
            fill.is_hot = true;
        }
        if let Some(&Entry { size, stamp, .. }) = self.entries.get(name) {
            self.insert(name, size, stamp, true);
        }
    }

    pub(super) fn remember(&mut self, name: &str) {
        self.remembered.put(name.to_owned(), ());
    }

    /// Returns whether the blob was recently evicted or rejected.
    pub(super) fn was_requested(&self, name: &str) -> bool {
        self.remembered.contains(name)
    }

    pub(super) fn fill(&self, name: &str) -> Option<&watch::Receiver<Progress>> {
        self.fills.get(name).map(|fill| &fill.progress)
    }

    pub(super) fn is_busy(&self) -> bool {
        self.fills.len() >= FILLS_MAX
    }

    /// Returns whether the fills alone exceed the capacity.
    pub(super) fn is_overcommitted(&self) -> bool {
        self.reserved() > self.capacity
    }

    pub(super) fn begin_fill(
        &mut self,
        name: &str,
        progress: watch::Receiver<Progress>,
        is_hot: bool,
    ) {
        let fill = Fill {
            progress,
            is_hot,
            reserved: 0,
        };
        self.fills.insert(name.to_owned(), fill);
    }

    /// Ends a fill. `stored` has the size and stamp of its file, if it succeeded.
    pub(super) fn end_fill(&mut self, name: &str, stored: Option<(u64, Stamp)>) {
        if let Some((fill, (size, stamp))) = self.fills.remove(name).zip(stored) {
            self.insert(name, size, Some(stamp), fill.is_hot);
        }
    }

    pub(super) fn admits(&self, size: u64, is_hot: bool) -> bool {
        let (_, fits) = self.victims(size, is_hot);
        fits
    }

    /// Reserves capacity for a fill. Returns the evicted names, or `None` if the blob is rejected.
    pub(super) fn reserve(&mut self, name: &str, size: u64) -> Option<Vec<String>> {
        let (victims, fits) = self.victims(size, self.fills.get(name)?.is_hot);
        if !fits {
            self.remember(name);
            return None;
        }
        self.fills.get_mut(name)?.reserved = size;
        Some(self.evict(victims))
    }

    /// Evicts entries until the rest fits, and returns their names.
    pub(super) fn shrink(&mut self) -> Vec<String> {
        let (victims, _) = self.victims(0, true);
        self.evict(victims)
    }

    fn evict(&mut self, victims: Vec<String>) -> Vec<String> {
        for name in &victims {
            self.remove(name);
            self.remember(name);
        }
        victims
    }

    /// Returns the entries that a new blob would displace, and whether it then fits.
    fn victims(&self, size: u64, is_hot: bool) -> (Vec<String>, bool) {
        let mut victims = Vec::new();
        let mut excess = self
            .bytes()
            .saturating_add(size)
            .saturating_sub(self.capacity);
        // A very large blob must be pulled twice before it displaces anything.
        if size > self.capacity || (!is_hot && excess > 0 && size > self.capacity / 2) {
            return (victims, false);
        }
        let surplus = (self.entries.len() + self.fills.len()).saturating_sub(ENTRIES_MAX);
        let mut hot_bytes = self.hot_bytes;
        for (&(is_victim_hot, _), name) in &self.ranks {
            if excess == 0 && victims.len() >= surplus {
                break;
            }
            let freed = self.entries.get(name).map_or(0, |entry| entry.size);
            if is_victim_hot {
                if !is_hot && excess > 0 && hot_bytes <= self.capacity / 4 * 3 {
                    break;
                }
                hot_bytes -= freed;
            }
            excess = excess.saturating_sub(freed);
            victims.push(name.clone());
        }
        (victims, excess == 0)
    }
}
