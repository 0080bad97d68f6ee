//! Handling common to all requests: request IDs, routing, response headers and errors.

pub(crate) mod agent;
pub(crate) mod permits;
pub(crate) mod redact;
pub mod routes;

use std::cell::Cell;
use std::hash::{BuildHasher, RandomState};
use std::pin::pin;
use std::time::SystemTime;

use actix_web::body::BoxBody;
use actix_web::dev::Payload;
use actix_web::http::header::{self, HeaderMap, HeaderValue};
use actix_web::http::{ConnectionType, Version};
use actix_web::web::{self, Data};
use actix_web::{HttpMessage, HttpRequest, HttpResponse};
use roadstead_base::error::RegistryError;
use roadstead_base::error::policy::conceal_quota;
use roadstead_base::net::traffic::Forwarded;
use roadstead_base::telemetry::metrics::Handler;
use roadstead_cluster::{Passed, read};
use roadstead_crash::{Point, point};
use roadstead_proto::Reference;
use roadstead_remote::sites::sync::{HEADER as SYNC_HEADER, fingerprint};
use tracing::Instrument;
use url::form_urlencoded;
use uuid::Uuid;

use self::routes::Endpoint;
use crate::body::drain;
use crate::guard::token;
use crate::limits::{QUOTED_METHOD_MAX, REQUEST_ID_BYTES_MAX};
use crate::observed::{Finished, Observed, events, trace};
use crate::response::{API_VERSION, NO_CACHE, REQUEST_ID, in_pieces};
use crate::transport::idle::Requests;
use crate::transport::lane::{Lane, Sent};
use crate::transport::streams::Streams;
use crate::v2::importing::Importing;
use crate::v2::{
    base, blobs, cache, lists, manifests, negotiation, ollama, questions, sync, uploads,
};
use crate::{Respond, Shared, guard};

/// The query parameters of a request. If a parameter is repeated, `get` returns the first value.
#[derive(Debug, Clone)]
pub struct Query(Vec<(String, String)>);

impl Query {
    pub fn of(request: &HttpRequest) -> Self {
        let (_, appended) = split_path(request.path());
        let forms = [appended, request.query_string()].into_iter();
        Self(
            forms
                .flat_map(|form| Self::parse(form.as_bytes()).0)
                .collect(),
        )
    }

    pub fn parse(form: &[u8]) -> Self {
        Self(form_urlencoded::parse(form).into_owned().collect())
    }

    /// The inverse of [`Self::parse`].
    pub fn encode(&self) -> String {
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.extend_pairs(&self.0).finish()
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    /// Like [`Self::get`], but treats an empty value as absent.
    pub fn given(&self, name: &str) -> Option<&str> {
        self.get(name).filter(|value| !value.is_empty())
    }

    /// Returns the trimmed value of a parameter, or an empty string if it is absent.
    pub fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default().trim()
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str())
    }

    pub fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        let name = name.to_owned();
        self.0
            .iter()
            .filter(move |(key, _)| *key == name)
            .map(|(_, value)| value.as_str())
    }
}

/// Separates a path from parameters that were appended to it with `&`. Scripts do that to an
/// upload's `Location`, which always has a query in Distribution.
fn split_path(path: &str) -> (&str, &str) {
    let parts = path.split_once('&');
    parts
        .filter(|(path, _)| path.contains("/blobs/uploads/"))
        .unwrap_or((path, ""))
}

/// Redirects a read whose path is unknown only because of extra slashes, as Distribution does.
/// Serving it directly could bypass the path rules of a proxy.
fn without_extra_slashes(shared: &Shared, request: &HttpRequest) -> Option<HttpResponse> {
    let segments = request
        .path()
        .split('/')
        .filter(|segment| !segment.is_empty());
    let mut target: String = segments.flat_map(|segment| ["/", segment]).collect();
    Endpoint::parse(&percent_decoded(&target)?, shared.locations.prefix()).ok()?;
    if let Some(query) = request.uri().query() {
        target.extend(["?", query]);
    }
    Some(
        HttpResponse::MovedPermanently()
            .insert_header((header::LOCATION, target))
            .finish(),
    )
}

