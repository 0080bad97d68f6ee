//! Forwards calls to the leader's peer port.
//!
//! The receiving node checks the caller's role and sends the caller's name in place of its
//! credentials. The leader runs and audits the call, and never forwards it again.

use std::future::poll_fn;

use prost::Message;
use roadstead_base::error::with_causes;
use roadstead_proto::rpc::state::Caller;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::header::{CONTENT_TYPE, TE};
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{HeaderMap, Request, Response};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::service::AxumBody;
use tonic::transport::Channel;

/// The header that holds the encoded [`Caller`] of a forwarded call.
const CALLER: &str = "roadstead-caller-bin";

/// A request extension that names the peer which forwarded the call. The audit log shows it,
/// because any holder of a cluster certificate can claim to be forwarding.
#[derive(Debug, Clone)]
pub(crate) struct Via(pub(crate) String);

impl Via {
    pub(crate) fn of(peer: &Caller) -> Self {
        Self(match peer.user.as_str() {
            "" => peer.address.clone(),
            name => name.to_owned(),
        })
    }
}

/// Marks a call as forwarded for `caller`.
pub(crate) fn put_caller(headers: &mut MetadataMap, caller: &Caller) {
    headers.insert_bin(CALLER, MetadataValue::from_bytes(&caller.encode_to_vec()));
}

/// Removes the mark of a forwarded call, and returns the original caller.
pub(crate) fn take_caller(headers: &mut HeaderMap) -> Option<Caller> {
    let mut found = HeaderMap::new();
    found.insert(CALLER, headers.remove(CALLER)?);
    let encoded = MetadataMap::from_headers(found).get_bin(CALLER)?.to_bytes();
    Caller::decode(encoded.ok()?).ok()
}

/// Sends a call to the leader, and returns its streaming response.
pub(crate) async fn call(
    leader: Channel,
    head: Parts,
    body: AxumBody,
    caller: &Caller,
) -> Result<Response<Body>, Status> {
    tracing::info!(
        method = super::audit::method(head.uri.path()),
        user = caller.user,
        address = caller.address,
        "forwarding an administration call to the leader"
    );
    let mut marked = MetadataMap::new();
    put_caller(&mut marked, caller);
    send("the leader", leader, head, body, marked.into_headers()).await
}

/// Sends a call to another member with `headers` and those that gRPC requires.
pub(crate) async fn send(
    recipient: &str,
    mut channel: Channel,
    head: Parts,
    body: AxumBody,
    headers: HeaderMap,
) -> Result<Response<Body>, Status> {
    let mut request = Request::new(Body::new(body));
    *request.headers_mut() = headers;
    for name in [CONTENT_TYPE, TE] {
        if let Some(value) = head.headers.get(&name) {
            request.headers_mut().insert(name, value.clone());
        }
    }
    *request.method_mut() = head.method;
    *request.version_mut() = head.version;
    *request.uri_mut() = head.uri;
    let failed = |error: tonic::transport::Error| {
        let reason = with_causes(&error);
        Status::unavailable(format!("{recipient} did not respond; try again: {reason}"))
    };
    poll_fn(|context| channel.poll_ready(context))
        .await
        .map_err(failed)?;
    channel.call(request).await.map_err(failed)
}
