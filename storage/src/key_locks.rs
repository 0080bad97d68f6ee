//! Tracks the keys that this process is writing, so that a cancelled call cannot affect later ones.
//!
//! A future can be dropped while its task still runs on the blocking pool. Without these locks, a
//! write in flight could land in a file that `resume` has just truncated. The locks do not apply
//! between processes; there, the metadata decides which node may write a key.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use crate::mutex::lock;
use crate::path::ObjectKey;

/// The keys that are in use.
#[derive(Debug, Default)]
pub(crate) struct KeyLocks {
    taken: Mutex<HashMap<ObjectKey, Phase>>,
    freed: Notify,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The lock is held.
    Held,
    /// The lock was released, but some of its holder's tasks are still running.
    Settling,
}

/// The exclusive right to write a key. Dropping it releases the lock, but the key becomes available
/// only when the last reference to its `Lease` is dropped.
#[derive(Debug)]
pub(crate) struct KeyLock(Arc<Lease>);

/// Keeps a key unavailable to other writers. Each background task holds it while it runs.
#[derive(Debug)]
pub(crate) struct Lease {
    locks: Arc<KeyLocks>,
    key: ObjectKey,
}

impl KeyLocks {
    /// Locks the key after the previous holder's tasks have ended. Returns `None` if the lock is
    /// held.
    pub(crate) async fn take(self: &Arc<Self>, key: &ObjectKey) -> Option<KeyLock> {
        loop {
            // Create the future before checking, so that a release in between still wakes it.
            let freed = self.freed.notified();
            {
                let mut taken = lock(&self.taken);
                match taken.get(key) {
                    Some(Phase::Held) => return None,
                    Some(Phase::Settling) => {}
                    None => {
                        taken.insert(key.clone(), Phase::Held);
                        let (locks, key) = (Arc::clone(self), key.clone());
                        return Some(KeyLock(Arc::new(Lease { locks, key })));
                    }
                }
            }
            freed.await;
        }
    }

    /// Waits for the tasks of a previous holder. Does not wait for a current holder.
    pub(crate) async fn settled(&self, key: &ObjectKey) {
        loop {
            let freed = self.freed.notified();
            if lock(&self.taken).get(key) != Some(&Phase::Settling) {
                return;
            }
            freed.await;
        }
    }
}

impl KeyLock {
    pub(crate) fn key(&self) -> &ObjectKey {
        &self.0.key
    }

    pub(crate) fn lease(&self) -> Arc<Lease> {
        Arc::clone(&self.0)
    }
}

impl Drop for KeyLock {
    fn drop(&mut self) {
        lock(&self.0.locks.taken).insert(self.0.key.clone(), Phase::Settling);
    }
}

impl Lease {
    /// Returns whether the lock was released, which means that no caller waits for the task's
    /// result.
    pub(crate) fn is_abandoned(&self) -> bool {
        lock(&self.locks.taken).get(&self.key) == Some(&Phase::Settling)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        lock(&self.locks.taken).remove(&self.key);
        self.locks.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn key_is_free_when_the_last_work_ends() {
        let locks = Arc::new(KeyLocks::default());
        let key = ObjectKey::parse("a").unwrap();
        let lock = locks.take(&key).await.unwrap();
        let lease = lock.lease();
        assert!(!lease.is_abandoned());
        assert!(
            locks.take(&key).await.is_none(),
            "a held key is not given twice"
        );
        assert!(
            locks.settled(&key).now_or_never().is_some(),
            "a holder is not waited for"
        );

        drop(lock);
        assert!(lease.is_abandoned());
        let mut next = Box::pin(locks.take(&key));
        let mut settled = Box::pin(locks.settled(&key));
        assert!(next.as_mut().now_or_never().is_none(), "work still runs");
        assert!(settled.as_mut().now_or_never().is_none(), "work still runs");

        drop(lease);
        settled.await;
        assert!(next.await.is_some());
        assert!(
            locks.taken.lock().unwrap().is_empty(),
            "nothing is left behind"
        );
    }
}