/// Handles every request: assigns an ID, routes it, and arranges for its metrics and access log
/// entry.
pub(crate) async fn serve(
    request: HttpRequest,
    payload: web::Payload,
    shared: Data<Shared>,
) -> HttpResponse<BoxBody> {
    let received_at = SystemTime::now();
    let mut payload = payload.into_inner();
    let open = request.conn_data::<Requests>().map(Requests::open);
    let streams = request.conn_data::<Streams>();
    let stream = streams.map(|streams| streams.open(&shared.streams));
    let id = request_id(request.headers());
    let span = tracing::info_span!(
        "request",
        http.request.id = %id,
        http.request.method = %request.method(),
        http.request.uri = %redact::target(&request),
    );
    let path = percent_decoded(split_path(request.path()).0);
    let endpoint = match &path {
        Some(path) => Endpoint::parse(path, shared.locations.prefix()),
        None => Err(RegistryError::PathUnknown("(not UTF-8)".to_owned())),
    };
    let endpoint = endpoint.and_then(|it| cache::apply_namespace(&shared, &request, it));
    let handler = endpoint.as_ref().map_or(Handler::Other, Endpoint::handler);
    if let Some(lane) = request.conn_data::<Lane>() {
        lane.expect_blob(handler == Handler::Blob);
    }
    let is_probe = matches!(
        endpoint,
        Ok(Endpoint::Alive | Endpoint::Live | Endpoint::Ready)
    );
    let in_flight = shared.metrics.request_started(handler);
    let trace = trace::start(&request, handler, &id);
    let mut served = None;
    let handled = async {
        let (endpoint, error) = match endpoint {
            Ok(endpoint) => match route(
                &shared,
                &request,
                &mut payload,
                &endpoint,
                &id,
                trace.as_ref(),
            )
            .await
            {
                Ok(response) => {
                    if !request.method().is_safe() {
                        point(Point::Answer);
                    }
                    served = Some(endpoint);
                    return response;
                }
                Err(error) => (Some(endpoint), error),
            },
            Err(RegistryError::PathUnknown(_))
                if request.method().is_safe()
                    && let Some(redirect) = without_extra_slashes(&shared, &request) =>
            {
                return redirect;
            }
            Err(error) => (None, error),
        };
        if error.leaves_a_body() {
            drain(&mut payload).await;
        }
        let mut response = refuse(&shared, endpoint.as_ref(), &error);
        if let RegistryError::Denied(denial) = &error {
            crate::response::reason_phrase::explain(&request, &mut response, denial.message());
        }
        response
    };
    let handled = handled.instrument(span).await;
    let mut response = in_pieces(handled, &shared.response_budget)
        .unwrap_or_else(|error| refuse(&shared, None, &error));
    let is_detour = shared.traffic.is_deferring() || request.conn_data::<Forwarded>().is_some();
    if is_detour && !is_probe {
        shared.traffic.withdrawal().note_client();
    }
    if shared.is_draining() || is_detour || request.version() == Version::HTTP_10 {
        // Behind a TCP load balancer, a client moves to another node only by reconnecting.
        // `transport::http10` needs each HTTP/1.0 request to be the first of its connection.
        response
            .head_mut()
            .set_connection_type(ConnectionType::Close);
    }
    if request.version() == Version::HTTP_10 {
        // HTTP/1.0 has no chunked encoding; closing the connection ends a body of unknown length.
        response.head_mut().no_chunking(true);
    }
    // Scripts for Distribution match header names by case. HTTP/2 ignores this.
    response.head_mut().set_camel_case_headers(true);
    let headers = response.headers_mut();
    let (name, value) = API_VERSION;
    headers.insert(name, value);
    if handler == Handler::Base && agent::of(&request).is_copier() {
        let settings = shared.registry.read_local(|view| read::settings(view));
        let cluster_id = settings.ok().flatten().unwrap_or_default().cluster_id;
        if let Ok(value) = HeaderValue::try_from(fingerprint(&cluster_id)) {
            headers.insert(header::HeaderName::from_static(SYNC_HEADER), value);
        }
    }
    for (name, value) in &shared.headers {
        headers.append(name.clone(), value.clone());
    }
    guard::restrict_caching(&shared, &request, headers);
    if let Ok(value) = HeaderValue::from_str(&id) {
        headers.insert(REQUEST_ID, value);
    }
    let digest = headers.get(crate::response::CONTENT_DIGEST);
    let manifest = digest.filter(|_| handler == Handler::Manifest).cloned();
    let sent = response.extensions_mut().remove::<Sent>();
    let finished = Finished {
        shared,
        request,
        received_at,
        in_flight: Some(in_flight),
        trace,
        manifest,
        endpoint: served,
    };
    response.map_body(|head, body| {
        BoxBody::new(Observed {
            body,
            bytes: 0,
            sent: sent.unwrap_or_default(),
            stream,
            _open: open,
            status: head.status.as_u16(),
            finished,
        })
    })
}

