//! Connections to the leader's admin API.

use crate::boxed;
use tonic::transport::Channel;

use super::Metadata;
use super::group::Leader;
use crate::error::Error;
use crate::network::connection;

impl Metadata {
    /// Returns a channel to the leader's peer port, or `None` if this node is the leader. Waits for
    /// an election in progress.
    ///
    /// The channel has its own connection, so a long stream does not delay proposals.
    ///
    /// # Errors
    /// [`Error::Unavailable`] without a quorum.
    #[boxed]
    pub async fn connect_to_leader(&self) -> Result<Option<Channel>, Error> {
        if self.address().is_empty() || matches!(self.leader(), Leader::Local) {
            return Ok(None);
        }
        // The known leader may have failed. Only a live one can complete a barrier.
        self.barrier().await?;
        match self.leader() {
            Leader::Local => Ok(None),
            Leader::Remote((_, peer)) => connection(&peer.address, &self.shared.local)
                .map(Some)
                .map_err(|error| Error::Unavailable(error.into())),
            Leader::Unknown => Err(Error::Unavailable("no leader is elected".into())),
        }
    }
}
