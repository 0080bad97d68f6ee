//! Requests for cached repositories: fetch what is missing, then use the ordinary handlers.

use roadstead_cluster::boxed;
use std::pin::pin;

use actix_web::body::{BodySize, MessageBody, SizedStream};
use actix_web::http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_RANGE, CONTENT_TYPE, HeaderValue, IF_RANGE, RANGE,
    WARNING,
};
use actix_web::http::{Method, StatusCode};
use actix_web::{HttpMessage, HttpRequest, HttpResponse};
use futures::StreamExt;
use roadstead_base::error::RegistryError;
use roadstead_base::net::agent::Product;
use roadstead_cache::metrics::{BLOB, MANIFEST};
use roadstead_cache::{CachedRepository, Lookup, Resolution, UPSTREAM};
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::read;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_remote::mirror;
use roadstead_remote::sites::STORED;
use tokio::time::timeout_at;

use super::{blobs, lists, manifests, ollama, ranges};
use crate::Shared;
use crate::observed::usage::CacheHit;
use crate::request::routes::Endpoint;
use crate::request::{Query, agent, permits};
use crate::response::{LengthOnly, NO_CACHE, etag_of};

const STALE: HeaderValue =
    HeaderValue::from_static("299 - \"the upstream did not confirm this tag; it may be stale\"");

const GONE: HeaderValue = HeaderValue::from_static(
    "299 - \"this tag is gone from the upstream; the cache keeps it until it is evicted\"",
);

const STALE_LIST: HeaderValue =
    HeaderValue::from_static("299 - \"the upstream did not confirm this list; it may be stale\"");

/// Applies containerd's `ns` parameter. Access rules are checked against the resulting name.
pub(crate) fn apply_namespace(
    shared: &Shared,
    request: &HttpRequest,
    mut endpoint: Endpoint,
) -> Result<Endpoint, RegistryError> {
    use Endpoint as E;
    let Some(namespace) = Query::of(request).given("ns").map(str::to_owned) else {
        return Ok(endpoint);
    };
    let wanted = match &endpoint {
        E::Blob(_, digest) | E::Referrers(_, digest) => Some(Reference::Digest(digest.clone())),
        E::Manifest(_, reference) => Some(reference.clone()),
        _ => None,
    };
    if let E::Blob(name, _)
    | E::Manifest(name, _)
    | E::Tags(name)
    | E::Referrers(name, _)
    | E::Uploads(name) = &mut endpoint
    {
        let (cached, namespace) = (shared.cache.as_ref(), namespace.as_str());
        let local = cached.map_or(Ok(name.clone()), |it| it.local_name(name, namespace));
        let is_cached = |name: &RepositoryName| cached.is_some_and(|it| it.covers(name.as_str()));
        let stored = match &local {
            Ok(local) if is_cached(local) || !request.method().is_safe() => None,
            _ => stored_under(shared, (name, wanted.as_ref()), namespace)?
                .filter(|it| !is_cached(it)),
        };
        *name = stored.map_or(local, Ok)?;
    }
    Ok(endpoint)
}

/// Returns the repository that has the name behind its registry's host, as a bundle brings it from a
/// cache. Returns `None` if the plain name has what is wanted.
fn stored_under(
    shared: &Shared,
    (name, wanted): (&RepositoryName, Option<&Reference>),
    namespace: &str,
) -> Result<Option<RepositoryName>, RegistryError> {
    let names = mirror::candidates(&namespace.to_ascii_lowercase(), name.as_str());
    let Some((plain, others)) = names.split_first() else {
        return Ok(None);
    };
    shared.registry.read_rows(|view| {
        if has(view, plain, wanted)? {
            return Ok(None);
        }
        // If none has the reference, one that exists reports that.
        for wanted in [wanted, None] {
            for stored in others {
                if has(view, stored, wanted)? {
                    return Ok(stored.parse().ok());
                }
            }
        }
        Ok(None)
    })
}

/// Returns whether a repository has a reference, or whether it exists if none is wanted.
fn has(view: &dyn View, name: &str, wanted: Option<&Reference>) -> Result<bool, Fault> {
    Ok(match wanted {
        Some(Reference::Tag(tag)) => read::tag(view, name, tag.as_str())?.is_some(),
        Some(Reference::Digest(digest)) => {
            read::manifest(view, name, digest.as_str())?.is_some()
                || read::blob(view, name, digest.as_str())?.is_some()
        }
        None => read::repository(view, name)?.is_some(),
    })
}

