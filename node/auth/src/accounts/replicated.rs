//! Looks up credentials in replicated state.

use std::time::Duration;

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Error, Metadata};
use roadstead_config::limits::LOCAL_AFTER;

/// What a request may do once it is authenticated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Intent {
    /// Reads continue without a quorum, so local state may authenticate them.
    Read,
    /// A write commits once a quorum is back, so it must see every revocation.
    Write,
}

/// Linearizable, except that a read uses local state after `local_after` without a quorum.
pub(crate) async fn find<T>(
    metadata: &Metadata,
    local_after: Duration,
    intent: Intent,
    lookup: impl Fn(&dyn View) -> Result<Option<T>, Fault>,
) -> Result<Option<T>, Error> {
    if intent == Intent::Write {
        return metadata.read(lookup).await;
    }
    let seen = metadata.read_immutable(local_after, &lookup).await?;
    if !seen.is_local || seen.found.is_some() {
        return Ok(seen.found);
    }
    // The credential may be too new for this node: wait out an election before refusing it.
    Ok(metadata.read_immutable(LOCAL_AFTER, lookup).await?.found)
}
