//! `UploadRegistry`: which uploads this node has a session for; and `Uploads`, the handle.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use actix::{Actor, Addr, AsyncContext, Context, Handler, Message, MessageResponse, MessageResult};
use roadstead_cluster::RequestContext;
use roadstead_proto::rpc::state;
use roadstead_proto::{Algorithm, Digest, RepositoryName, UploadId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use super::claim_slots::Claims;
use super::session::{Append, Cancel, Commit, GetStatus, LastUse, Release, UploadSession};
use super::{Chunk, Tools, Upload};
use crate::error::RegistryError;
use crate::registry::limits::{
    CANCEL_WAIT, CLAIM_TRIES, REGISTRY_MAILBOX, ROOM_TIME, UPLOAD_MAILBOX, UPLOAD_YIELDS,
};
use crate::runtime::Arbiters;
use crate::runtime::mailbox::{Mailbox, Undelivered};

/// The actor.
pub(super) struct UploadRegistry {
    sessions: HashMap<UploadId, (Session, OwnedSemaphorePermit)>,
    // Sessions that were ever opened.
    opened: u64,
    arbiters: Arbiters,
}

/// An open session and where it was begun.
#[derive(Clone, MessageResponse)]
struct Session {
    number: u64,
    repository: RepositoryName,
    mailbox: Mailbox<UploadSession>,
    last_use: LastUse,
}

/// Starts a session for an upload that this node owns, in the place that was found for it.
#[derive(Message)]
#[rtype(result = "Session")]
struct Open {
    upload: Box<Upload>,
    place: OwnedSemaphorePermit,
}

/// Looks a session up.
#[derive(Message)]
#[rtype(result = "Option<Session>")]
struct Find(UploadId);

/// Looks up the session that nobody has used for longest, and how long that is.
#[derive(Message)]
#[rtype(result = "Option<(Duration, Session)>")]
struct FindIdle;

/// A session has ended.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub(super) struct Closed {
    pub(super) id: UploadId,
    pub(super) number: u64,
}

/// All sessions that are open now.
#[derive(Message)]
#[rtype(result = "Vec<Session>")]
struct List;

impl Actor for UploadRegistry {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        context.set_mailbox_capacity(REGISTRY_MAILBOX);
    }
}

impl Handler<Open> for UploadRegistry {
    type Result = Session;

    fn handle(&mut self, open: Open, context: &mut Context<Self>) -> Self::Result {
        let Open { upload, place } = open;
        let (id, repository, registry) =
            (upload.id(), upload.repository().clone(), context.address());
        self.opened += 1;
        let number = self.opened;
        let last_use = LastUse::new();
        let used = last_use.clone();
        let address = UploadSession::start_in_arbiter(self.arbiters.pick(), move |_context| {
            UploadSession::new(*upload, number, registry, used)
        });
        let session = Session {
            number,
            repository,
            mailbox: Mailbox::new(address, UPLOAD_MAILBOX),
            last_use,
        };
        self.sessions.insert(id, (session.clone(), place));
        session
    }
}

impl Handler<Find> for UploadRegistry {
    type Result = MessageResult<Find>;

    fn handle(&mut self, Find(id): Find, _context: &mut Context<Self>) -> Self::Result {
        let session = self.sessions.get(&id).map(|(session, _)| session);
        MessageResult(session.filter(|session| session.mailbox.is_open()).cloned())
    }
}

impl Handler<FindIdle> for UploadRegistry {
    type Result = MessageResult<FindIdle>;

    fn handle(&mut self, _find: FindIdle, _context: &mut Context<Self>) -> Self::Result {
        let now = Instant::now();
        let sessions = self.sessions.values();
        let idle = sessions.map(|(session, _)| (session.last_use.idle(now), session));
        let longest = idle.max_by_key(|(idle, _)| *idle);
        MessageResult(longest.map(|(idle, session)| (idle, session.clone())))
    }
}

impl Handler<Closed> for UploadRegistry {
    type Result = ();

    fn handle(&mut self, closed: Closed, _context: &mut Context<Self>) {
        // A newer session of the same upload may stand here by now.
        let open = self.sessions.get(&closed.id);
        if open.is_some_and(|(session, _)| session.number == closed.number) {
            self.sessions.remove(&closed.id);
        }
    }
}

