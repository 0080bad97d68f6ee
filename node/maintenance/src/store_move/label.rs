//! The label: a store's own record of its part in the latest move.
//!
//! The marker cannot tell the two stores apart, because both have the same one during a move.

use roadstead_cluster::boxed;
use roadstead_proto::rpc::state::StoreMove;
use roadstead_proto::rpc::state::store_move::Phase;
use roadstead_storage::path::MOVE_KEY;
use roadstead_storage::{BlobStore, Error, Result};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::limits::{LABEL_BYTES_MAX, STORE_TIMEOUT};

/// One of the two stores of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Side {
    /// The old store.
    Source,
    /// The new store.
    Target,
}

impl Side {
    /// Returns the store that a move ends in.
    pub(super) fn destination(current: &StoreMove) -> Self {
        if current.is_returning {
            Self::Source
        } else {
            Self::Target
        }
    }

    pub(super) fn other(self) -> Self {
        match self {
            Self::Source => Self::Target,
            Self::Target => Self::Source,
        }
    }

    pub(super) fn location(self, current: &StoreMove) -> &str {
        match self {
            Self::Source => &current.source,
            Self::Target => &current.target,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Role {
    /// The registry needs both stores. The source has the metadata archive.
    Moving,
    /// This store has everything.
    Current,
    /// The registry has left this store.
    Retired,
}

/// Stored as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Label {
    pub(super) cluster: String,
    pub(super) id: u64,
    pub(super) side: Side,
    pub(super) role: Role,
    pub(super) source: String,
    pub(super) target: String,
}

impl Label {
    pub(super) fn new(cluster: &str, current: &StoreMove, side: Side, role: Role) -> Self {
        Self {
            cluster: cluster.to_owned(),
            id: current.id,
            side,
            role,
            source: current.source.clone(),
            target: current.target.clone(),
        }
    }

    pub(super) fn is(&self, side: Side, role: Role) -> bool {
        (self.side, self.role) == (side, role)
    }

    /// Returns the move as far as the label describes it.
    pub(super) fn to_state(&self) -> StoreMove {
        let has_ended = self.role != Role::Moving;
        StoreMove {
            id: self.id,
            phase: if has_ended {
                Phase::Ended
            } else {
                Phase::Copying
            }
            .into(),
            is_returning: self.is(Side::Source, Role::Current),
            source: self.source.clone(),
            target: self.target.clone(),
            ..StoreMove::default()
        }
    }

    pub(super) async fn read(store: &dyn BlobStore) -> Result<Option<Self>> {
        let reading = async {
            let reader = store.read(&MOVE_KEY.parse()?, None).await?;
            reader.collect(LABEL_BYTES_MAX).await
        };
        match timely(reading).await {
            Ok(content) => serde_json::from_slice(&content).map_err(|error| Error::Corrupt {
                subject: MOVE_KEY.to_owned(),
                reason: format!("{error}; see docs/guides/storage/moving.md"),
            }),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn write(&self, store: &dyn BlobStore) -> Result<()> {
        let content = serde_json::to_vec(self).expect("a label has only strings and numbers");
        timely(store.put(&MOVE_KEY.parse()?, content.into())).await
    }
}

/// Returns whether an unfinished move is copying into `store`.
#[boxed]
pub async fn is_new_store(store: &dyn BlobStore) -> Result<bool> {
    let label = Label::read(store).await?;
    Ok(label.is_some_and(|label| label.is(Side::Target, Role::Moving)))
}

/// Limits a small request to [`STORE_TIMEOUT`].
pub(super) async fn timely<T>(request: impl Future<Output = Result<T>>) -> Result<T> {
    let timed_out = |_| {
        unavailable(
            "object store",
            format!("no response within {STORE_TIMEOUT:?}"),
        )
    };
    timeout(STORE_TIMEOUT, request).await.map_err(timed_out)?
}

pub(super) fn unavailable(
    subject: &str,
    source: impl Into<roadstead_base::error::Source>,
) -> Error {
    Error::Unavailable {
        subject: subject.to_owned(),
        source: source.into(),
    }
}