/// Returns the cached repository that a request addresses, if any.
#[boxed(?Send)]
pub async fn target(
    shared: &Shared,
    request: &HttpRequest,
    endpoint: &Endpoint,
) -> Result<Option<CachedRepository>, RegistryError> {
    use Endpoint as E;
    if let Some(cache) = &shared.cache
        && request.method() != Method::OPTIONS
        && let E::Blob(name, _)
        | E::Manifest(name, _)
        | E::Tags(name)
        | E::Referrers(name, _)
        | E::Sync(name, _)
        | E::Uploads(name)
        | E::Upload(name, _) = endpoint
        && cache.covers(name.as_str())
        && !(request.method().is_safe() && request.headers().contains_key(STORED))
    {
        return Box::pin(cache.current_repository(name)).await;
    }
    Ok(None)
}

#[boxed(?Send)]
pub async fn serve(
    shared: &Shared,
    request: &HttpRequest,
    endpoint: &Endpoint,
    cached: &CachedRepository,
) -> Result<HttpResponse, RegistryError> {
    match dispatch(shared, request, endpoint, cached).await {
        // A 503 would make the command wait with all its other images.
        Err(error @ RegistryError::Unavailable { what: UPSTREAM, .. })
            if matches!(
                agent::of(request).product,
                Product::Bundle | Product::HarborImport
            ) =>
        {
            Ok(crate::response::error::bad_gateway(&error))
        }
        response => response,
    }
}

async fn dispatch(
    shared: &Shared,
    request: &HttpRequest,
    endpoint: &Endpoint,
    cached: &CachedRepository,
) -> Result<HttpResponse, RegistryError> {
    // The check of a Harbor import asks what the upstream still has, whatever is stored here.
    let is_check = agent::of(request).product == Product::HarborImport;
    match (endpoint, request.method().as_str()) {
        (Endpoint::Manifest(_, Reference::Digest(digest)), "GET" | "HEAD") if is_check => {
            Box::pin(cached.confirm_manifest(digest)).await?;
            let mut response = HttpResponse::NoContent();
            Ok(response.insert_header((CACHE_CONTROL, "no-store")).finish())
        }
        (Endpoint::Manifest(_, reference), "GET" | "HEAD") => {
            match manifest(shared, request, cached, reference).await {
                // An upstream that denies access looks the same as one that deleted the image.
                Err(RegistryError::ManifestUnknown(_)) if super::sites::checks_absence(request) => {
                    Ok(super::sites::unconfirmed_absence())
                }
                response => response,
            }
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
            let is_stale = Query::of(request).get("last").is_none()
                && cached.refresh_referrers(subject).await? == Lookup::Stale;
            let mut response = lists::referrers(shared, request, name, subject).await?;
            if is_stale {
                response.headers_mut().append(WARNING, STALE_LIST);
            }
            Ok(response)
        }
        (Endpoint::Tags(name), _) => {
            let is_later_page = Query::of(request).given("last").is_some();
            let tags = match is_check {
                true => Box::pin(cached.upstream_tags(false)).await?,
                false => Box::pin(cached.listed_tags(is_later_page)).await?,
            };
            if let Some(tags) = tags {
                return lists::tags_from(shared, request, name, &tags);
            }
            let mut response = lists::tags(shared, request, name).await?;
            response.headers_mut().append(WARNING, STALE_LIST);
            Ok(response)
        }
        // Only the upstream knows what the repository has.
        (Endpoint::Sync(..), _) => Ok(super::sync::respond(())),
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
        let Resolution { lookup, newer } = cached.refresh_manifest(reference).await?;
        let newer = newer.map(Reference::Digest);
        let served = newer.as_ref().unwrap_or(reference);
        let mut response = match Box::pin(gated(shared, request, cached, served, lookup)).await {
            // The manifest was evicted after the refresh, so retry once.
            Err(RegistryError::ManifestUnknown(_)) if std::mem::take(&mut may_retry) => continue,
            response => response?,
        };
        if response.status().as_u16() >= 400 {
            return Ok(response);
        }
        if newer.is_some() {
            let no_cache = HeaderValue::from_static(NO_CACHE);
            response.headers_mut().insert(CACHE_CONTROL, no_cache);
        }
        match lookup {
            Lookup::Stale => response.headers_mut().append(WARNING, STALE),
            Lookup::Gone => response.headers_mut().append(WARNING, GONE),
            Lookup::Hit | Lookup::Fetched => {}
        }
        cached.counters().served(
            MANIFEST,
            lookup,
            if is_head { 0 } else { length(&response) },
        );
        return Ok(response);
    }
}

