//! A bounded map shared by request threads.

use std::hash::Hash;
use std::sync::{LazyLock, Mutex, MutexGuard};

use lru::LruCache;
use roadstead_base::runtime::mutex::lock;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::limits::CACHE_ENTRIES;

/// A SHA-256 hash that stands in for a secret.
pub(crate) type Fingerprint = [u8; 32];

/// The fingerprint of a login, salted per process.
pub(crate) fn fingerprint(name: &str, password: &[u8]) -> Fingerprint {
    static SALT: LazyLock<Uuid> = LazyLock::new(Uuid::new_v4);
    Sha256::new()
        .chain_update(*SALT)
        .chain_update(name.len().to_le_bytes())
        .chain_update(name)
        .chain_update(password)
        .finalize()
        .into()
}

/// Evicts the least recently used entry when full.
pub(crate) struct Cache<K, V>(Mutex<LruCache<K, V>>);

impl<K: Hash + Eq, V> Default for Cache<K, V> {
    fn default() -> Self {
        Self(Mutex::new(LruCache::sparse(CACHE_ENTRIES)))
    }
}

impl<K, V> Cache<K, V> {
    pub(crate) fn lock(&self) -> MutexGuard<'_, LruCache<K, V>> {
        lock(&self.0)
    }
}
