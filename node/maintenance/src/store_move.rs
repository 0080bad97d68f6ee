//! Moves a running registry to the store in `storage.next`.
//!
//! A node with both stores uses them through a `pair`, which routes each call by the replicated
//! state. The leader's `worker` runs one `pass` after another over the objects, and `ending` makes
//! the destination the only store. A `label` in each store stands in for the replicated state when
//! a node starts or the metadata is lost; `settings` reads it.
//! `docs/design/stores.md` explains why no interleaving loses an object.

mod ending;
mod handover;
mod label;
mod limits;
mod pair;
mod pass;
mod places;
mod progress;
mod restorable;
mod routing;
pub mod settings;
mod start;
mod transfer;
mod worker;

use roadstead_cluster::boxed;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use roadstead_base::error::{OperationError, with_causes};
use roadstead_base::integrity::disk_space::Space;
use roadstead_base::integrity::marker::{GuardError, StoreGuard};
use roadstead_cluster::Metadata;
use roadstead_cluster::metadata::upkeep::store_move;
use roadstead_config::Driver;
use roadstead_distribution::import::Importer;
use roadstead_proto::rpc::metadata::ChangeMove;
use roadstead_proto::rpc::metadata::change_move::{Abort, Change, Pace};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::state::StoreMove;
use roadstead_proto::rpc::state::store_move::Phase;
use roadstead_registry::WriteAccess;
use roadstead_storage::Error as StoreError;

pub use self::label::is_new_store;
pub use self::pair::Pair;
use self::progress::Progress;
pub use self::worker::Worker;

/// Why a move cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Refused(String),
    #[error("the move changed meanwhile; check `roadstead store move status`")]
    Changed,
    /// The store that is being left failed.
    #[error("cannot read the store that the registry is leaving: {0}")]
    Origin(String),
    #[error("cannot write to the destination: {0}")]
    Destination(String),
    #[error(transparent)]
    Metadata(#[from] roadstead_cluster::Error),
}

impl Error {
    fn origin(error: StoreError) -> Self {
        Self::Origin(with_causes(&error))
    }

    fn destination(error: StoreError) -> Self {
        Self::Destination(with_causes(&error))
    }

    fn refused(error: impl std::error::Error) -> Self {
        Self::Refused(with_causes(&error))
    }
}

impl From<GuardError> for Error {
    fn from(error: GuardError) -> Self {
        match error {
            GuardError::Metadata(error) => Self::Metadata(error),
            error => Self::refused(error),
        }
    }
}

impl From<Error> for OperationError {
    fn from(error: Error) -> Self {
        match error {
            Error::Metadata(error) => Self::Metadata(error),
            error => Self::Conflict(error.to_string()),
        }
    }
}

/// The stores in a node's configuration, other than the one that it serves from.
#[derive(Debug)]
pub struct Configured {
    /// The location of the main driver.
    pub location: String,
    /// Set if the node has `storage.next`.
    pub pair: Option<Arc<Pair>>,
    /// The main driver, if `storage.next` had replaced it when the node started.
    pub former: Option<Driver>,
}

/// Runs the operator's commands and the copy. Only the leader's is used, except for readiness.
#[derive(Debug)]
pub struct Mover {
    configured: Configured,
    guard: StoreGuard,
    importer: Importer,
    space: Space,
    progress: Mutex<Progress>,
    /// Held by whoever copies objects or writes labels.
    work: tokio::sync::Mutex<()>,
    /// Whether the store may have the label of a move that never began.
    has_stray_label: AtomicBool,
}

impl Mover {
    pub fn new(
        configured: Configured,
        guard: StoreGuard,
        importer: Importer,
        space: Space,
    ) -> Self {
        Self {
            configured,
            guard,
            importer,
            space,
            progress: Mutex::default(),
            work: tokio::sync::Mutex::default(),
            has_stray_label: AtomicBool::default(),
        }
    }

    #[boxed]
    pub async fn pause(&self) -> Result<(), Error> {
        let pace = Pace {
            is_paused: true,
            bytes_per_second: None,
            is_forward: false,
        };
        self.change(self.copying().await?.id, Change::Pace(pace))
            .await
    }

    /// Sends new uploads to the old store again. The worker copies back and ends the move.
    #[boxed]
    pub async fn abort(
        &self,
        _: WriteAccess,
        abort: Abort,
        cancels_uploads: bool,
    ) -> Result<(), Error> {
        let mut current = self.copying().await?;
        self.change(current.id, Change::Abort(abort)).await?;
        tracing::info!(store = current.source, "store move aborted; copying back");
        if cancels_uploads {
            current.is_returning = true;
            self.open_uploads(&current, true).await?;
        }
        Ok(())
    }

    fn metadata(&self) -> &Metadata {
        self.guard.metadata()
    }

    fn pair(&self) -> Result<&Arc<Pair>, Error> {
        match (&self.configured.pair, &self.configured.former) {
            (Some(pair), _) => Ok(pair),
            (None, Some(_)) => Err(already_moved()),
            (None, None) => Err(Error::Refused(
                "`storage.next` is not set, or equals the main driver; name the new store there on \
                 every node, and restart them one at a time"
                    .to_owned(),
            )),
        }
    }

    /// Returns whether the registry has moved to this node's `storage.next`.
    fn serves_from_next(&self) -> bool {
        let has_moved = |pair: &Arc<Pair>| matches!(pair.mode(), Ok(pair::Mode::Moved(_)));
        self.configured.former.is_some() || self.configured.pair.as_ref().is_some_and(has_moved)
    }

    async fn state(&self) -> Result<Option<StoreMove>, Error> {
        Ok(self.metadata().read(|view| store_move::state(view)).await?)
    }

    /// Returns the move, which must still be copying.
    async fn copying(&self) -> Result<StoreMove, Error> {
        let reason = match self.state().await? {
            Some(current) if current.phase() == Phase::Copying => return Ok(current),
            Some(current) if current.phase() == Phase::Switching => "the move is already ending",
            _ => "no move is in progress; run `roadstead store move start` to begin one",
        };
        Err(Error::Refused(reason.to_owned()))
    }

    async fn change(&self, id: u64, change: Change) -> Result<(), Error> {
        propose(self.metadata(), id, change).await
    }
}

fn already_moved() -> Error {
    let reason = "the registry already uses the store in `storage.next`; make it the main driver, \
                  and restart the node";
    Error::Refused(reason.to_owned())
}

async fn propose(metadata: &Metadata, id: u64, change: Change) -> Result<(), Error> {
    let change = Some(change);
    let executed = metadata.execute(Action::ChangeMove(ChangeMove { id, change }));
    executed.await.map_err(|error| match error {
        roadstead_cluster::CommandError::Failed(error) => error.into(),
        error if error.reason() == Some(Reason::BootStale) => {
            Error::Refused("a node has joined or restarted meanwhile; try again".to_owned())
        }
        error if error.reason() == Some(Reason::MoveChanged) => Error::Changed,
        error => Error::refused(error),
    })
}