impl Handler<List> for UploadRegistry {
    type Result = MessageResult<List>;

    fn handle(&mut self, _list: List, _context: &mut Context<Self>) -> Self::Result {
        let sessions = self.sessions.values();
        MessageResult(sessions.map(|(session, _)| session.clone()).collect())
    }
}

/// The uploads that clients work on, whichever actor has them.
#[derive(Clone)]
pub struct Uploads {
    tools: Tools,
    registry: Mailbox<UploadRegistry>,
    claims: Claims,
    // For open sessions.
    places: Arc<Semaphore>,
}

impl std::fmt::Debug for Uploads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Uploads").finish_non_exhaustive()
    }
}

fn registry_error(undelivered: Undelivered) -> RegistryError {
    match undelivered {
        Undelivered::Full => RegistryError::TooMany("uploads"),
        Undelivered::Closed => RegistryError::UploadMoving,
    }
}

fn unknown(id: UploadId) -> RegistryError {
    RegistryError::UploadUnknown(id.to_string())
}

fn session_error(undelivered: Undelivered) -> RegistryError {
    match undelivered {
        Undelivered::Full => RegistryError::TooMany("requests for this upload"),
        Undelivered::Closed => RegistryError::UploadMoving,
    }
}

impl Uploads {
    /// Starts the registry, for at most `capacity` open sessions.
    pub fn start(tools: Tools, arbiters: Arbiters, capacity: usize) -> Self {
        let own = arbiters.pick().clone();
        let registry: Addr<UploadRegistry> =
            UploadRegistry::start_in_arbiter(&own, move |_context| UploadRegistry {
                sessions: HashMap::new(),
                opened: 0,
                arbiters,
            });
        Self {
            tools,
            registry: Mailbox::new(registry, REGISTRY_MAILBOX),
            claims: Claims::new(),
            places: Arc::new(Semaphore::new(capacity)),
        }
    }

    /// end-4: begins an upload.
    pub async fn begin(
        &self,
        repository: &RepositoryName,
        algorithm: Algorithm,
    ) -> Result<UploadId, RegistryError> {
        // Before anything is recorded: an upload without a session would only wait for its expiry.
        let place = self.find_place().await?;
        let upload = Upload::begin(&self.tools, repository, algorithm).await?;
        let id = upload.id();
        if let Err(error) = self.open(upload, place).await {
            self.forget(id).await;
            return Err(error);
        }
        Ok(id)
    }

    /// Waits for a place. Uploads that nobody is at are let go of for it: who began thousands keeps
    /// nobody else from pushing.
    async fn find_place(&self) -> Result<OwnedSemaphorePermit, RegistryError> {
        let full = || RegistryError::TooMany("uploads");
        let mut place = pin!(Arc::clone(&self.places).acquire_owned());
        let finding = async {
            loop {
                tokio::select! {
                    biased;
                    place = &mut place => return place.map_err(|_closed| full()),
                    made = self.make_room() => made?,
                }
            }
        };
        let found = timeout(ROOM_TIME, finding).await;
        found.unwrap_or_else(|_elapsed| Err(full()))
    }

    /// Has the session end that nobody has used for longest, or waits until one may end.
    async fn make_room(&self) -> Result<(), RegistryError> {
        let longest = self.registry.ask(FindIdle).await.map_err(registry_error)?;
        match longest {
            // It may be used again by now, and answers when that is done.
            Some((idle, session)) if idle >= UPLOAD_YIELDS => {
                drop(timeout(UPLOAD_YIELDS, session.mailbox.ask(Release)).await);
            }
            // No other is idle for long enough before this one is.
            longest => {
                let idle = longest.map_or(Duration::ZERO, |(idle, _)| idle);
                sleep(UPLOAD_YIELDS - idle).await;
            }
        }
        Ok(())
    }

    async fn open(
        &self,
        upload: Upload,
        place: OwnedSemaphorePermit,
    ) -> Result<Session, RegistryError> {
        let upload = Box::new(upload);
        let opened = self.registry.ask(Open { upload, place }).await;
        opened.map_err(registry_error)
    }

