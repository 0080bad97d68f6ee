//! gRPC client helpers for the admin API. The CLI helpers are in `roadstead_tests::asked`.

use roadstead_proto::rpc::admin::administration_client::AdministrationClient;
use roadstead_tests::Registry;
use tonic::transport::{Channel, Endpoint};

/// Runs a future to completion on a new runtime.
pub(crate) fn wait<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.expect("a runtime").block_on(future)
}

/// Connects to a node's admin API.
pub(crate) async fn channel(registry: &Registry) -> Channel {
    let uri = format!("http://{}", registry.admin_address());
    let endpoint = Endpoint::from_shared(uri).expect("an address");
    endpoint.connect().await.expect("it answers")
}

/// Returns a client for a node's admin API.
pub(super) async fn client(registry: &Registry) -> AdministrationClient<Channel> {
    AdministrationClient::new(channel(registry).await)
}
