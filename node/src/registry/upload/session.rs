//! `UploadSession`: one for each open upload on its owning node.
//!
//! It takes one request at a time, ends when the upload ends or cannot go on, and lets go of an
//! upload that is idle. What it does is in `crate::registry::upload`.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::fut::{self, ActorFutureExt, WrapFuture};
use actix::{Actor, ActorContext, AsyncContext, AtomicResponse, Context, Handler, Message};
use roadstead_cluster::{RequestContext, milliseconds};
use roadstead_proto::{Digest, UploadId};
use tokio::time::Instant;

use super::{Chunk, Failure, Upload};
use crate::error::RegistryError;
use crate::registry::limits::{UPLOAD_IDLE, UPLOAD_MAILBOX};

/// The actor.
pub(super) struct UploadSession {
    id: UploadId,
    // Taken out while a request is at work; gone for good when the upload has ended.
    upload: Option<Upload>,
    on_stop: Box<dyn Fn() + Send>,
    last_use: LastUse,
}

/// When a session was last used. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct LastUse {
    began: Instant,
    // In milliseconds since then.
    at: Arc<AtomicU64>,
}

impl LastUse {
    /// A request is at work.
    const NOW: u64 = u64::MAX;

    pub(super) fn new() -> Self {
        Self {
            began: Instant::now(),
            at: Arc::default(),
        }
    }

    fn begin(&self) {
        self.at.store(Self::NOW, Ordering::Relaxed);
    }

    fn end(&self) {
        let now_ms = ms_between(self.began, Instant::now());
        self.at.store(now_ms, Ordering::Relaxed);
    }

    /// How long nobody has used it.
    pub(super) fn idle(&self, now: Instant) -> Duration {
        let now_ms = ms_between(self.began, now);
        Duration::from_millis(now_ms.saturating_sub(self.at.load(Ordering::Relaxed)))
    }
}

fn ms_between(began: Instant, now: Instant) -> u64 {
    milliseconds(now.saturating_duration_since(began))
}

/// end-5: take in a chunk; answers the acknowledged offset.
#[derive(Debug, Message)]
#[rtype(result = "Result<u64, RegistryError>")]
pub(super) struct Append(pub(super) Chunk, pub(super) RequestContext);

/// end-6: take in a last chunk, if there is one, and make the upload a blob.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), RegistryError>")]
pub(super) struct Commit {
    /// What the content must hash to.
    pub(super) digest: Digest,
    /// The chunk that the request carries.
    pub(super) chunk: Chunk,
    pub(super) request: RequestContext,
}

/// end-13: acknowledge all that came in; answers the offset.
#[derive(Debug, Message)]
#[rtype(result = "Result<u64, RegistryError>")]
pub(super) struct GetStatus;

/// end-14: forget the upload.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), RegistryError>")]
pub(super) struct Cancel;

/// Let go of the upload, so that another owner may go on.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), RegistryError>")]
pub(super) struct Release;

/// What is left of the upload, and the answer.
type Worked<T> = (Option<Upload>, Result<T, RegistryError>);

impl UploadSession {
    pub(super) fn new(upload: Upload, last_use: LastUse, on_stop: Box<dyn Fn() + Send>) -> Self {
        Self {
            id: upload.id(),
            upload: Some(upload),
            on_stop,
            last_use,
        }
    }

    /// Works on the upload while later messages wait.
    fn work<T, F>(&mut self, work: impl FnOnce(Upload) -> F) -> AtomicResponse<Self, Answer<T>>
    where
        T: 'static,
        F: Future<Output = Worked<T>> + 'static,
    {
        let Some(upload) = self.upload.take() else {
            return AtomicResponse::new(Box::pin(fut::err(RegistryError::UploadMoving)));
        };
        self.last_use.begin();
        let settle = |(upload, answer), actor: &mut Self, context: &mut Context<Self>| {
            actor.upload = upload;
            actor.last_use.end();
            if actor.upload.is_none() {
                context.stop();
            }
            answer
        };
        AtomicResponse::new(Box::pin(work(upload).into_actor(self).map(settle)))
    }
}

type Answer<T> = Result<T, RegistryError>;

/// Keeps an upload that can go on.
fn settle<T>(upload: Upload, result: Result<T, Failure>) -> Worked<T> {
    match result {
        Ok(value) => (Some(upload), Ok(value)),
        Err(Failure { error, is_usable }) => (is_usable.then_some(upload), Err(error)),
    }
}

impl Actor for UploadSession {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        context.set_mailbox_capacity(UPLOAD_MAILBOX);
        context.run_interval(UPLOAD_IDLE / 4, |actor, context| {
            // While a request is at work this does not run: the context waits for it.
            if actor.last_use.idle(Instant::now()) >= UPLOAD_IDLE
                && let Some(upload) = actor.upload.take()
            {
                actor.last_use.begin();
                let released = upload.release().into_actor(actor);
                context.wait(released.map(|result, actor, context| {
                    if let Err(error) = result {
                        tracing::warn!(upload = %actor.id, %error, "cannot release idle upload");
                    }
                    context.stop();
                }));
            }
        });
    }

    fn stopped(&mut self, _context: &mut Context<Self>) {
        (self.on_stop)();
    }
}

impl Handler<Append> for UploadSession {
    type Result = AtomicResponse<Self, Result<u64, RegistryError>>;

    fn handle(&mut self, append: Append, _context: &mut Context<Self>) -> Self::Result {
        self.work(|mut upload| {
            append.1.scope(async move {
                let result = match upload.append(append.0).await {
                    Ok(()) => upload.acknowledge().await,
                    Err(failure) => Err(failure),
                };
                settle(upload, result)
            })
        })
    }
}

impl Handler<Commit> for UploadSession {
    type Result = AtomicResponse<Self, Result<(), RegistryError>>;

    fn handle(&mut self, commit: Commit, _context: &mut Context<Self>) -> Self::Result {
        self.work(|mut upload| {
            commit.request.scope(async move {
                upload.expect(commit.digest.algorithm());
                match upload.append(commit.chunk).await {
                    Ok(()) => (None, upload.commit(&commit.digest).await),
                    Err(failure) => settle(upload, Err(failure)),
                }
            })
        })
    }
}

impl Handler<GetStatus> for UploadSession {
    type Result = AtomicResponse<Self, Result<u64, RegistryError>>;

    fn handle(&mut self, _status: GetStatus, _context: &mut Context<Self>) -> Self::Result {
        self.work(|mut upload| async move {
            let result = upload.acknowledge().await;
            settle(upload, result)
        })
    }
}

impl Handler<Cancel> for UploadSession {
    type Result = AtomicResponse<Self, Result<(), RegistryError>>;

    fn handle(&mut self, _cancel: Cancel, _context: &mut Context<Self>) -> Self::Result {
        self.work(|upload| async move { (None, upload.cancel().await) })
    }
}

impl Handler<Release> for UploadSession {
    type Result = AtomicResponse<Self, Result<(), RegistryError>>;

    fn handle(&mut self, _release: Release, _context: &mut Context<Self>) -> Self::Result {
        self.work(|upload| async move { (None, upload.release().await) })
    }
}
