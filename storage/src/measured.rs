//! A decorator that reports the duration and outcome of each action to an observer.
//!
//! It depends on no metrics library and does not change the store's behavior.

use std::fmt;
use std::net::IpAddr;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{BoxStream, Stream};
use futures::{StreamExt, ready};
use url::Url;

use crate::action::Action;
use crate::checkpoint::Checkpoint;
use crate::error::{Error, Result};
use crate::marker::Marker;
use crate::path::ObjectKey;
use crate::store::{BlobReader, BlobStore, BlobWriter, ObjectInfo};

#[cfg(test)]
mod tests;

/// How an action ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The action succeeded.
    Succeeded,
    /// The action returned an error of this [kind](Error::kind).
    Failed(&'static str),
    /// The caller dropped the action before it completed.
    Abandoned,
}

impl Outcome {
    fn of<T>(result: &Result<T>) -> Self {
        match result {
            Ok(_) => Self::Succeeded,
            Err(error) => Self::Failed(error.kind()),
        }
    }

    /// Returns the name used in metric labels.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Failed(kind) => kind,
            Self::Abandoned => "abandoned",
        }
    }
}

/// Receives a report for every action. It is called often and must not block.
pub trait Observer: fmt::Debug + Send + Sync + 'static {
    /// Records one completed or abandoned action.
    ///
    /// A stream (`read_body`, `list`) is reported once as a whole. Its duration is the time spent
    /// waiting for the store, excluding the time spent in the consumer.
    fn observe(&self, driver: &'static str, action: Action, duration: Duration, outcome: Outcome);

    /// Receives the error, if any, of a completed call that is not a listing or a batch. For a writer,
    /// `offset` is the size of the object before the call. For a body, it is the length.
    fn observe_result(&self, action: Action, offset: u64, error: Option<&Error>) {
        let _ = (action, offset, error);
    }
}

/// A store whose actions are measured.
#[derive(Clone, Debug)]
pub struct Measured {
    inner: Arc<dyn BlobStore>,
    observer: Arc<dyn Observer>,
}

impl Measured {
    /// Wraps `inner` and reports its actions to `observer`.
    pub fn new(inner: Arc<dyn BlobStore>, observer: Arc<dyn Observer>) -> Self {
        Self { inner, observer }
    }

    fn start(&self, action: Action) -> Timer {
        Timer::start(self.inner.name(), action, Arc::clone(&self.observer))
    }

    fn writer(&self, result: Result<Box<dyn BlobWriter>>) -> Result<Box<dyn BlobWriter>> {
        let (driver, observer) = (self.inner.name(), Arc::clone(&self.observer));
        Ok(Box::new(MeasuredWriter {
            inner: result?,
            driver,
            observer,
        }))
    }
}

/// Times an action and reports it once: when stopped, or as abandoned if dropped first.
#[derive(Debug)]
struct Timer {
    driver: &'static str,
    action: Action,
    observer: Arc<dyn Observer>,
    running_since: Option<Instant>,
    elapsed: Duration,
    reported: bool,
    offset: u64,
}

impl Timer {
    fn start(driver: &'static str, action: Action, observer: Arc<dyn Observer>) -> Self {
        let mut timer = Self::paused(driver, action, observer);
        timer.resume();
        timer
    }

    fn paused(driver: &'static str, action: Action, observer: Arc<dyn Observer>) -> Self {
        let (running_since, elapsed, reported) = (None, Duration::ZERO, false);
        Self {
            driver,
            action,
            observer,
            running_since,
            elapsed,
            reported,
            offset: 0,
        }
    }

    fn resume(&mut self) {
        self.running_since.get_or_insert_with(Instant::now);
    }

    fn pause(&mut self) {
        if let Some(since) = self.running_since.take() {
            self.elapsed += since.elapsed();
        }
    }

    fn report(&mut self, outcome: Outcome) {
        if !std::mem::replace(&mut self.reported, true) {
            self.pause();
            self.observer
                .observe(self.driver, self.action, self.elapsed, outcome);
        }
    }

    fn stop<T>(mut self, result: Result<T>) -> Result<T> {
        self.report(Outcome::of(&result));
        let error = result.as_ref().err();
        self.observer
            .observe_result(self.action, self.offset, error);
        result
    }

