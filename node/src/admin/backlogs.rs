//! Requests the status of the leader's queues, for `roadstead doctor` and for the leader itself.

use bytes::Bytes;
use roadstead_cluster::metadata::level;
use roadstead_proto::rpc::admin::GetCollectionStatusRequest;
use roadstead_proto::rpc::admin::administration_client::AdministrationClient;
use roadstead_proto::rpc::events::ListEndpointsRequest;
use roadstead_proto::rpc::events::events_client::EventsClient;
use roadstead_proto::rpc::replication::ListReplicationRulesRequest;
use roadstead_proto::rpc::replication::replication_client::ReplicationClient;
use tonic::client::GrpcService;
use tonic::codegen::Body;
use tonic::{Response, Status};

use crate::base::conditions::content::Backlogs;

/// Each request waits for a leader.
pub(crate) async fn fetch<T, B>(channel: T, feature_level: u64) -> Backlogs
where
    T: GrpcService<tonic::body::Body, ResponseBody = B> + Clone,
    B: Body<Data = Bytes, Error = Status> + Send + 'static,
{
    let mut client = AdministrationClient::new(channel.clone());
    let mut backlogs = Backlogs {
        collection: part(
            client
                .get_collection_status(GetCollectionStatusRequest {})
                .await,
        ),
        endpoints: Ok(Vec::new()),
        rules: Ok(Vec::new()),
    };
    if feature_level >= level::EVENTS {
        let mut client = EventsClient::new(channel.clone());
        let listed = client.list_endpoints(ListEndpointsRequest {}).await;
        backlogs.endpoints = part(listed).map(|it| it.endpoints);
        let mut client = ReplicationClient::new(channel);
        let listed = client.list_replication_rules(ListReplicationRulesRequest {
            omit_warnings: true,
        });
        backlogs.rules = part(listed.await).map(|it| it.rules);
    }
    backlogs
}

/// Returns a response, or the reason why it is unavailable.
pub(crate) fn part<T>(response: Result<Response<T>, Status>) -> Result<T, String> {
    match response {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => Err(status.message().to_owned()),
    }
}
