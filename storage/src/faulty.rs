//! A test decorator that fails or delays selected calls, according to a script or a seed.
//!
//! It is not for production and does not model any particular store.
//!
//! Invariant: a plan selects faults by action and by the number of earlier calls of that action, so
//! the same calls get the same faults however they interleave with calls of other actions.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use url::Url;

use crate::action::Action;
use crate::checkpoint::Checkpoint;
use crate::error::Result;
use crate::marker::Marker;
use crate::mutex::lock;
use crate::path::ObjectKey;
use crate::store::{BlobReader, BlobStore, BlobWriter, ObjectInfo};

mod plan;
#[cfg(test)]
mod tests;

pub use plan::{Fault, InjectedError, Plan};

use plan::Calls;

/// A store that injects the faults of a plan.
///
/// `ReadBody` faults are counted per chunk. `List`, `Delete` and `DiscardUnfinished` faults are
/// counted per call: a failed listing yields one error and ends, and a failed delete returns an
/// error for every key. Readers expose no file, so that every byte passes through the decorator.
#[derive(Clone, Debug)]
pub struct Faulty {
    inner: Arc<dyn BlobStore>,
    script: Arc<Script>,
}

#[derive(Debug)]
struct Script {
    plan: Plan,
    calls: Mutex<Calls>,
}

impl Script {
    /// Counts the call and returns the fault to inject, if any.
    fn next(&self, action: Action) -> Option<Fault> {
        let mut calls = lock(&self.calls);
        let nth = calls.count(action);
        let fault = self.plan.fault(action, nth)?;
        tracing::info!(%action, nth, ?fault, "injecting a fault");
        calls.injected += 1;
        Some(fault)
    }

    /// Runs a call and injects its planned fault, if any.
    async fn run<T>(&self, action: Action, call: impl Future<Output = Result<T>>) -> Result<T> {
        match self.next(action) {
            None => call.await,
            Some(Fault::Fail(failure)) => Err(failure.error(action)),
            Some(Fault::FailAfter(failure)) => {
                call.await?;
                Err(failure.error(action))
            }
            Some(Fault::Delay(duration)) => {
                tokio::time::sleep(duration).await;
                call.await
            }
        }
    }

    /// Like `run`, for a call that returns one result for each key.
    async fn run_each(
        &self,
        action: Action,
        keys: &[ObjectKey],
        call: impl Future<Output = Vec<Result<()>>>,
    ) -> Vec<Result<()>> {
        let failures =
            |failure: InjectedError| keys.iter().map(|_| Err(failure.error(action))).collect();
        match self.next(action) {
            None => call.await,
            Some(Fault::Fail(failure)) => failures(failure),
            Some(Fault::FailAfter(failure)) => {
                call.await;
                failures(failure)
            }
            Some(Fault::Delay(duration)) => {
                tokio::time::sleep(duration).await;
                call.await
            }
        }
    }
}

impl Faulty {
    /// Wraps `inner` and injects the faults of `plan`.
    pub fn new(inner: Arc<dyn BlobStore>, plan: Plan) -> Self {
        Self {
            inner,
            script: Arc::new(Script {
                plan,
                calls: Mutex::default(),
            }),
        }
    }

    /// Returns the number of calls of an action so far.
    pub fn calls(&self, action: Action) -> u64 {
        lock(&self.script.calls).of(action)
    }

    /// Returns the number of faults injected so far, so that a test can check that any occurred.
    pub fn injected(&self) -> u64 {
        lock(&self.script.calls).injected
    }

    fn writer(&self, inner: Box<dyn BlobWriter>) -> Box<dyn BlobWriter> {
        Box::new(FaultyWriter {
            inner,
            script: Arc::clone(&self.script),
        })
    }
}

