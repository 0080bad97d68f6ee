//! `RepositoryActor` orders the manifest writes of one repository on this node, and `Repositories`
//! is the handle to these actors.
//!
//! An actor exists only while its repository is active. Writes that do not overlap run concurrently
//! and share the log's group commit.

use roadstead_cluster::boxed;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use actix::{Actor, ActorContext, AsyncContext, Context, Handler, Message, ResponseFuture};
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::Arbiters;
use roadstead_base::runtime::mailbox::{Mailbox, Undelivered};
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::{Metadata, RequestContext};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{self as command, ContinueDeletion, Response};
use tokio::time::Instant;

use super::write_order::{Scope, WriteOrder};
use crate::limits::{
    REPOSITORIES_ACTIVE_MAX, REPOSITORY_IDLE, REPOSITORY_MAILBOX, REPOSITORY_TRIES,
};

#[cfg(test)]
mod tests;

/// Orders the manifest writes of one repository.
struct RepositoryActor {
    metadata: Metadata,
    used: Instant,
    order: WriteOrder,
}

/// A request to store a manifest and set tags.
#[derive(Message)]
#[rtype(result = "Result<Response, RegistryError>")]
struct PutManifest(command::PutManifest, RequestContext);

/// A request to delete a manifest and its tags.
#[derive(Message)]
#[rtype(result = "Result<Response, RegistryError>")]
struct DeleteManifest(command::DeleteManifest, RequestContext);

/// A request to delete a tag.
#[derive(Message)]
#[rtype(result = "Result<Response, RegistryError>")]
struct DeleteTag(command::DeleteTag, RequestContext);

/// A request to stop, which frees a slot for another actor.
#[derive(Message)]
#[rtype(result = "()")]
struct Retire;

type WriteFuture = ResponseFuture<Result<Response, RegistryError>>;

impl RepositoryActor {
    /// Runs `write` after the earlier writes that overlap `scope`, even if the client disconnects.
    fn in_order(
        &mut self,
        scope: Scope,
        write: impl Future<Output = Result<Response, RegistryError>> + 'static,
    ) -> WriteFuture {
        self.used = Instant::now();
        if self.order.unfinished() >= REPOSITORY_MAILBOX {
            return Box::pin(async { Err(RegistryError::TooMany("writes to this repository")) });
        }
        let (turn, write) = (self.order.enqueue(scope), Box::pin(write));
        Box::pin(async move {
            let _turn = turn.await;
            write.await
        })
    }

    fn write(&mut self, scope: Scope, action: Action, request: RequestContext) -> WriteFuture {
        let metadata = self.metadata.clone();
        let proposed = request.scope(async move { propose(&metadata, action).await });
        self.in_order(scope, proposed)
    }
}

async fn propose(metadata: &Metadata, action: Action) -> Result<Response, RegistryError> {
    metadata
        .propose(action)
        .await
        .map_err(RegistryError::metadata)
}

/// Continues a deletion until it is finished. Also succeeds if it has already finished.
#[boxed]
pub async fn finish_deletion(
    metadata: &Metadata,
    repository: &str,
    digest: &str,
) -> Result<Response, RegistryError> {
    loop {
        let (repository, digest) = (repository.to_owned(), digest.to_owned());
        let step = Action::ContinueDeletion(ContinueDeletion { repository, digest });
        let response = propose(metadata, step).await?;
        match &response.outcome {
            Some(Outcome::Deletion(deletion)) if !deletion.is_finished => {}
            _ => return Ok(response),
        }
    }
}

impl Actor for RepositoryActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        context.set_mailbox_capacity(REPOSITORY_MAILBOX);
        context.run_interval(REPOSITORY_IDLE / 4, |actor, context| {
            if actor.used.elapsed() >= REPOSITORY_IDLE && actor.order.unfinished() == 0 {
                context.stop();
            }
        });
    }
}

impl Handler<PutManifest> for RepositoryActor {
    type Result = WriteFuture;

    fn handle(
        &mut self,
        PutManifest(put, request): PutManifest,
        _context: &mut Context<Self>,
    ) -> WriteFuture {
        self.write(Scope::of_put(&put), Action::PutManifest(put), request)
    }
}

impl Handler<DeleteTag> for RepositoryActor {
    type Result = WriteFuture;

    fn handle(
        &mut self,
        DeleteTag(delete, request): DeleteTag,
        _context: &mut Context<Self>,
    ) -> WriteFuture {
        let scope = Scope::Tags(vec![delete.tag.clone()]);
        self.write(scope, Action::DeleteTag(delete), request)
    }
}

impl Handler<Retire> for RepositoryActor {
    type Result = ();

