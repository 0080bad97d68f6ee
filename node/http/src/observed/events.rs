//! The details of an HTTP request that are recorded in events.

use std::net::SocketAddr;
use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::http::header::{HOST, USER_AGENT};
use actix_web::{HttpMessage, HttpRequest, HttpResponse};
use opentelemetry::Context;
use roadstead_auth::Principal;
use roadstead_base::net::agent::Product;
use roadstead_cluster::RequestContext;
use roadstead_proto::Reference;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Caller, Event};
use roadstead_registry::audit::field;
use roadstead_webhooks::Notifier;

use crate::Shared;
use crate::request::agent;
use crate::request::routes::Endpoint;
use crate::response::CONTENT_DIGEST;

/// This node as the source of events.
#[derive(Debug)]
pub struct EventSource {
    pub notifier: Notifier,
    /// The host name and port.
    pub address: String,
    pub instance: String,
}

/// Returns the context for a request's handler, or `None` for an untraced read, which needs none.
pub(crate) fn context(
    shared: &Shared,
    request: &HttpRequest,
    id: &str,
    trace: Option<&Context>,
) -> Option<RequestContext> {
    // OpenID Connect signs users in with a GET request.
    let is_write = !request.method().is_safe() || request.path().ends_with("/ui/login/callback");
    (is_write || trace.is_some()).then(|| RequestContext {
        caller: is_write.then(|| Arc::new(caller(shared, request, id))),
        trace: trace.cloned(),
    })
}

pub(crate) fn caller(shared: &Shared, request: &HttpRequest, id: &str) -> Caller {
    let header = |name| request.headers().get(name).map(field);
    let authority = || Some(field(request.uri().authority()?.as_str()));
    let source = shared.events.as_ref();
    let client = shared.guard.client(request).0;
    let principal = request.extensions().get::<Principal>().cloned();
    let principal = principal.as_ref();
    Caller {
        user: principal
            .and_then(Principal::name)
            .map(field)
            .unwrap_or_default(),
        credential: principal.map(Principal::credential).unwrap_or_default(),
        // As in Distribution, only a direct client has a port.
        address: match request.peer_addr() {
            Some(peer) if peer.ip().to_canonical() == client => {
                SocketAddr::new(client, peer.port()).to_string()
            }
            _ => client.to_string(),
        },
        request_id: id.to_owned(),
        method: field(request.method().as_str()),
        host: header(HOST).or_else(authority).unwrap_or_default(),
        user_agent: header(USER_AGENT).unwrap_or_default(),
        base_url: field(shared.locations.absolute(request, "")),
        node_address: source.map(|it| it.address.clone()).unwrap_or_default(),
        node_instance: source.map(|it| it.instance.clone()).unwrap_or_default(),
    }
}

/// Reports a successful read as a pull event, if any notification endpoint receives pulls.
pub(crate) fn pulled(
    shared: &Shared,
    request: &HttpRequest,
    id: &str,
    endpoint: &Endpoint,
    response: &HttpResponse,
) {
    let Some(source) = shared
        .events
        .as_ref()
        .filter(|it| it.notifier.wants_pulls())
    else {
        return;
    };
    let (kind, repository, tag) = match endpoint {
        _ if !request.method().is_safe() || response.status() == StatusCode::NOT_MODIFIED => return,
        _ if agent::of(request).is_copier() || shared.is_watcher(request) => return,
        // A cache requests the start of a blob without a range, and the rest in many parts.
        _ if response.status() == StatusCode::PARTIAL_CONTENT
            && agent::of(request).product == Product::Cache =>
        {
            return;
        }
        Endpoint::Blob(name, _) => (Kind::BlobPull, name, ""),
        Endpoint::Manifest(name, Reference::Tag(tag)) => (Kind::ManifestPull, name, tag.as_str()),
        Endpoint::Manifest(name, Reference::Digest(_)) => (Kind::ManifestPull, name, ""),
        _ => return,
    };
    if let Some(digest) = response.headers().get(CONTENT_DIGEST) {
        source.notifier.pulled(Event {
            kind: kind.into(),
            caller: Some(caller(shared, request, id)),
            repository: repository.to_string(),
            digest: field(digest),
            tag: tag.to_owned(),
            ..Event::default()
        });
    }
}