#[async_trait]
impl BlobStore for Faulty {
    fn name(&self) -> &'static str {
        self.inner.name()
    }

    fn is_local(&self) -> bool {
        self.inner.is_local()
    }

    async fn create(&self, key: &ObjectKey) -> Result<Box<dyn BlobWriter>> {
        let writer = self
            .script
            .run(Action::Create, self.inner.create(key))
            .await?;
        Ok(self.writer(writer))
    }

    async fn resume(
        &self,
        key: &ObjectKey,
        checkpoint: &Checkpoint,
    ) -> Result<Box<dyn BlobWriter>> {
        let call = self.inner.resume(key, checkpoint);
        Ok(self.writer(self.script.run(Action::Resume, call).await?))
    }

    async fn take_over(
        &self,
        from: &ObjectKey,
        checkpoint: &Checkpoint,
        to: &ObjectKey,
    ) -> Result<Box<dyn BlobWriter>> {
        let call = self.inner.take_over(from, checkpoint, to);
        Ok(self.writer(self.script.run(Action::TakeOver, call).await?))
    }

    async fn read(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<BlobReader> {
        let reader = self
            .script
            .run(Action::Read, self.inner.read(key, range))
            .await?;
        let script = Arc::clone(&self.script);
        Ok(reader
            .without_file()
            .map_chunks(|chunks| with_faults(chunks, script)))
    }

    async fn size(&self, key: &ObjectKey) -> Result<u64> {
        self.script.run(Action::Size, self.inner.size(key)).await
    }

    async fn delete(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        let call = self.inner.delete(keys);
        self.script.run_each(Action::Delete, keys, call).await
    }

    async fn discard_unfinished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        let call = self.inner.discard_unfinished(keys);
        let action = Action::DiscardUnfinished;
        self.script.run_each(action, keys, call).await
    }

    fn list(&self, prefix: &str) -> BoxStream<'_, Result<ObjectInfo>> {
        let found = self.inner.list(prefix);
        match self.script.next(Action::List) {
            None => found,
            Some(Fault::Fail(failure)) => stream::iter([Err(failure.error(Action::List))]).boxed(),
            Some(Fault::FailAfter(failure)) => found
                .chain(stream::iter([Err(failure.error(Action::List))]))
                .boxed(),
            Some(Fault::Delay(duration)) => stream::once(tokio::time::sleep(duration))
                .map(|()| stream::empty().boxed())
                .chain(stream::iter([found]))
                .flatten()
                .boxed(),
        }
    }

    async fn put(&self, key: &ObjectKey, bytes: Bytes) -> Result<()> {
        self.script
            .run(Action::Put, self.inner.put(key, bytes))
            .await
    }

    async fn redirect_url(&self, key: &ObjectKey, valid_for: Duration) -> Result<Option<Url>> {
        let call = self.inner.redirect_url(key, valid_for);
        self.script.run(Action::RedirectUrl, call).await
    }

    async fn read_marker(&self) -> Result<Option<Marker>> {
        self.script
            .run(Action::ReadMarker, self.inner.read_marker())
            .await
    }

    async fn write_marker(&self, marker: &Marker) -> Result<()> {
        self.script
            .run(Action::WriteMarker, self.inner.write_marker(marker))
            .await
    }

    async fn check(&self) -> Result<()> {
        self.script.run(Action::Check, self.inner.check()).await
    }
}

/// Injects faults into a stream of chunks. The stream ends after an error, as a driver's would.
fn with_faults(
    chunks: BoxStream<'static, Result<Bytes>>,
    script: Arc<Script>,
) -> BoxStream<'static, Result<Bytes>> {
    stream::unfold(Some((chunks, script)), |state| async move {
        let (mut chunks, script) = state?;
        let chunk = chunks.next().await?;
        match script.run(Action::ReadBody, async { chunk }).await {
            Ok(chunk) => Some((Ok(chunk), Some((chunks, script)))),
            Err(error) => Some((Err(error), None)),
        }
    })
    .boxed()
}

#[derive(Debug)]
struct FaultyWriter {
    inner: Box<dyn BlobWriter>,
    script: Arc<Script>,
}

#[async_trait]
impl BlobWriter for FaultyWriter {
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
        self.script
            .run(Action::Write, self.inner.write(bytes))
            .await
    }

    async fn yield_memory(&mut self) -> Result<()> {
        self.inner.yield_memory().await
    }

    async fn checkpoint(&mut self) -> Result<Checkpoint> {
        self.script
            .run(Action::Checkpoint, self.inner.checkpoint())
            .await
    }

    async fn checkpoint_applied(&mut self) -> Result<()> {
        self.script
            .run(Action::CheckpointApplied, self.inner.checkpoint_applied())
            .await
    }

    async fn finish(self: Box<Self>) -> Result<u64> {
        let Self { inner, script } = *self;
        script.run(Action::Finish, inner.finish()).await
    }
}