/// Serves a stored manifest, after fetching the signatures that its rules require.
async fn gated(
    shared: &Shared,
    request: &HttpRequest,
    cached: &CachedRepository,
    reference: &Reference,
    lookup: Lookup,
) -> Result<HttpResponse, RegistryError> {
    let respond = async || {
        if request.method() == Method::HEAD {
            manifests::head(shared, request, cached.name(), reference).await
        } else {
            manifests::get(shared, request, cached.name(), reference).await
        }
    };
    let mut prefetch = pin!(shared.gate.prefetch(cached, reference));
    let prefetched = match timeout_at(cached.deadline(), &mut prefetch).await {
        Ok(prefetched) => prefetched,
        Err(_) if lookup == Lookup::Fetched => prefetch.await,
        // Cached content waits longer only if it would be denied without the signatures.
        Err(_) => match respond().await {
            Err(RegistryError::Denied(_)) => prefetch.await,
            response => return response,
        },
    };
    match respond().await {
        Err(denial @ RegistryError::Denied(_)) => prefetched.and(Err(denial)),
        response => response,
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
    // A fetch records its own pull, once the blob is stored.
    if lookup == Lookup::Hit && !shared.is_watcher(request) {
        cached.record_blob_pull(digest);
    }
    if lookup == Lookup::Hit {
        request.extensions_mut().insert(CacheHit);
    }
    cached.counters().served(BLOB, lookup, length(&response));
    Ok(response)
}

async fn missing_blob(
    shared: &Shared,
    request: &HttpRequest,
    cached: &CachedRepository,
    digest: &Digest,
) -> Result<HttpResponse, RegistryError> {
    let headers = request.headers();
    let is_current = headers
        .get(IF_RANGE)
        .is_none_or(|value| value.as_bytes() == etag_of(digest.as_str()).as_bytes());
    let wanted = headers.get(RANGE).and_then(|value| value.to_str().ok());
    let wanted = wanted.filter(|range| is_current && *range != "bytes=0-");
    let incoming = cached.begin_blob(digest, wanted.is_some(), blobs::is_leased(request));
    if let Some(incoming) = incoming.await? {
        let size = incoming.size;
        // A request for several ranges gets the whole blob, as RFC 9110 allows.
        let part = match ranges::parse(wanted.unwrap_or_default(), size)?.as_slice() {
            [range] => Some(range.clone()),
            _ => None,
        };
        let range = part.clone().unwrap_or(0..size);
        let length = range.end - range.start;
        // Ollama waits only 30 seconds for the headers, and does not read this body.
        let chunks = if part.is_none() && ollama::is_client(request) {
            Some(incoming.read_when_stored())
        } else {
            incoming.read(range).await?
        };
        if let Some(chunks) = chunks {
            let slot =
                permits::acquire(&shared.streaming_permits, 1, "blobs that are read").await?;
            let chunks = chunks.inspect(move |_| {
                let _held = &slot;
            });
            let mut response = blob_response(digest, SizedStream::new(length, chunks));
            // A cache below this one would request parts, which this one would fetch a second time.
            response.headers_mut().remove(ACCEPT_RANGES);
            if let Some(part) = part {
                let range = format!("bytes {}-{}/{size}", part.start, part.end - 1);
                let range = HeaderValue::try_from(range)
                    .map_err(|error| RegistryError::internal(error.to_string()))?;
                *response.status_mut() = StatusCode::PARTIAL_CONTENT;
                let headers = response.headers_mut();
                headers.insert(CONTENT_RANGE, range);
                // The bytes are not verified yet, so an HTTP cache must not keep them.
                headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
            }
            return Ok(response);
        }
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
