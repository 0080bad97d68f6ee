//! `Uploads`: routes each request to its upload session, claiming the upload if necessary.

use roadstead_cluster::boxed;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use roadstead_base::error::RegistryError;
use roadstead_base::runtime::Arbiters;
use roadstead_base::runtime::mailbox::Undelivered;
use roadstead_base::runtime::task::spawn_local;
use roadstead_cluster::RequestContext;
use roadstead_proto::rpc::state;
use roadstead_proto::{Algorithm, Digest, RepositoryName, UploadId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use super::claim_slots::Claims;
use super::open_sessions::{OpenSessions, Session};
use super::session::{Append, Cancel, Commit, GetStatus, Release};
use super::{Chunk, Tools, Upload};
use crate::WriteAccess;
use crate::limits::{CANCEL_WAIT, CAPACITY_TIMEOUT, CLAIM_TRIES, UPLOAD_YIELDS};

/// The handle that routes upload requests to their session actors.
#[derive(Clone)]
pub struct Uploads {
    tools: Tools,
    sessions: OpenSessions,
    claims: Claims,
    // Permits for open sessions.
    permits: Arc<Semaphore>,
}

impl std::fmt::Debug for Uploads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Uploads").finish_non_exhaustive()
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
    /// Creates a handle that allows at most `capacity` open sessions.
    pub fn start(tools: Tools, arbiters: Arbiters, capacity: usize) -> Self {
        Self {
            tools,
            sessions: OpenSessions::new(arbiters),
            claims: Claims::new(),
            permits: Arc::new(Semaphore::new(capacity)),
        }
    }

    /// Starts an upload (end-4).
    #[boxed]
    pub async fn begin(
        &self,
        repository: &RepositoryName,
        algorithm: Algorithm,
    ) -> Result<UploadId, RegistryError> {
        // Acquire the permit before recording anything. An upload without a session would only
        // linger until it expires.
        let permit = self.acquire_permit().await?;
        let upload = Upload::begin(&self.tools, repository, algorithm).await?;
        let id = upload.id();
        self.sessions.open(upload, permit);
        Ok(id)
    }

    /// Acquires a session permit, evicting idle sessions if necessary, so that a client that starts
    /// thousands of uploads cannot block other pushes.
    async fn acquire_permit(&self) -> Result<OwnedSemaphorePermit, RegistryError> {
        let full = || RegistryError::TooMany("uploads");
        let mut permit = pin!(Arc::clone(&self.permits).acquire_owned());
        let finding = async {
            loop {
                tokio::select! {
                    biased;
                    permit = &mut permit => return permit.map_err(|_closed| full()),
                    () = self.evict_idle() => {}
                }
            }
        };
        let found = timeout(CAPACITY_TIMEOUT, finding).await;
        found.unwrap_or_else(|_elapsed| Err(full()))
    }

    /// Releases the least recently used session, or waits until it has been idle long enough to be
    /// released.
    async fn evict_idle(&self) {
        match self.sessions.longest_idle() {
            // The session may be busy again by now, in which case it responds only after that
            // request.
            Some((idle, session)) if idle >= UPLOAD_YIELDS => {
                drop(timeout(UPLOAD_YIELDS, session.mailbox.ask(Release)).await);
                // A full or closed mailbox fails without waiting.
                tokio::task::yield_now().await;
            }
            // No other session can become evictable before this one.
            longest => {
                let idle = longest.map_or(Duration::ZERO, |(idle, _)| idle);
                sleep(UPLOAD_YIELDS - idle).await;
            }
        }
    }

    /// Appends a chunk and returns the acknowledged offset (end-5).
    #[boxed]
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

    /// Uploads a whole blob in one request (end-4b). The client never learns the upload ID, so a
    /// failure also cancels the upload, even if the client has disconnected.
    #[boxed]
    pub async fn commit_monolithic(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        chunk: Chunk,
    ) -> Result<(), RegistryError> {
        let (uploads, repository, digest) = (self.clone(), repository.clone(), digest.clone());
        let work = async move { uploads.commit_or_cancel(&repository, &digest, chunk).await };
        let worked = spawn_local(RequestContext::current().scope(work)).await;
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
            self.cancel_abandoned(id).await;
        }
        committed
    }

    /// Cancels an upload whose ID no client knows.
    async fn cancel_abandoned(&self, id: UploadId) {
        if let Err(error) = self.cancel_any(id).await
            && !matches!(error, RegistryError::UploadUnknown(_))
        {
            tracing::warn!(%error, upload = %id, "cannot cancel abandoned upload");
        }
    }

    /// Appends the final chunk and commits the upload as a blob (end-6).
    #[boxed]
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
                // Another request has ended the upload, possibly with this same commit.
                let repeated = self.tools.repeat_commit(id, repository, digest).await;
                repeated.map_err(|_| RegistryError::UploadMoving)
            }
            Ok(result) => result,
            Err(undelivered) => Err(session_error(undelivered)),
        }
    }

    /// Returns the acknowledged offset (end-13). An upload without a session on this node is not
    /// claimed, because a status request would then abort a request in progress on another node.
    pub(crate) async fn status(
        &self,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<u64, RegistryError> {
        for _ in 0..CLAIM_TRIES {
            let Some(session) = self.find(repository, id)? else {
                return Ok(self.row(repository, id).await?.offset);
            };
            match session.mailbox.ask(GetStatus).await {
                // The session has stopped meanwhile, so the upload is either gone or must be
                // claimed again.
                Ok(Err(RegistryError::UploadMoving)) | Err(Undelivered::Closed) => {}
                Ok(result) => return result,
                Err(undelivered) => return Err(session_error(undelivered)),
            }
        }
        Err(RegistryError::UploadMoving)
    }

    /// Cancels an upload (end-14).
    pub(crate) async fn cancel(
        &self,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<(), RegistryError> {
        self.row(repository, id).await?;
        self.cancel_any(id).await
    }

    /// Cancels an upload that an operator selected by its ID.
    #[boxed]
    pub async fn cancel_as_operator(
        &self,
        _: WriteAccess,
        id: UploadId,
    ) -> Result<(), RegistryError> {
        self.cancel_any(id).await
    }

    /// Cancels an upload in any repository. The upload is not claimed first, because that could
    /// copy gigabytes. A session that is too busy to respond in time stops when it next records
    /// something.
    pub(crate) async fn cancel_any(&self, id: UploadId) -> Result<(), RegistryError> {
        for _ in 0..CLAIM_TRIES {
            let reply = match self.sessions.find(id) {
                Some(session) => timeout(CANCEL_WAIT, session.mailbox.ask(Cancel)).await.ok(),
                None => None,
            };
            let result = match reply {
                Some(Ok(result)) => result,
                Some(Err(Undelivered::Closed)) => Err(RegistryError::UploadMoving),
                Some(Err(Undelivered::Full)) | None => self.tools.cancel(id).await,
            };
            if !matches!(result, Err(RegistryError::UploadMoving)) {
                return result;
            }
        }
        Err(RegistryError::UploadMoving)
    }

    /// Returns the open session of an upload, if this node has one.
    fn find(
        &self,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<Option<Session>, RegistryError> {
        match self.sessions.find(id) {
            Some(session) if session.repository != *repository => Err(unknown(id)),
            found => Ok(found),
        }
    }

    /// Returns the session of an upload, claiming the upload if this node does not own it.
    async fn session(
        &self,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<Session, RegistryError> {
        for _ in 0..CLAIM_TRIES {
            if let Some(session) = self.find(repository, id)? {
                if self.tools.owns(id).await? {
                    return Ok(session);
                }
                // A node that cannot reach this one claims the upload without a release.
                self.sessions.discard(id, &session);
            }
            let Some(claiming) = self.claims.begin(id).await else {
                continue;
            };
            // A takeover may copy gigabytes. Run it in its own task, so that it continues if the
            // client times out and the client's retry benefits from the progress.
            let (uploads, repository) = (self.clone(), repository.clone());
            let claimed = spawn_local(async move {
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
            if let Some(session) = self.find(repository, id)? {
                return Ok(session);
            }
            // Acquire the permit before claiming, because a claim that gets no session wastes a
            // copy.
            let permit = self.acquire_permit().await?;
            let row = self.row(repository, id).await?;
            let row = self.released(id, row).await?;
            // An unreleased upload is copied. The copy must not use the space reserved for the
            // databases and for deletes.
            let is_copied = !row.released && self.tools.store.is_local();
            let bytes = if is_copied { row.offset } else { 0 };
            let reservation = self.tools.space.set_aside(bytes)?;
            let claiming = Box::pin(Upload::claim(&self.tools, id, repository, &row));
            match reservation.copy(claiming).await {
                Err(RegistryError::UploadMoving) => {}
                upload => return Ok(self.sessions.open(upload?, permit)),
            }
        }
        Err(RegistryError::UploadMoving)
    }

    /// Requests that the owner release an upload, if the owner is another node, and returns the
    /// current row.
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
        self.tools.metadata.request_release(owner, &name).await;
        self.tools.row(id).await
    }

    /// Reads the row of an upload, which must belong to `repository`.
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

    /// Releases an upload for which another node has received a request.
    #[boxed]
    pub async fn release(&self, id: UploadId) {
        let Some(session) = self.sessions.find(id) else {
            return;
        };
        match session.mailbox.ask(Release).await {
            Ok(Ok(())) | Err(Undelivered::Closed) => {}
            Ok(Err(error)) => tracing::warn!(%error, upload = %id, "cannot release upload"),
            Err(Undelivered::Full) => tracing::debug!(upload = %id, "upload is busy"),
        }
    }

    /// Releases every upload, so that the node can continue them after a restart without copying.
    #[boxed]
    pub async fn release_all(&self) {
        let sessions = self.sessions.all();
        let releases = sessions.iter().map(|session| session.mailbox.ask(Release));
        for released in futures::future::join_all(releases).await {
            if let Ok(Err(error)) = released {
                tracing::warn!(%error, "cannot release upload; the next request will copy it");
            }
        }
    }
}