/// Builds the response to a failed request.
fn refuse(shared: &Shared, endpoint: Option<&Endpoint>, error: &RegistryError) -> HttpResponse {
    match error {
        RegistryError::TooMany(actor) => shared.metrics.mailbox_full(actor),
        RegistryError::BlobDamaged { .. } => shared.metrics.damaged_read(),
        _ => {}
    }
    let mut response = error.error_response();
    let allowed = endpoint.and_then(|endpoint| endpoint.allowed_after(shared, error));
    if let Some(value) = allowed.and_then(|allowed| HeaderValue::from_str(&allowed).ok()) {
        response.headers_mut().insert(header::ALLOW, value);
    }
    response
}

async fn route(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    endpoint: &Endpoint,
    id: &str,
    trace: Option<&opentelemetry::Context>,
) -> Result<HttpResponse, RegistryError> {
    agent::remember(request);
    let is_probe = matches!(endpoint, Endpoint::Alive | Endpoint::Live | Endpoint::Ready);
    // The UI stays available, so that an administrator can investigate.
    if !is_probe && !matches!(endpoint, Endpoint::Ui(_)) && !shared.health.is_healthy() {
        // As in Distribution, requests are refused while a health check fails.
        return Err(RegistryError::Unhealthy);
    }
    if !is_probe {
        shared.registry.check_owner()?;
    }
    let window = match (endpoint, request.method().as_str()) {
        // Anyone can stall this small body, so it must not hold a slot that pushes need.
        (Endpoint::Token | Endpoint::Ui(_), "POST") => None,
        _ => shared.pump.admit(request, payload)?,
    };
    let (refusal, passed) = Passed::record(pin!(guard::check(shared, request, endpoint))).await;
    if request.method().is_safe() && passed != Passed::default() {
        request.extensions_mut().insert(passed);
    }
    if let Some(refusal) = refusal? {
        drop(window);
        drain(payload).await;
        return Ok(refusal);
    }
    let importing = Importing::current(shared)?;
    if let Some(importing) = &importing {
        Box::pin(importing.admit(endpoint, request.method().as_str())).await?;
    }
    let handled = pin!(negotiate(shared, request, payload, endpoint));
    let response = match events::context(shared, request, id, trace) {
        Some(context) => context.scope(handled).await,
        None => handled.await,
    };
    if let (Some(importing), Err(error)) = (&importing, &response) {
        Box::pin(importing.confirm(endpoint, error)).await?;
    }
    let mut response = match response {
        Err(mut denial @ RegistryError::Denied(_)) => {
            conceal_quota(&mut denial, |prefix| {
                guard::principal(request).is_ok_and(|principal| principal.may_see_usage(prefix))
            });
            return guard::challenge_or_deny(shared, request, endpoint, denial);
        }
        response => response?,
    };
    events::pulled(shared, request, id, endpoint, &response);
    ollama::locate(request, endpoint, &mut response);
    Ok(response)
}

/// Dispatches a request. If a tag resolves to a manifest list that the client does not accept,
/// dispatches it again for the default platform.
async fn negotiate(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    endpoint: &Endpoint,
) -> Result<HttpResponse, RegistryError> {
    let response = dispatch(shared, request, payload, endpoint).await?;
    let Endpoint::Manifest(name, Reference::Tag(_)) = endpoint else {
        return Ok(response);
    };
    let Some(list) = negotiation::unacceptable_list(request, &response) else {
        return Ok(response);
    };
    let warning = response.headers().get(header::WARNING).cloned();
    drop(response);
    let child = Endpoint::Manifest(
        name.clone(),
        negotiation::default_platform(shared, name, list).await?,
    );
    let mut response = Box::pin(dispatch(shared, request, payload, &child)).await?;
    // The response is still for a tag, so it must not be cached as immutable.
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static(NO_CACHE));
    if let Some(warning) = warning {
        headers.insert(header::WARNING, warning);
    }
    Ok(response)
}

