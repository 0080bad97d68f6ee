//! Requests for cached repositories: fetch what is missing, then use the ordinary handlers.

use actix_web::body::{BodySize, MessageBody, SizedStream};
use actix_web::http::Method;
use actix_web::http::header::{CONTENT_TYPE, HeaderValue, RANGE, WARNING};
use actix_web::{HttpRequest, HttpResponse};
use futures::StreamExt;
use roadstead_proto::{Digest, Reference};

use super::{blobs, lists, manifests};
use crate::error::RegistryError;
use crate::http::request::Query;
use crate::http::response::LengthOnly;
use crate::http::routes::Endpoint;
use crate::http::{Shared, room};
use crate::proxy::metrics::{BLOB, MANIFEST};
use crate::proxy::{CachedRepository, Lookup};

const STALE: HeaderValue =
    HeaderValue::from_static("299 - \"the upstream did not confirm this tag; it may be stale\"");

/// Applies containerd's `ns` parameter. Access rules are checked against the resulting name.
pub(in crate::http) fn apply_namespace(
    shared: &Shared,
    request: &HttpRequest,
    mut endpoint: Endpoint,
) -> Result<Endpoint, RegistryError> {
    use Endpoint as E;
    if let Some(cache) = &shared.cache
        && let E::Blob(name, _)
        | E::Manifest(name, _)
        | E::Tags(name)
        | E::Referrers(name, _)
        | E::Uploads(name) = &mut endpoint
        && let Some(namespace) = Query::of(request).given("ns")
    {
        *name = cache.local_name(name, namespace)?;
    }
    Ok(endpoint)
}

/// The cached repository that a request is for, if any.
pub(in crate::http) fn target(
    shared: &Shared,
    request: &HttpRequest,
    endpoint: &Endpoint,
) -> Option<CachedRepository> {
    use Endpoint as E;
    let cache = shared
        .cache
        .as_ref()
        .filter(|_| request.method() != Method::OPTIONS)?;
    match endpoint {
        E::Blob(name, _)
        | E::Manifest(name, _)
        | E::Tags(name)
        | E::Referrers(name, _)
        | E::Uploads(name)
        | E::Upload(name, _) => cache.repository(name),
        _ => None,
    }
}

pub(in crate::http) async fn serve(
    shared: &Shared,
    request: &HttpRequest,
    endpoint: &Endpoint,
    cached: &CachedRepository,
) -> Result<HttpResponse, RegistryError> {
    match (endpoint, request.method().as_str()) {
        (Endpoint::Manifest(_, reference), "GET" | "HEAD") => {
            manifest(shared, request, cached, reference).await
        }
        (Endpoint::Blob(_, digest), "GET") => blob(shared, request, cached, digest).await,
        (Endpoint::Blob(name, digest), "HEAD") => {
            match blobs::head(shared, request, name, digest).await {
                Err(RegistryError::BlobUnknown(_)) => Ok(blob_response(
                    digest,
                    LengthOnly(cached.upstream_blob_size(digest).await?),
                )),
                response => response,
            }
        }
        (Endpoint::Referrers(name, subject), _) => {
            if Query::of(request).get("last").is_none() {
                cached.refresh_referrers(subject).await?;
            }
            lists::referrers(shared, request, name, subject).await
        }
        (Endpoint::Tags(name), _) => match cached.upstream_tags().await {
            Ok(tags) => lists::tags_from(shared, request, name, &tags),
            Err(error) => match lists::tags(shared, request, name).await {
                Err(RegistryError::NameUnknown(_)) => Err(error),
                response => response,
            },
        },
        _ => Err(RegistryError::CacheReadOnly),
    }
}

async fn manifest(
    shared: &Shared,
    request: &HttpRequest,
    cached: &CachedRepository,
    reference: &Reference,
) -> Result<HttpResponse, RegistryError> {
    let is_head = request.method() == Method::HEAD;
    let mut may_retry = true;
    loop {
        let lookup = cached.refresh_manifest(reference).await?;
        let prefetched = Box::pin(shared.signatures.prefetch(cached, reference)).await;
        let response = if is_head {
            manifests::head(shared, request, cached.name(), reference).await
        } else {
            manifests::get(shared, request, cached.name(), reference).await
        };
        let mut response = match response {
            Err(denial @ RegistryError::Denied(_)) => return prefetched.and(Err(denial)),
            // It was evicted in between.
            Err(RegistryError::ManifestUnknown(_)) if std::mem::take(&mut may_retry) => continue,
            response => response?,
        };
        if lookup == Lookup::Stale {
            response.headers_mut().append(WARNING, STALE);
        }
        cached.counters().served(
            MANIFEST,
            lookup,
            if is_head { 0 } else { length(&response) },
        );
        return Ok(response);
    }
}

async fn blob(
    shared: &Shared,
    request: &HttpRequest,
    cached: &CachedRepository,
    digest: &Digest,
) -> Result<HttpResponse, RegistryError> {
    let (response, lookup) = match blobs::get(shared, request, cached.name(), digest).await {
        Err(RegistryError::BlobUnknown(_) | RegistryError::BlobDamaged { .. }) => (
            missing_blob(shared, request, cached, digest).await?,
            Lookup::Fetched,
        ),
        response => (response?, Lookup::Hit),
    };
    cached.counters().served(BLOB, lookup, length(&response));
    Ok(response)
}

async fn missing_blob(
    shared: &Shared,
    request: &HttpRequest,
    cached: &CachedRepository,
    digest: &Digest,
) -> Result<HttpResponse, RegistryError> {
    if request
        .headers()
        .get(RANGE)
        .is_some_and(|range| range != "bytes=0-")
    {
        // A part is known to be correct only when the whole has been checked.
        cached.store_blob(digest).await?;
    } else if let Some(incoming) = cached.stream_blob(digest).await? {
        let slot = room::take(&shared.chunk_places, 1, "blobs that are read").await?;
        let chunks = incoming.chunks.inspect(move |_| {
            let _held = &slot;
        });
        return Ok(blob_response(
            digest,
            SizedStream::new(incoming.size, chunks),
        ));
    }
    blobs::get(shared, request, cached.name(), digest).await
}

fn blob_response(digest: &Digest, body: impl MessageBody + 'static) -> HttpResponse {
    blobs::with_headers(HttpResponse::Ok(), digest)
        .insert_header((CONTENT_TYPE, "application/octet-stream"))
        .body(body)
}

fn length(response: &HttpResponse) -> u64 {
    let declared = || {
        response
            .headers()
            .get("content-length")?
            .to_str()
            .ok()?
            .parse()
            .ok()
    };
    match response.body().size() {
        BodySize::Sized(size) => size,
        BodySize::None | BodySize::Stream => declared().unwrap_or(0),
    }
}