    /// end-5: takes in a chunk and returns the acknowledged offset.
    pub async fn append(
        &self,
        repository: &RepositoryName,
        id: UploadId,
        chunk: Chunk,
    ) -> Result<u64, RegistryError> {
        let session = self.session(repository, id).await?;
        session
            .mailbox
            .ask(Append(chunk, RequestContext::current()))
            .await
            .map_err(session_error)?
    }

    /// end-4b: the whole blob in one request. The client never learns the upload's id, so that a
    /// failure ends the upload too, also when nobody waits for the answer any more.
    pub async fn commit_at_once(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        chunk: Chunk,
    ) -> Result<(), RegistryError> {
        let (uploads, repository, digest) = (self.clone(), repository.clone(), digest.clone());
        let work = async move { uploads.commit_or_cancel(&repository, &digest, chunk).await };
        let worked = actix_rt::spawn(RequestContext::current().scope(work)).await;
        worked.unwrap_or(Err(RegistryError::UploadMoving))
    }

    async fn commit_or_cancel(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        chunk: Chunk,
    ) -> Result<(), RegistryError> {
        let id = self.begin(repository, digest.algorithm()).await?;
        let commit = Commit {
            digest: digest.clone(),
            chunk,
            request: RequestContext::current(),
        };
        let committed = match self.session(repository, id).await {
            Ok(session) => session
                .mailbox
                .ask(commit)
                .await
                .map_err(session_error)
                .flatten(),
            Err(error) => Err(error),
        };
        if committed.is_err() {
            self.forget(id).await;
        }
        committed
    }

    /// Ends an upload that no client was told of.
    async fn forget(&self, id: UploadId) {
        if let Err(error) = self.cancel_any(id).await
            && !matches!(error, RegistryError::UploadUnknown(_))
        {
            tracing::warn!(%error, upload = %id, "cannot cancel abandoned upload");
        }
    }

    /// end-6: takes in a last chunk and makes the upload a blob.
    pub async fn commit(
        &self,
        repository: &RepositoryName,
        id: UploadId,
        digest: &Digest,
        chunk: Chunk,
    ) -> Result<(), RegistryError> {
        let session = match self.session(repository, id).await {
            Err(RegistryError::UploadUnknown(_)) => {
                return self.tools.repeat_commit(id, repository, digest).await;
            }
            session => session?,
        };
        let commit = Commit {
            digest: digest.clone(),
            chunk,
            request: RequestContext::current(),
        };
        match session.mailbox.ask(commit).await {
            Ok(Err(RegistryError::UploadMoving)) | Err(Undelivered::Closed) => {
                // Another request for the same upload has ended it, perhaps with this very commit.
                let repeated = self.tools.repeat_commit(id, repository, digest).await;
                repeated.map_err(|_| RegistryError::UploadMoving)
            }
            Ok(answer) => answer,
            Err(undelivered) => Err(session_error(undelivered)),
        }
    }

