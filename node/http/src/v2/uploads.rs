//! Handlers for blob uploads (end-4, end-5, end-6, end-11, end-13 and end-14).

use actix_web::dev::Payload;
use actix_web::http::header::{CONTENT_RANGE, LOCATION, RANGE};
use actix_web::{HttpRequest, HttpResponse, HttpResponseBuilder};
use roadstead_base::error::RegistryError;
use roadstead_proto::{Algorithm, ContentRange, Digest, RepositoryName, UploadId};

use crate::body::drain;
use crate::request::{Query, content_length};
use crate::response::{CONTENT_DIGEST, UPLOAD_UUID, range_of};
use crate::{Shared, guard};

/// Builds a response with the headers that the client needs to continue the upload.
fn progress(
    mut response: HttpResponseBuilder,
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    id: UploadId,
    offset: u64,
) -> HttpResponse {
    response
        .insert_header((LOCATION, shared.locations.upload(request, name, id)))
        .insert_header((RANGE, range_of(offset)))
        .insert_header((UPLOAD_UUID, id.to_string()))
        .finish()
}

fn created(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    digest: &Digest,
) -> HttpResponse {
    HttpResponse::Created()
        .insert_header((LOCATION, shared.locations.blob(request, name, digest)))
        .insert_header((CONTENT_DIGEST, digest.as_str()))
        .finish()
}

/// Starts an upload, or completes it immediately by a mount or a monolithic upload (end-4a, end-4b,
/// end-4c and end-11).
pub(crate) async fn begin(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    name: &RepositoryName,
) -> Result<HttpResponse, RegistryError> {
    let principal = guard::principal(request)?;
    let push = shared.registry.push_as(&principal)?;
    let metadata = shared.registry.metadata();
    principal.record_upload(metadata, name.as_str()).await?;
    let query = Query::of(request);
    // A mount that cannot succeed starts an upload instead.
    if let Some(Ok(digest)) = query.get("mount").map(str::parse::<Digest>)
        && let Ok(from) = query.get("from").map(str::parse).transpose()
    {
        let sources = shared.registry.mount_sources(&principal, &digest, from);
        for from in sources.await? {
            if push.mount_blob(name, &digest, Some(&from)).await? {
                return Ok(created(shared, request, name, &digest));
            }
        }
    }
    let algorithm = match query.get("digest-algorithm") {
        Some(text) => text.parse()?,
        None => Algorithm::default(),
    };
    let uploads = push.uploads();
    if let Some(digest) = query.given("digest") {
        // end-4b: the whole blob in one request.
        let digest: Digest = digest.parse()?;
        shared.registry.check_before_push(&digest).await?;
        let length = content_length(request);
        let work = |chunk| uploads.commit_monolithic(name, &digest, chunk);
        let room = shared.registry.room(name, None, Some(&digest))?;
        shared.pump.run(payload, room, None, length, work).await?;
        return Ok(created(shared, request, name, &digest));
    }
    let id = uploads.begin(name, algorithm).await?;
    drain(payload).await;
    Ok(progress(
        HttpResponse::Accepted(),
        shared,
        request,
        name,
        id,
        0,
    ))
}

/// Appends a chunk to an upload (end-5).
pub(crate) async fn patch(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    name: &RepositoryName,
    id: UploadId,
) -> Result<HttpResponse, RegistryError> {
    let principal = guard::principal(request)?;
    let push = shared.registry.push_as(&principal)?;
    let (start, length) = declared_range(request)?;
    let uploads = push.uploads();
    let work = |chunk| uploads.append(name, id, chunk);
    let room = shared.registry.room(name, Some(id), None)?;
    let offset = shared.pump.run(payload, room, start, length, work).await?;
    Ok(progress(
        HttpResponse::Accepted(),
        shared,
        request,
        name,
        id,
        offset,
    ))
}

/// Appends the final chunk, if there is one, and commits the upload as a blob (end-6).
pub(crate) async fn put(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    name: &RepositoryName,
    id: UploadId,
) -> Result<HttpResponse, RegistryError> {
    let principal = guard::principal(request)?;
    let push = shared.registry.push_as(&principal)?;
    let query = Query::of(request);
    let digest = query
        .get("digest")
        .ok_or(RegistryError::ParameterMissing("digest"))?;
    let digest: Digest = digest.parse()?;
    let (start, length) = declared_range(request)?;
    shared.registry.check_before_push(&digest).await?;
    let uploads = push.uploads();
    let work = |chunk| uploads.commit(name, id, &digest, chunk);
    let room = shared.registry.room(name, Some(id), Some(&digest))?;
    shared.pump.run(payload, room, start, length, work).await?;
    Ok(created(shared, request, name, &digest))
}

/// Reports the offset of an upload (end-13).
pub(crate) async fn status(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    id: UploadId,
) -> Result<HttpResponse, RegistryError> {
    let offset = shared.registry.upload_offset(name, id).await?;
    Ok(progress(
        HttpResponse::NoContent(),
        shared,
        request,
        name,
        id,
        offset,
    ))
}

/// Cancels an upload (end-14).
pub(crate) async fn cancel(
    shared: &Shared,
    name: &RepositoryName,
    id: UploadId,
) -> Result<HttpResponse, RegistryError> {
    shared.registry.cancel_upload(name, id).await?;
    Ok(HttpResponse::NoContent()
        .insert_header((UPLOAD_UUID, id.to_string()))
        .finish())
}

/// Returns the chunk's declared start offset and length. Fails if `Content-Range` and
/// `Content-Length` disagree.
fn declared_range(request: &HttpRequest) -> Result<(Option<u64>, Option<u64>), RegistryError> {
    let length = content_length(request);
    let Some(range) = request.headers().get(CONTENT_RANGE) else {
        return Ok((None, length));
    };
    let range: ContentRange = range.to_str().unwrap_or_default().parse()?;
    match length {
        Some(actual) if actual != range.length() => Err(RegistryError::SizeMismatch {
            expected: range.length(),
            actual,
        }),
        _ => Ok((Some(range.start), Some(range.length()))),
    }
}
