//! Requests the status of the leader's queues, for `roadstead doctor` and for the leader itself.

use bytes::Bytes;
use roadstead_base::conditions::content::Backlogs;
use roadstead_proto::rpc::admin::GetCollectionStatusRequest;
use roadstead_proto::rpc::admin::administration_client::AdministrationClient;
use roadstead_proto::rpc::events::ListEndpointsRequest;
use roadstead_proto::rpc::events::events_client::EventsClient;
use roadstead_proto::rpc::replication::ListReplicationRulesRequest;
use roadstead_proto::rpc::replication::replication_client::ReplicationClient;
use tonic::client::GrpcService;
use tonic::codegen::Body;
use tonic::{Response, Status};

/// Each request waits for a leader.
pub async fn fetch<T, B>(channel: T) -> Backlogs
where
    T: GrpcService<tonic::body::Body, ResponseBody = B> + Clone,
    B: Body<Data = Bytes, Error = Status> + Send + 'static,
{
    let mut administration = AdministrationClient::new(channel.clone());
    let collection = administration
        .get_collection_status(GetCollectionStatusRequest {})
        .await;
    let mut events = EventsClient::new(channel.clone());
    let endpoints = events.list_endpoints(ListEndpointsRequest {}).await;
    let request = ListReplicationRulesRequest {
        omit_warnings: true,
    };
    let rules = ReplicationClient::new(channel)
        .list_replication_rules(request)
        .await;
    Backlogs {
        collection: part(collection),
        endpoints: part(endpoints).map(|it| it.endpoints),
        rules: part(rules).map(|it| it.rules),
    }
}

/// Returns a response, or the reason why it is unavailable.
pub fn part<T>(response: Result<Response<T>, Status>) -> Result<T, String> {
    match response {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => Err(status.message().to_owned()),
    }
}