    fn handle(&mut self, _retire: Retire, context: &mut Context<Self>) {
        context.stop();
    }
}

impl Handler<DeleteManifest> for RepositoryActor {
    type Result = WriteFuture;

    fn handle(&mut self, message: DeleteManifest, _context: &mut Context<Self>) -> WriteFuture {
        let DeleteManifest(delete, request) = message;
        let metadata = self.metadata.clone();
        let deleted = async move {
            let response = propose(&metadata, Action::DeleteManifest(delete.clone())).await?;
            match &response.outcome {
                Some(Outcome::Deletion(deletion)) if !deletion.is_finished => {
                    finish_deletion(&metadata, &delete.repository, &delete.digest).await
                }
                _ => Ok(response),
            }
        };
        self.in_order(Scope::Repository, request.scope(deleted))
    }
}

/// The handle that routes each write to the actor of its repository.
#[derive(Clone)]
pub struct Repositories {
    metadata: Metadata,
    arbiters: Arbiters,
    active: Arc<Mutex<HashMap<RepositoryName, Mailbox<RepositoryActor>>>>,
}

impl std::fmt::Debug for Repositories {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Repositories").finish_non_exhaustive()
    }
}

impl Repositories {
    /// Creates a handle with no active repositories.
    pub fn new(metadata: Metadata, arbiters: Arbiters) -> Self {
        Self {
            metadata,
            arbiters,
            active: Arc::default(),
        }
    }

    /// Stores a manifest and sets tags.
    pub(crate) async fn put_manifest(
        &self,
        repository: &RepositoryName,
        put: command::PutManifest,
    ) -> Result<Response, RegistryError> {
        self.ask(repository, || {
            PutManifest(put.clone(), RequestContext::current())
        })
        .await
    }

    /// Deletes a manifest and the tags that point at it.
    pub(crate) async fn delete_manifest(
        &self,
        repository: &RepositoryName,
        delete: command::DeleteManifest,
    ) -> Result<Response, RegistryError> {
        self.ask(repository, || {
            DeleteManifest(delete.clone(), RequestContext::current())
        })
        .await
    }

    /// Deletes a tag.
    pub(crate) async fn delete_tag(
        &self,
        repository: &RepositoryName,
        delete: command::DeleteTag,
    ) -> Result<Response, RegistryError> {
        self.ask(repository, || {
            DeleteTag(delete.clone(), RequestContext::current())
        })
        .await
    }

    /// Sends a request to the actor of a repository. If the actor has just stopped because it was
    /// idle, starts a new one and retries. That is safe because the old actor never received the
    /// message.
    async fn ask<M>(
        &self,
        repository: &RepositoryName,
        message: impl Fn() -> M,
    ) -> Result<Response, RegistryError>
    where
        M: Message<Result = Result<Response, RegistryError>> + Send + 'static,
        RepositoryActor: Handler<M, Result = WriteFuture>,
    {
        for _ in 0..REPOSITORY_TRIES {
            match self.mailbox(repository)?.ask(message()).await {
                Ok(response) => return response,
                Err(Undelivered::Full) => {
                    return Err(RegistryError::TooMany("writes to this repository"));
                }
                Err(Undelivered::Closed) => {}
            }
        }
        Err(RegistryError::Unavailable {
            what: "the repository",
            source: "its actor has stopped".into(),
        })
    }

    /// Returns the mailbox of a repository's actor, starting the actor if there is none.
    fn mailbox(&self, name: &RepositoryName) -> Result<Mailbox<RepositoryActor>, RegistryError> {
        let mut active = lock(&self.active);
        if let Some(mailbox) = active.get(name).filter(|mailbox| mailbox.is_open()) {
            return Ok(mailbox.clone());
        }
        if active.len() >= REPOSITORIES_ACTIVE_MAX {
            // Evict all idle actors together, so that this happens rarely and the cost is
            // amortized. A request that was about to use one of them restarts it.
            active.retain(|_, mailbox| {
                let stays = mailbox.is_open() && !mailbox.is_idle();
                if !stays {
                    mailbox.tell(Retire);
                }
                stays
            });
        }
        if active.len() >= REPOSITORIES_ACTIVE_MAX {
            return Err(RegistryError::TooMany("repositories"));
        }
        let metadata = self.metadata.clone();
        let address =
            RepositoryActor::start_in_arbiter(self.arbiters.pick(), |_context| RepositoryActor {
                metadata,
                used: Instant::now(),
                order: WriteOrder::default(),
            });
        let mailbox = Mailbox::new(address, REPOSITORY_MAILBOX);
        active.insert(name.clone(), mailbox.clone());
        Ok(mailbox)
    }
}