    /// Reports a call with many keys as one observation, whose outcome is that of the first
    /// failure.
    fn stop_each(mut self, results: Vec<Result<()>>) -> Vec<Result<()>> {
        let failed = results.iter().find(|result| result.is_err());
        self.report(failed.map_or(Outcome::Succeeded, Outcome::of));
        results
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.report(Outcome::Abandoned);
    }
}

#[async_trait]
impl BlobStore for Measured {
    fn name(&self) -> &'static str {
        self.inner.name()
    }

    fn keeps_versions(&self) -> bool {
        self.inner.keeps_versions()
    }

    fn serves_suffix_ranges(&self) -> bool {
        self.inner.serves_suffix_ranges()
    }

    fn is_local(&self) -> bool {
        self.inner.is_local()
    }

    async fn create(&self, key: &ObjectKey) -> Result<Box<dyn BlobWriter>> {
        let timer = self.start(Action::Create);
        self.writer(timer.stop(self.inner.create(key).await))
    }

    async fn resume(
        &self,
        key: &ObjectKey,
        checkpoint: &Checkpoint,
    ) -> Result<Box<dyn BlobWriter>> {
        let timer = self.start(Action::Resume);
        self.writer(timer.stop(self.inner.resume(key, checkpoint).await))
    }

    async fn take_over(
        &self,
        from: &ObjectKey,
        checkpoint: &Checkpoint,
        to: &ObjectKey,
    ) -> Result<Box<dyn BlobWriter>> {
        let timer = self.start(Action::TakeOver);
        self.writer(timer.stop(self.inner.take_over(from, checkpoint, to).await))
    }

    async fn read(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<BlobReader> {
        let timer = self.start(Action::Read);
        let reader = timer.stop(self.inner.read(key, range).await)?;
        let (driver, observer) = (self.inner.name(), Arc::clone(&self.observer));
        let length = reader.range().end - reader.range().start;
        // A caller that uses the file may never poll the chunks, so the stream is reported only if
        // it was polled.
        Ok(reader.map_chunks(|chunks| {
            let chunks = observed_body(chunks, length, Arc::clone(&observer));
            MeasuredStream::new(chunks, driver, Action::ReadBody, observer).boxed()
        }))
    }

    async fn size(&self, key: &ObjectKey) -> Result<u64> {
        let timer = self.start(Action::Size);
        timer.stop(self.inner.size(key).await)
    }

    async fn delete(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        let timer = self.start(Action::Delete);
        timer.stop_each(self.inner.delete(keys).await)
    }

    async fn delete_finished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        let timer = self.start(Action::Delete);
        timer.stop_each(self.inner.delete_finished(keys).await)
    }

    async fn discard_unfinished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        let timer = self.start(Action::DiscardUnfinished);
        timer.stop_each(self.inner.discard_unfinished(keys).await)
    }

    fn list(&self, prefix: &str) -> BoxStream<'_, Result<ObjectInfo>> {
        let (driver, observer) = (self.inner.name(), Arc::clone(&self.observer));
        MeasuredStream::new(self.inner.list(prefix), driver, Action::List, observer).boxed()
    }

    async fn put(&self, key: &ObjectKey, bytes: Bytes) -> Result<()> {
        let timer = self.start(Action::Put);
        timer.stop(self.inner.put(key, bytes).await)
    }

    fn list_directories(&self, parent: &ObjectKey) -> BoxStream<'_, Result<String>> {
        let (driver, observer) = (self.inner.name(), Arc::clone(&self.observer));
        let names = self.inner.list_directories(parent);
        MeasuredStream::new(names, driver, Action::List, observer).boxed()
    }

    async fn redirect_url(&self, key: &ObjectKey, valid_for: Duration) -> Result<Option<Url>> {
        self.redirect_url_for(key, valid_for, None).await
    }

    async fn redirect_url_for(
        &self,
        key: &ObjectKey,
        valid_for: Duration,
        client: Option<IpAddr>,
    ) -> Result<Option<Url>> {
        let timer = self.start(Action::RedirectUrl);
        timer.stop(self.inner.redirect_url_for(key, valid_for, client).await)
    }

    async fn read_marker(&self) -> Result<Option<Marker>> {
        let timer = self.start(Action::ReadMarker);
        timer.stop(self.inner.read_marker().await)
    }

    async fn write_marker(&self, marker: &Marker) -> Result<()> {
        let timer = self.start(Action::WriteMarker);
        timer.stop(self.inner.write_marker(marker).await)
    }

    async fn check(&self) -> Result<()> {
        let timer = self.start(Action::Check);
        timer.stop(self.inner.check().await)
    }
}

