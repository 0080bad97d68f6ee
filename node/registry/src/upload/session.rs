//! `UploadSession` is the actor for one open upload on the node that owns it.
//!
//! It handles one request at a time, stops when the upload ends or cannot continue, and releases an
//! idle upload. The upload logic is in `crate::content::registry::upload`.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::fut::{self, ActorFutureExt, WrapFuture};
use actix::{Actor, ActorContext, AsyncContext, AtomicResponse, Context, Handler, Message};
use roadstead_base::error::RegistryError;
use roadstead_cluster::{RequestContext, milliseconds};
use roadstead_proto::{Digest, UploadId};
use tokio::time::Instant;

use super::{Chunk, Upload, UploadError};
use crate::limits::{UPLOAD_IDLE, UPLOAD_MAILBOX};

/// The actor that serializes the requests for one upload.
pub(super) struct UploadSession {
    id: UploadId,
    // `None` while a request is in progress, and permanently once the upload has ended.
    upload: Option<Upload>,
    on_stop: Box<dyn Fn() + Send>,
    last_use: LastUse,
}

/// The time at which a session was last used. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct LastUse {
    began: Instant,
    // Milliseconds since `began`.
    at: Arc<AtomicU64>,
}

impl LastUse {
    /// The value of `at` while a request is in progress.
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

    /// Returns how long the session has been idle.
    pub(super) fn idle(&self, now: Instant) -> Duration {
        let now_ms = ms_between(self.began, now);
        Duration::from_millis(now_ms.saturating_sub(self.at.load(Ordering::Relaxed)))
    }
}

fn ms_between(began: Instant, now: Instant) -> u64 {
    milliseconds(now.saturating_duration_since(began))
}

/// A request to append a chunk (end-5). The response is the acknowledged offset.
#[derive(Debug, Message)]
#[rtype(result = "Result<u64, RegistryError>")]
pub(super) struct Append(pub(super) Chunk, pub(super) RequestContext);

/// A request to append the final chunk, if there is one, and commit the upload as a blob (end-6).
#[derive(Debug, Message)]
#[rtype(result = "Result<(), RegistryError>")]
pub(super) struct Commit {
    /// The expected digest of the content.
    pub(super) digest: Digest,
    /// The chunk that the request carries.
    pub(super) chunk: Chunk,
    pub(super) request: RequestContext,
}

/// A request to acknowledge all received data (end-13). The response is the offset.
#[derive(Debug, Message)]
#[rtype(result = "Result<u64, RegistryError>")]
pub(super) struct GetStatus;

/// A request to cancel the upload (end-14).
#[derive(Debug, Message)]
#[rtype(result = "Result<(), RegistryError>")]
pub(super) struct Cancel;

/// A request to release the upload, so that another owner can continue it.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), RegistryError>")]
pub(super) struct Release;

/// The upload, if it can continue, and the result of the request.
type WorkOutcome<T> = (Option<Upload>, Result<T, RegistryError>);

impl UploadSession {
    pub(super) fn new(upload: Upload, last_use: LastUse, on_stop: Box<dyn Fn() + Send>) -> Self {
        Self {
            id: upload.id(),
            upload: Some(upload),
            on_stop,
            last_use,
        }
    }

    /// Runs `work` on the upload while later messages wait.
    fn work<T, F>(&mut self, work: impl FnOnce(Upload) -> F) -> AtomicResponse<Self, Reply<T>>
    where
        T: 'static,
        F: Future<Output = WorkOutcome<T>> + 'static,
    {
        let Some(upload) = self.upload.take() else {
            return AtomicResponse::new(Box::pin(fut::err(RegistryError::UploadMoving)));
        };
        self.last_use.begin();
        let settle = |(upload, reply), actor: &mut Self, context: &mut Context<Self>| {
            actor.upload = upload;
            actor.last_use.end();
            if actor.upload.is_none() {
                context.stop();
            }
            reply
        };
        AtomicResponse::new(Box::pin(work(upload).into_actor(self).map(settle)))
    }
}

type Reply<T> = Result<T, RegistryError>;

/// Converts the result of a request, keeping the upload only if it is still usable.
fn settle<T>(upload: Upload, result: Result<T, UploadError>) -> WorkOutcome<T> {
    match result {
        Ok(value) => (Some(upload), Ok(value)),
        Err(UploadError { error, is_usable }) => (is_usable.then_some(upload), Err(error)),
    }
}

impl Actor for UploadSession {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        context.set_mailbox_capacity(UPLOAD_MAILBOX);
        context.run_interval(UPLOAD_IDLE / 4, |actor, context| {
            // This never runs during a request, because the actor's context waits for the request
            // to finish.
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
