//! Handlers that read and delete blobs (end-2 and end-10).

use actix_web::http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_RANGE, CONTENT_TYPE, ETAG, IF_NONE_MATCH, IF_RANGE,
    LOCATION, RANGE,
};
use actix_web::{HttpMessage, HttpRequest, HttpResponse, HttpResponseBuilder};
use futures::{FutureExt, future};
use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_proto::{Digest, RepositoryName};
use roadstead_registry::{Client, OpenBlob};
use tokio::sync::OwnedSemaphorePermit;

use super::{ollama, ranges};
use crate::Shared;
use crate::observed::usage::Redirected;
use crate::request::permits;
use crate::response::{CONTENT_DIGEST, IMMUTABLE, LengthOnly, StreamedBlob, etag_matches, etag_of};
use crate::transport::file_body::FileBody;
use crate::transport::lane::Lane;

pub(super) fn with_headers(
    mut response: HttpResponseBuilder,
    digest: &Digest,
) -> HttpResponseBuilder {
    response
        .insert_header((CONTENT_DIGEST, digest.as_str()))
        .insert_header((ETAG, etag_of(digest.as_str())))
        .insert_header((CACHE_CONTROL, IMMUTABLE))
        .insert_header((ACCEPT_RANGES, "bytes"));
    response
}

/// Marks a request for a blob of a scan job whose lease has been checked.
pub struct Leased;

pub(super) fn is_leased(request: &HttpRequest) -> bool {
    request.extensions().contains::<Leased>()
}

/// Returns the size of a blob that the client may pull.
async fn stat(
    shared: &Shared,
    name: &RepositoryName,
    digest: &Digest,
) -> Result<u64, RegistryError> {
    let size = shared.registry.stat_blob(name, digest).await?;
    shared.registry.pull_rules().check_digest(name, digest)?;
    Ok(size)
}

/// Handles `HEAD` for a blob (end-2).
pub(crate) async fn head(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    digest: &Digest,
) -> Result<HttpResponse, RegistryError> {
    let size = stat(shared, name, digest).await?;
    if etag_matches(request.headers().get(IF_NONE_MATCH), digest.as_str()) {
        return Ok(with_headers(HttpResponse::NotModified(), digest).finish());
    }
    let mut response = with_headers(HttpResponse::Ok(), digest);
    response.insert_header((CONTENT_TYPE, "application/octet-stream"));
    Ok(response.body(LengthOnly(size)))
}

/// Handles `GET` for a blob (end-2). Serves the blob or the requested ranges, or redirects to the
/// store.
#[boxed(?Send)]
pub async fn get(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    digest: &Digest,
) -> Result<HttpResponse, RegistryError> {
    let headers = request.headers();
    if etag_matches(headers.get(IF_NONE_MATCH), digest.as_str()) {
        stat(shared, name, digest).await?;
        return Ok(with_headers(HttpResponse::NotModified(), digest).finish());
    }
    let wanted = headers.get(RANGE).and_then(|value| value.to_str().ok());
    // If `If-Range` has a different or weak entity tag, serve the whole blob (RFC 9110, 13.1.5).
    let is_current = headers
        .get(IF_RANGE)
        .is_none_or(|value| value.as_bytes() == etag_of(digest.as_str()).as_bytes());
    let wanted = wanted.filter(|_| is_current);
    let ranges_of = |size| ranges::parse(wanted.unwrap_or_default(), size);
    let pick = |size| ranges_of(size).map(|ranges| ranges.into_iter().next());
    let has_several = wanted.is_some_and(|header| header.contains(','));
    let lane = request.conn_data::<Lane>().filter(|_| !has_several);
    let streaming_permit = streaming_permit(shared, lane).await?;
    // As in Distribution, forwarding headers count: they only select between CDN and store.
    let forwarded = request
        .headers()
        .get("x-forwarded-for")
        .and_then(|value| value.to_str().ok()?.split(',').next()?.trim().parse().ok());
    let client = Client {
        address: forwarded.or_else(|| Some(request.peer_addr()?.ip())),
        lists_ranges: has_several,
        is_leased: is_leased(request),
        refuses_redirect: false,
    };
    let open = |client| shared.registry.open_blob(client, name, digest, pick);
    let opened = match open(client).await? {
        OpenBlob::Elsewhere(url, _) if ollama::would_follow(shared, request, &url) => {
            let client = Client {
                refuses_redirect: true,
                ..client
            };
            Box::pin(open(client)).await?
        }
        opened => opened,
    };
    let (size, reader) = match opened {
        OpenBlob::Here { size, reader } => (size, reader),
        OpenBlob::Elsewhere(url, size) => {
            let range = pick(size).ok().flatten().unwrap_or(0..size);
            let bytes = Redirected(range.end - range.start);
            request.extensions_mut().insert(bytes);
            // The URL grants access to the blob until it expires, so no cache may store it.
            return Ok(HttpResponse::TemporaryRedirect()
                .insert_header((LOCATION, url.as_str()))
                .insert_header((CONTENT_DIGEST, digest.as_str()))
                .insert_header((CACHE_CONTROL, "no-store"))
                .finish());
        }
    };
    let ranges = ranges_of(size)?;
    if ranges.len() > 1 {
        let mut parts = vec![future::ok(reader).boxed()];
        parts.extend(Box::pin(shared.registry.read_ranges(name, digest, &ranges[1..])).await?);
        let response = with_headers(HttpResponse::PartialContent(), digest);
        return Ok(ranges::multipart(
            response,
            size,
            ranges.into_iter().zip(parts),
            streaming_permit,
        ));
    }
    let range = reader.range();
    let mut response = if ranges.len() == 1 {
        let mut response = HttpResponse::PartialContent();
        let last = range.end - 1;
        response.insert_header((
            CONTENT_RANGE,
            format!("bytes {}-{last}/{size}", range.start),
        ));
        with_headers(response, digest)
    } else {
        with_headers(HttpResponse::Ok(), digest)
    };
    response.insert_header((CONTENT_TYPE, "application/octet-stream"));
    let length = range.end - range.start;
    let Some((lane, region)) = lane.filter(|_| length > 0).zip(reader.file()) else {
        let body = StreamedBlob::new(length, reader.into_chunks(), streaming_permit);
        return Ok(response.body(body));
    };
    let body = FileBody::new(lane.clone(), region, reader, !shared.registry.has_files());
    let sent = body.sent();
    let mut response = response.no_chunking(length).body(body);
    response.extensions_mut().insert(sent);
    Ok(response)
}

/// Acquires a streaming permit. Responses that the connection sends directly from a file need none.
async fn streaming_permit(
    shared: &Shared,
    lane: Option<&Lane>,
) -> Result<Option<OwnedSemaphorePermit>, RegistryError> {
    if lane.is_some() && shared.registry.has_files() {
        return Ok(None);
    }
    let streaming_permit = permits::acquire(&shared.streaming_permits, 1, "blobs that are read");
    streaming_permit.await.map(Some)
}

/// Handles `DELETE` for a blob (end-10).
pub(crate) async fn delete(
    shared: &Shared,
    name: &RepositoryName,
    digest: &Digest,
) -> Result<HttpResponse, RegistryError> {
    shared.registry.delete_blob(name, digest).await?;
    Ok(HttpResponse::Accepted()
        .insert_header((CONTENT_DIGEST, digest.as_str()))
        .finish())
}
