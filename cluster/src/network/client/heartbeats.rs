//! Sends the heartbeats for one follower, in one call that stays open.
//!
//! Every read barrier causes a heartbeat, and a new call costs several times as much as a message.

use futures::{StreamExt, stream};
use openraft::AnyError;
use openraft::errors::{RPCError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use roadstead_proto::rpc::peer;
use roadstead_proto::rpc::peer::raft_client::RaftClient;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Streaming;
use tonic::transport::Channel;

use super::{Client, Lane, unreachable};
use crate::consensus::TypeConfig;
use crate::mutex::lock;
use crate::network::wire;

#[cfg(test)]
mod tests;

/// The open call.
#[derive(Debug)]
pub(super) struct Heartbeats {
    requests: mpsc::Sender<peer::AppendRequest>,
    responses: Streaming<peer::AppendResponse>,
}

impl Client {
    /// Sends one heartbeat. The call is kept only once it has returned the response, so a late
    /// response can never confirm a later heartbeat.
    pub(super) async fn heartbeat(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        self.check_excluded()?;
        let (term, message) = (request.vote.leader_id.term, wire::append(&request));
        let acknowledged = self.local.followers.acknowledged(self.to.node, term);
        let open = || lock(&self.heartbeats);
        let kept = open().take();
        let exchange = async {
            // The follower may have ended the call since the last heartbeat.
            if let Some(mut call) = kept
                && call.requests.try_send(message.clone()).is_ok()
                && let Ok(Some(response)) = call.responses.message().await
            {
                return Ok((call, response));
            }
            let (requests, mut later) = mpsc::channel(1);
            let later = stream::poll_fn(move |context| later.poll_recv(context));
            let all = stream::iter([message]).chain(later);
            let append = async |mut raft: RaftClient<Channel>, request| raft.append(request).await;
            let mut responses = self.call(Lane::Shared, &option, all, append).await?;
            let response = responses.message().await;
            let response = response.map_err(|status| unreachable(&status))?;
            let response = response.ok_or_else(|| unreachable(&AnyError::error("no response")))?;
            Ok::<_, Unreachable<TypeConfig>>((
                Heartbeats {
                    requests,
                    responses,
                },
                response,
            ))
        };
        let exchanged = timeout(self.limit(&option), exchange).await;
        let (call, response) = exchanged.map_err(|elapsed| unreachable(&elapsed))??;
        *open() = Some(call);
        self.appended(response, term, acknowledged)
    }
}
