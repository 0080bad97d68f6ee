//! `Uploads`: routes each request to its upload session, claiming the upload if necessary.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use roadstead_cluster::RequestContext;
use roadstead_proto::rpc::state;
use roadstead_proto::{Algorithm, Digest, RepositoryName, UploadId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use super::claim_slots::Claims;
use super::open_sessions::{OpenSessions, Session};
use super::session::{Append, Cancel, Commit, GetStatus, Release};
use super::{Chunk, Tools, Upload};
use crate::error::RegistryError;
use crate::registry::limits::{CANCEL_WAIT, CLAIM_TRIES, ROOM_TIME, UPLOAD_YIELDS};
use crate::runtime::Arbiters;
use crate::runtime::mailbox::Undelivered;

/// The uploads that clients work on, whichever actor has them.
#[derive(Clone)]
pub struct Uploads {
    tools: Tools,
    sessions: OpenSessions,
    claims: Claims,
    // For open sessions.
    places: Arc<Semaphore>,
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
    /// Allows at most `capacity` open sessions.
    pub fn start(tools: Tools, arbiters: Arbiters, capacity: usize) -> Self {
        Self {
            tools,
            sessions: OpenSessions::new(arbiters),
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
        self.sessions.open(upload, place);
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
                    () = self.make_room() => {}
                }
            }
        };
        let found = timeout(ROOM_TIME, finding).await;
        found.unwrap_or_else(|_elapsed| Err(full()))
    }

    /// Has the session end that nobody has used for longest, or waits until one may end.
    async fn make_room(&self) {
        match self.sessions.longest_idle() {
            // It may be used again by now, and answers when that is done.
            Some((idle, session)) if idle >= UPLOAD_YIELDS => {
                drop(timeout(UPLOAD_YIELDS, session.mailbox.ask(Release)).await);
                // A full or closed mailbox fails without waiting.
                tokio::task::yield_now().await;
            }
            // No other is idle for long enough before this one is.
            longest => {
                let idle = longest.map_or(Duration::ZERO, |(idle, _)| idle);
                sleep(UPLOAD_YIELDS - idle).await;
            }
        }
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
            let Some(session) = self.find(repository, id)? else {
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
            let asked = match self.sessions.find(id) {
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

    /// The session of an upload; claims the upload if this node has none.
    async fn session(
        &self,
        repository: &RepositoryName,
        id: UploadId,
    ) -> Result<Session, RegistryError> {
        for _ in 0..CLAIM_TRIES {
            if let Some(session) = self.find(repository, id)? {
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
            if let Some(session) = self.find(repository, id)? {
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
                upload => return Ok(self.sessions.open(upload?, place)),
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
        let Some(session) = self.sessions.find(id) else {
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
        let sessions = self.sessions.all();
        let releases = sessions.iter().map(|session| session.mailbox.ask(Release));
        for released in futures::future::join_all(releases).await {
            if let Ok(Err(error)) = released {
                tracing::warn!(%error, "cannot release upload; the next request will copy it");
            }
        }
    }
}
