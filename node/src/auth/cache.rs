//! A bounded map shared by request threads.

use std::hash::Hash;
use std::sync::{Mutex, MutexGuard, PoisonError};

use lru::LruCache;

use super::limits::CACHE_ENTRIES;

/// A SHA-256 hash that stands in for a secret.
pub(super) type Fingerprint = [u8; 32];

/// Evicts the least recently used entry when full.
pub(super) struct Cache<K, V>(Mutex<LruCache<K, V>>);

impl<K: Hash + Eq, V> Default for Cache<K, V> {
    fn default() -> Self {
        Self(Mutex::new(LruCache::sparse(CACHE_ENTRIES)))
    }
}

impl<K, V> Cache<K, V> {
    pub(super) fn lock(&self) -> MutexGuard<'_, LruCache<K, V>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
