//! Passes the admin calls of a sick node to a healthy member (`cluster.forward`).
//!
//! The call keeps its credentials, and the receiver authenticates it. The peer port otherwise admits
//! every caller as an administrator, so the mark is a prefix of the path: a release that does not
//! know it finds no such method, whereas it would ignore a header.

use prost::Message;
use roadstead_base::net::tls::PeerIdentity;
use roadstead_base::net::traffic::{Route, Traffic};
use roadstead_cluster::Metadata;
use roadstead_proto::rpc::peer::RelayedClient;
use roadstead_proto::rpc::state::Caller;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::header::{AUTHORIZATION, USER_AGENT};
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{Response, Uri};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::service::AxumBody;

use super::forward;
use crate::listener::connections::Peer;

const PREFIX: &str = "/relayed";

/// The header that holds the encoded [`RelayedClient`].
const CLIENT: &str = "roadstead-client-bin";

/// Returns the peer address of the member that takes this node's admin calls now.
pub(crate) fn target(traffic: &Traffic) -> Option<String> {
    let Route::Through(targets) = traffic.route() else {
        return None;
    };
    targets.into_iter().next()
}

/// Sends a call to `member`, and returns its streaming response.
pub(crate) async fn send(
    metadata: &Metadata,
    member: &str,
    mut head: Parts,
    body: AxumBody,
) -> Result<Response<Body>, Status> {
    let peer = head.extensions.get::<Peer>();
    let certificate = peer.and_then(|peer| peer.certificate.clone());
    let address = peer.and_then(|peer| peer.address);
    let client = RelayedClient {
        address: address.map(|it| it.to_string()).unwrap_or_default(),
        common_name: certificate.as_ref().map(|it| it.common_name.clone()),
        organizations: certificate.map(|it| it.organizations).unwrap_or_default(),
    };
    let mut marked = MetadataMap::new();
    marked.insert_bin(CLIENT, MetadataValue::from_bytes(&client.encode_to_vec()));
    let mut headers = marked.into_headers();
    for name in [AUTHORIZATION, USER_AGENT] {
        for value in head.headers.get_all(&name) {
            headers.append(&name, value.clone());
        }
    }
    head.uri = uri(&format!("{PREFIX}{}", head.uri.path()))?;
    let channel = metadata.admin_channel(member);
    let channel = channel.map_err(|error| Status::internal(error.to_string()))?;
    let recipient = format!("this node is sick, and the member at {member}");
    forward::send(&recipient, channel, head, body, headers).await
}

/// Turns a relayed call back into that of its client. Returns whether the call was relayed.
pub(crate) fn receive(head: &mut Parts) -> Result<bool, Status> {
    let Some(path) = head.uri.path().strip_prefix(PREFIX) else {
        return Ok(false);
    };
    head.uri = uri(path)?;
    let headers = MetadataMap::from_headers(head.headers.clone());
    let encoded = headers.get_bin(CLIENT).and_then(|it| it.to_bytes().ok());
    let client = encoded.and_then(|it| RelayedClient::decode(it).ok());
    let client = client.ok_or_else(|| Status::invalid_argument("the call names no client"))?;
    // This describes the sick node.
    head.extensions.remove::<Caller>();
    head.extensions.insert(Peer {
        address: client.address.parse().ok(),
        certificate: client.common_name.map(|common_name| PeerIdentity {
            common_name,
            organizations: client.organizations,
        }),
    });
    Ok(true)
}

fn uri(path: &str) -> Result<Uri, Status> {
    let parsed = path.parse();
    parsed.map_err(|_| Status::invalid_argument("the method's name is malformed"))
}