#[derive(Debug)]
struct MeasuredWriter {
    inner: Box<dyn BlobWriter>,
    driver: &'static str,
    observer: Arc<dyn Observer>,
}

impl MeasuredWriter {
    fn start(&self, action: Action) -> Timer {
        let mut timer = Timer::start(self.driver, action, Arc::clone(&self.observer));
        timer.offset = self.inner.offset();
        timer
    }
}

#[async_trait]
impl BlobWriter for MeasuredWriter {
    fn offset(&self) -> u64 {
        self.inner.offset()
    }

    fn is_copied(&self) -> bool {
        self.inner.is_copied()
    }

    fn is_sealed(&self) -> bool {
        self.inner.is_sealed()
    }

    fn expect_finish(&mut self) {
        self.inner.expect_finish();
    }

    async fn write(&mut self, bytes: Bytes) -> Result<()> {
        let timer = self.start(Action::Write);
        timer.stop(self.inner.write(bytes).await)
    }

    async fn yield_memory(&mut self) -> Result<()> {
        // Most of these calls write nothing, so only a failure counts as a write.
        let result = self.inner.yield_memory().await;
        result.or_else(|error| self.start(Action::Write).stop(Err(error)))
    }

    async fn checkpoint(&mut self) -> Result<Checkpoint> {
        let timer = self.start(Action::Checkpoint);
        timer.stop(self.inner.checkpoint().await)
    }

    async fn checkpoint_applied(&mut self) -> Result<()> {
        let timer = self.start(Action::CheckpointApplied);
        timer.stop(self.inner.checkpoint_applied().await)
    }

    async fn finish(self: Box<Self>) -> Result<u64> {
        let timer = self.start(Action::Finish);
        timer.stop(self.inner.finish().await)
    }
}

/// Reports a body when it fails or is complete. Its reader need not poll for the end.
fn observed_body(
    chunks: BoxStream<'static, Result<Bytes>>,
    length: u64,
    observer: Arc<dyn Observer>,
) -> BoxStream<'static, Result<Bytes>> {
    let mut received = 0;
    let observe = move |chunk: &Result<Bytes>| {
        received += chunk.as_ref().map_or(0, Bytes::len) as u64;
        if chunk.is_err() || received == length {
            observer.observe_result(Action::ReadBody, length, chunk.as_ref().err());
        }
    };
    chunks.inspect(observe).boxed()
}

/// A stream that sums the time from each poll to its item, and reports it when it ends or is
/// dropped.
struct MeasuredStream<'a, T> {
    inner: BoxStream<'a, Result<T>>,
    timer: Timer,
    failed: Option<&'static str>,
    polled: bool,
}

impl<'a, T> MeasuredStream<'a, T> {
    fn new(
        inner: BoxStream<'a, Result<T>>,
        driver: &'static str,
        action: Action,
        observer: Arc<dyn Observer>,
    ) -> Self {
        let timer = Timer::paused(driver, action, observer);
        Self {
            inner,
            timer,
            failed: None,
            polled: false,
        }
    }
}

impl<T> Stream for MeasuredStream<'_, T> {
    type Item = Result<T>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.polled = true;
        self.timer.resume();
        let item = ready!(self.inner.poll_next_unpin(context));
        self.timer.pause();
        match &item {
            Some(Ok(_)) => {}
            // A listing continues after an error. The first error determines the outcome.
            Some(Err(error)) => {
                self.failed.get_or_insert(Error::kind(error));
            }
            None => {
                let outcome = self.failed.map_or(Outcome::Succeeded, Outcome::Failed);
                self.timer.report(outcome);
            }
        }
        Poll::Ready(item)
    }
}

impl<T> Drop for MeasuredStream<'_, T> {
    fn drop(&mut self) {
        if !self.polled {
            self.timer.reported = true;
        } else if let Some(kind) = self.failed {
            self.timer.report(Outcome::Failed(kind));
        }
    }
}