    /// end-13: the acknowledged offset. An upload that another node is at, or nobody, is not
    /// claimed for that: whoever only asks would end the request that is under way there.
    pub async fn status(
        &self,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<u64, RegistryError> {
        for _ in 0..CLAIM_TRIES {
            let Some(session) = self.find(repository, id).await? else {
                return Ok(self.row(repository, id).await?.offset);
            };
            match session.mailbox.ask(GetStatus).await {
                // It has ended meanwhile: the upload is gone, or somebody has to claim it.
                Ok(Err(RegistryError::UploadMoving)) | Err(Undelivered::Closed) => {}
                Ok(answer) => return answer,
                Err(undelivered) => return Err(session_error(undelivered)),
            }
        }
        Err(RegistryError::UploadMoving)
    }

    /// end-14: forgets the upload.
    pub async fn cancel(
        &self,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<(), RegistryError> {
        self.row(repository, id).await?;
        self.cancel_any(id).await
    }

    /// Ends an upload of whichever repository. It is not claimed for that: to claim may mean to
    /// copy gigabytes. A session that does not answer soon, since a request is at work on it, ends
    /// when it next has something to record.
    pub async fn cancel_any(&self, id: UploadId) -> Result<(), RegistryError> {
        for _ in 0..CLAIM_TRIES {
            let asked = match self.registry.ask(Find(id)).await.map_err(registry_error)? {
                Some(session) => timeout(CANCEL_WAIT, session.mailbox.ask(Cancel)).await.ok(),
                None => None,
            };
            let answer = match asked {
                Some(Ok(answer)) => answer,
                Some(Err(Undelivered::Closed)) => Err(RegistryError::UploadMoving),
                Some(Err(Undelivered::Full)) | None => self.tools.cancel(id).await,
            };
            if !matches!(answer, Err(RegistryError::UploadMoving)) {
                return answer;
            }
        }
        Err(RegistryError::UploadMoving)
    }

    /// The open session of an upload, if this node has one.
    async fn find(
        &self,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<Option<Session>, RegistryError> {
        match self.registry.ask(Find(id)).await.map_err(registry_error)? {
            Some(session) if session.repository != *repository => Err(unknown(id)),
            found => Ok(found),
        }
    }

    /// The session of an upload; claims the upload if this node has none.
    async fn session(
        &self,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<Session, RegistryError> {
        for _ in 0..CLAIM_TRIES {
            if let Some(session) = self.find(repository, id).await? {
                return Ok(session);
            }
            let Some(claiming) = self.claims.begin(id).await else {
                continue;
            };
            // To take over may mean to copy gigabytes. A client that loses its patience finds the
            // upload further on when it comes again, so the claim goes on without it.
            let (uploads, repository) = (self.clone(), repository.clone());
            let claimed = actix_rt::spawn(async move {
                let claimed = uploads.claim(&repository, id).await;
                drop(claiming);
                claimed
            });
            return claimed.await.unwrap_or(Err(RegistryError::UploadMoving));
        }
        Err(RegistryError::UploadMoving)
    }

    async fn claim(
        &self,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<Session, RegistryError> {
        for _ in 0..CLAIM_TRIES {
            if let Some(session) = self.find(repository, id).await? {
                return Ok(session);
            }
            // Before it is taken: a claim that ends without a session was a copy for nothing.
            let place = self.find_place().await?;
            let row = self.row(repository, id).await?;
            let row = self.released(id, row).await?;
            // What was not released is copied: not into what is kept for databases and deletes.
            let is_copied = !row.released && self.tools.store.is_local();
            let bytes = if is_copied { row.offset } else { 0 };
            let room = self.tools.space.set_aside(bytes)?;
            let claiming = Box::pin(Upload::claim(&self.tools, id, repository, &row));
            match room.copy(claiming).await {
                Err(RegistryError::UploadMoving) => {}
                upload => return self.open(upload?, place).await,
            }
        }
        Err(RegistryError::UploadMoving)
    }

    /// The row of an upload after its owner, if that is another node, was asked to let go.
    async fn released(
        &self,
        id: UploadId,
        row: state::Upload,
    ) -> Result<state::Upload, RegistryError> {
        let own = self.tools.metadata.identity().node;
        let owner = row.owner.map_or(own, |owner| owner.node);
        if row.released || owner == own {
            return Ok(row);
        }
        let name = id.to_string();
        self.tools.metadata.ask_release(owner, &name).await;
        self.tools.row(id).await
    }

    /// What is recorded of an upload of this repository.
    async fn row(
        &self,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<state::Upload, RegistryError> {
        let row = self.tools.row(id).await?;
        if row.repository != repository.as_str() {
            return Err(unknown(id));
        }
        Ok(row)
    }

    /// Lets go of an upload that another node has a request for.
    pub async fn release(&self, id: UploadId) {
        let Ok(Some(session)) = self.registry.ask(Find(id)).await else {
            return;
        };
        match session.mailbox.ask(Release).await {
            Ok(Ok(())) | Err(Undelivered::Closed) => {}
            Ok(Err(error)) => tracing::warn!(%error, upload = %id, "cannot release upload"),
            Err(Undelivered::Full) => tracing::debug!(upload = %id, "upload is busy"),
        }
    }

    /// Lets go of every upload, so that the next life of the node goes on without copying.
    pub async fn release_all(&self) {
        let Ok(sessions) = self.registry.ask(List).await else {
            return;
        };
        let releases = sessions.iter().map(|session| session.mailbox.ask(Release));
        for released in futures::future::join_all(releases).await {
            if let Ok(Err(error)) = released {
                tracing::warn!(%error, "cannot release upload; the next request will copy it");
            }
        }
    }
}