/// Calls the handler of an admitted request.
async fn dispatch(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    endpoint: &Endpoint,
) -> Result<HttpResponse, RegistryError> {
    let passed = request.extensions_mut().remove::<Passed>();
    if let Some(question) = questions::parse(request, endpoint) {
        return Box::pin(questions::answer(shared, request, payload, question)).await;
    }
    let cached = match cache::target(shared, request, endpoint).await? {
        Some(cached) => cached,
        None => match (passed.unwrap_or_default())
            .reuse(pin!(dispatch_local(shared, request, payload, endpoint)))
            .await
        {
            // This node may have learned of a new upstream only through the handler's read barrier.
            Err(error) if request.method().is_safe() => cache::target(shared, request, endpoint)
                .await?
                .ok_or(error)?,
            response => return response,
        },
    };
    Box::pin(cache::serve(shared, request, endpoint, &cached)).await
}

/// Calls the handler of a request that addresses no cached repository.
async fn dispatch_local(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    endpoint: &Endpoint,
) -> Result<HttpResponse, RegistryError> {
    let method = request.method();
    // The request future is as large as its largest branch and is moved several times, so the
    // branches that pulls do not need are boxed.
    let response = match (endpoint, method.as_str()) {
        (Endpoint::Alive, "GET" | "HEAD") => match &shared.frontend {
            Some(frontend) => frontend.refer(shared, request, base::alive()),
            None => base::alive(),
        },
        (Endpoint::Live, "GET" | "HEAD") => base::alive(),
        (Endpoint::Ready, "GET" | "HEAD") => base::ready(shared).await?,
        (Endpoint::Base, "GET" | "HEAD") => base::base(),
        (Endpoint::Token, "GET" | "POST") => {
            Box::pin(token::issue(shared, request, payload)).await?
        }
        (Endpoint::Ui(_), "GET" | "HEAD" | "POST")
        | (Endpoint::Api(_), "GET" | "HEAD" | "POST" | "PUT" | "DELETE")
        | (Endpoint::InUse(_), "PUT")
        | (Endpoint::Scanner(_), "GET" | "POST" | "PUT")
            if let Some(frontend) = &shared.frontend =>
        {
            frontend.serve(shared, request, payload, endpoint).await?
        }
        (Endpoint::Catalog, "GET" | "HEAD") => Box::pin(lists::catalog(shared, request)).await?,
        (Endpoint::Tags(name), "GET" | "HEAD") => {
            Box::pin(lists::tags(shared, request, name)).await?
        }
        (Endpoint::Referrers(name, digest), "GET" | "HEAD") => {
            Box::pin(lists::referrers(shared, request, name, digest)).await?
        }
        (Endpoint::Changes, "GET") => Box::pin(sync::changes(shared, request)).await?,
        (Endpoint::Pair, "POST") => Box::pin(sync::pair(shared, request, payload)).await?,
        (Endpoint::Sync(name, topic), "GET") => {
            Box::pin(sync::answer(shared, request, name, *topic)).await?
        }
        (Endpoint::Blob(name, digest), "HEAD") => {
            blobs::head(shared, request, name, digest).await?
        }
        (Endpoint::Blob(name, digest), "GET") => blobs::get(shared, request, name, digest).await?,
        (Endpoint::Blob(name, digest), "DELETE") => {
            Box::pin(blobs::delete(shared, name, digest)).await?
        }
        (Endpoint::Manifest(name, reference), "HEAD") => {
            manifests::head(shared, request, name, reference).await?
        }
        (Endpoint::Manifest(name, reference), "GET") => {
            manifests::get(shared, request, name, reference).await?
        }
        (Endpoint::Manifest(name, reference), "PUT") => {
            Box::pin(manifests::put(shared, request, payload, name, reference)).await?
        }
        (Endpoint::Manifest(name, reference), "DELETE") => {
            Box::pin(manifests::delete(shared, request, name, reference)).await?
        }
        (Endpoint::Uploads(name), "POST") => {
            Box::pin(uploads::begin(shared, request, payload, name)).await?
        }
        (Endpoint::Upload(name, id), "PATCH") => {
            Box::pin(uploads::patch(shared, request, payload, name, *id)).await?
        }
        (Endpoint::Upload(name, id), "PUT") => {
            Box::pin(uploads::put(shared, request, payload, name, *id)).await?
        }
        (Endpoint::Upload(name, id), "GET" | "HEAD") => {
            Box::pin(uploads::status(shared, request, name, *id)).await?
        }
        (Endpoint::Upload(name, id), "DELETE") => {
            Box::pin(uploads::cancel(shared, name, *id)).await?
        }
        // A browser's CORS preflight. The headers that allow the request must come from
        // `http.headers`.
        (endpoint, "OPTIONS") => HttpResponse::Ok()
            .insert_header((header::ALLOW, endpoint.allowed(shared)))
            .finish(),
        (endpoint, method) => {
            return Err(RegistryError::MethodUnknown {
                method: method.chars().take(QUOTED_METHOD_MAX).collect(),
                allowed: endpoint.allowed(shared),
            });
        }
    };
    Ok(response)
}

