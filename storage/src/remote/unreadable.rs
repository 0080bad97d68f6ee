//! The only place that tells one bad object from an outage: an object is unreadable if it keeps
//! failing while the store serves others. Throttling never counts, because stores throttle single
//! keys.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use futures::TryStreamExt;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};

use super::{Backend, Cursor, Download};
use crate::error::{Error, Result};
use crate::limits::{
    STORE_ATTEMPT_TIME, STORE_BACKOFF_FIRST, UNREADABLE_AFTER, UNREADABLE_ATTEMPTS,
    UNREADABLE_REMEMBERED_MAX, UNREADABLE_TEST_BYTES, UNREADABLE_TEST_TIME,
};
use crate::mutex::lock;
use crate::path::{ARCHIVE_INDEX_PREFIX, MARKER_KEY, OBJECTS_PREFIX};

/// The read requests of a backend, which report [`Error::Unreadable`] where it applies.
#[derive(Debug)]
pub(super) struct Reads {
    pub(super) backend: Arc<dyn Backend>,
    /// The range at which each unreadable object failed. Testing it first spares later readers the
    /// retries, and the download of the bytes before it.
    failed: Mutex<BTreeMap<String, Option<Range<u64>>>>,
}

impl Reads {
    pub(super) fn new(backend: Arc<dyn Backend>) -> Self {
        Self {
            backend,
            failed: Mutex::default(),
        }
    }

    pub(super) async fn download(
        &self,
        name: &str,
        range: Option<&Range<u64>>,
    ) -> Result<Option<Download>> {
        self.send(name, range, self.backend.download(name, range))
            .await
    }

    pub(super) async fn size(&self, name: &str) -> Result<u64> {
        self.send(name, None, self.backend.size(name)).await
    }

    /// Checks the object if it has failed before, or if `request` fails or keeps retrying.
    async fn send<T>(
        &self,
        name: &str,
        range: Option<&Range<u64>>,
        mut request: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        let failed = lock(&self.failed).get(name).cloned();
        if let Some(range) = failed {
            Box::pin(self.check(name, range.as_ref())).await?;
        }
        let check = || Box::pin(self.check(name, range));
        let result = match timeout(UNREADABLE_AFTER, &mut request).await {
            Ok(result) => result,
            Err(_elapsed) => tokio::select! {
                result = request => result,
                Err(error) = check() => Err(error),
            },
        };
        // The 503 of a `HEAD` has no error code, so only the check can tell it from throttling.
        if matches!(
            result,
            Err(Error::Unavailable { .. } | Error::Throttled { .. })
        ) {
            check().await?;
        }
        result
    }

    /// Fails, always with [`Error::Unreadable`], if the start of the range is unreadable.
    pub(super) async fn check(&self, name: &str, range: Option<&Range<u64>>) -> Result<()> {
        let checked = judge(
            || self.attempt(name, range),
            || self.serves_other_than(name),
        )
        .await;
        let mut failed = lock(&self.failed);
        if checked.is_ok() {
            failed.remove(name);
        } else {
            if failed.len() == UNREADABLE_REMEMBERED_MAX {
                failed.pop_first();
            }
            failed.insert(name.to_owned(), range.cloned());
        }
        checked
    }

    /// Reads the start of a range.
    async fn attempt(&self, name: &str, range: Option<&Range<u64>>) -> Result<()> {
        let Some(mut download) = self.backend.download_once(name, range).await? else {
            return Ok(());
        };
        let receiving = async {
            let mut received = 0;
            while received < UNREADABLE_TEST_BYTES
                && let Some(chunk) = download.body.try_next().await?
            {
                received += chunk.len() as u64;
            }
            Ok(())
        };
        let received = timeout(STORE_ATTEMPT_TIME, receiving).await;
        received
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .map_err(|source| Error::Unavailable {
                subject: self.backend.subject("read", name),
                source,
            })
    }

    async fn serves_other_than(&self, name: &str) -> bool {
        if name != MARKER_KEY {
            return self.attempt(MARKER_KEY, None).await.is_ok();
        }
        for prefix in [ARCHIVE_INDEX_PREFIX, OBJECTS_PREFIX] {
            let Ok(page) = self.backend.entries(prefix, Cursor::Objects(None)).await else {
                return false;
            };
            if let Some(other) = page
                .items
                .into_iter()
                .flatten()
                .find(|entry| !entry.unfinished)
            {
                return self.attempt(other.key.as_str(), None).await.is_ok();
            }
        }
        false
    }
}

/// Fails if every attempt does, and the store serves another object before and after each one.
async fn judge<A, S>(attempt: impl Fn() -> A, serves_other: impl Fn() -> S) -> Result<()>
where
    A: Future<Output = Result<()>>,
    S: Future<Output = bool>,
{
    let started = Instant::now();
    let mut verdict = Ok(());
    let mut attempts = 0;
    while timeout(UNREADABLE_TEST_TIME, serves_other()).await == Ok(true) {
        if attempts == UNREADABLE_ATTEMPTS || started.elapsed() > UNREADABLE_TEST_TIME {
            return verdict;
        }
        sleep(STORE_BACKOFF_FIRST * attempts).await;
        let Err(Error::Unavailable { subject, source }) = attempt().await else {
            break;
        };
        verdict = Err(Error::Unreadable { subject, source });
        attempts += 1;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::{pending, ready};

    use super::*;

    fn outcome(is_served: bool) -> Result<()> {
        is_served
            .then_some(())
            .ok_or_else(|| Error::unavailable("read", "503"))
    }

    /// Each bit of `script` is the outcome of one request, in their order.
    #[tokio::test(start_paused = true)]
    async fn only_failures_between_other_successes_are_damage() {
        for script in 0..128_u8 {
            let rest = Cell::new(script);
            let next = || rest.replace(rest.get() >> 1) & 1 == 1;
            let verdict = judge(|| ready(outcome(next())), || ready(next())).await;
            assert_eq!(verdict.is_err(), script == 0b101_0101, "{script:b}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_store_is_an_outage_and_a_silent_object_is_not() {
        assert!(judge(|| ready(outcome(false)), pending).await.is_ok());
        let attempts = Cell::new(0);
        let time_out = || async {
            attempts.set(attempts.get() + 1);
            sleep(STORE_ATTEMPT_TIME).await;
            outcome(false)
        };
        let error = judge(time_out, || ready(true)).await.unwrap_err();
        assert!(error.is_damage() && error.is_transient());
        assert_eq!(attempts.get(), 1);
    }
}