/// Returns the `Content-Length` of the request, if it has one.
pub(crate) fn content_length(request: &HttpRequest) -> Option<u64> {
    request
        .headers()
        .get(header::CONTENT_LENGTH)?
        .to_str()
        .ok()?
        .parse()
        .ok()
}

/// Returns the client's request ID if it is safe to log, and a new ID otherwise.
pub(crate) fn request_id(headers: &HeaderMap) -> String {
    let given = headers
        .get(REQUEST_ID)
        .and_then(|value| value.to_str().ok());
    let is_plain = |id: &&str| {
        !id.is_empty()
            && id.len() <= REQUEST_ID_BYTES_MAX
            && id.bytes().all(|b| b.is_ascii_graphic())
    };
    given
        .filter(is_plain)
        .map_or_else(|| fresh_id().to_string(), str::to_owned)
}

/// Generates a unique request ID. IDs are not secret, so each thread gets randomness from the OS
/// once rather than per request: a keyed hash of a counter is random enough.
fn fresh_id() -> Uuid {
    thread_local! {
        static SOURCE: (RandomState, Cell<u64>) = (RandomState::new(), Cell::new(0));
    }
    let halves = SOURCE.with(|(keys, counter)| {
        let count = counter.replace(counter.get().wrapping_add(1));
        [0_u8, 1].map(|half| keys.hash_one((half, count)))
    });
    let random = u128::from(halves[0]) << 64 | u128::from(halves[1]);
    uuid::Builder::from_random_bytes(random.to_be_bytes()).into_uuid()
}

/// Percent-decodes a path, so that `sha256%3A…` is also a digest. Returns `None` if an escape is
/// malformed or the result is not UTF-8.
pub(crate) fn percent_decoded(path: &str) -> Option<String> {
    let mut decoded = Vec::with_capacity(path.len());
    let mut bytes = path.bytes();
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            decoded.push(byte);
            continue;
        }
        let digits = [bytes.next()?, bytes.next()?];
        // `from_str_radix` would accept a sign in place of a digit.
        if !digits.iter().all(u8::is_ascii_hexdigit) {
            return None;
        }
        let text = std::str::from_utf8(&digits).ok()?;
        decoded.push(u8::from_str_radix(text, 16).ok()?);
    }
    String::from_utf8(decoded).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_decoded_once() {
        for (path, expected) in [
            ("/v2/a/blobs/sha256%3Aab", Some("/v2/a/blobs/sha256:ab")),
            ("/v2/%2561", Some("/v2/%61")),
            ("/%zz", None),
            ("/%+6", None),
            ("/%f", None),
            ("/%ff", None),
        ] {
            assert_eq!(percent_decoded(path).as_deref(), expected, "{path}");
        }
    }

    #[test]
    fn request_ids_are_safe_to_log() {
        let id_of = |text: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(REQUEST_ID, HeaderValue::from_static(text));
            request_id(&headers)
        };
        assert_eq!(id_of("abc-1"), "abc-1");
        assert_ne!(id_of("a b"), "a b");
        assert_eq!(request_id(&HeaderMap::new()).len(), 36);
    }

    #[test]
    fn fresh_ids_differ_on_every_thread() {
        const EACH: usize = 1_000;
        let some = || (0..EACH).map(|_| fresh_id()).collect::<Vec<_>>();
        let threads = [std::thread::spawn(some), std::thread::spawn(some)];
        let elsewhere = threads.into_iter().flat_map(|ids| ids.join().unwrap());
        let ids: std::collections::HashSet<_> = some().into_iter().chain(elsewhere).collect();
        assert_eq!(ids.len(), 3 * EACH);
        assert!(ids.iter().all(|id| id.get_version_num() == 4));
    }
}
