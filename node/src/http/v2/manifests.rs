//! Handlers for manifests and tags (end-3, end-7 and end-9).

use actix_web::dev::Payload;
use actix_web::http::Method;
use actix_web::http::header::{
    CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH, LOCATION, USER_AGENT,
};
use actix_web::{HttpRequest, HttpResponse, HttpResponseBuilder};
use roadstead_proto::{MediaType, Reference, RepositoryName, Tag};

use super::sites;
use crate::error::RegistryError;
use crate::error::limits::TAGS_PER_PUT_MAX;
use crate::http::Shared;
use crate::http::body::read_manifest;
use crate::http::guard;
use crate::http::limits::ANSWER_PIECE_BYTES;
use crate::http::request::{Query, content_length};
use crate::http::response::{
    CONTENT_DIGEST, IMMUTABLE, LargeBody, LengthOnly, MAY_BE_OLD, NO_CACHE, OCI_SUBJECT, OCI_TAG,
    etag_matches, etag_of,
};
use crate::http::room;
use crate::registry::{StoredManifest, replicas};
use crate::signatures::Pull;

/// Applies the signature rules, records the pull, and returns the response's `Cache-Control` value.
async fn admit(
    shared: &Shared,
    request: &HttpRequest,
    repository: &RepositoryName,
    reference: &Reference,
    found: &StoredManifest,
) -> Result<&'static str, RegistryError> {
    let user_agent = request.headers().get(USER_AGENT);
    let pull = Pull {
        repository,
        reference,
        digest: &found.digest,
        principal: &guard::principal(request)?,
        user_agent: user_agent
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default(),
        is_head: request.method() == Method::HEAD,
    };
    let has_rules = shared.signatures.check(&pull).await?;
    if sites::is_pull(request) {
        let pulls = shared.registry.pulls();
        pulls.record(repository.as_str(), &found.digest);
    }
    // A shared cache must not reuse a decision for another client or a later policy.
    Ok(match reference {
        Reference::Digest(_) if !has_rules => IMMUTABLE,
        _ => NO_CACHE,
    })
}

fn with_headers(
    mut response: HttpResponseBuilder,
    reference: &Reference,
    found: &StoredManifest,
    caching: &'static str,
) -> HttpResponseBuilder {
    response
        .insert_header((CONTENT_DIGEST, found.digest.as_str()))
        .insert_header((ETAG, etag_of(&found.digest)))
        .insert_header((CACHE_CONTROL, caching))
        // Serve the media type that was pushed, regardless of `Accept`.
        .insert_header((CONTENT_TYPE, found.media_type.as_str()));
    if found.is_local && matches!(reference, Reference::Tag(_)) {
        response.insert_header(MAY_BE_OLD);
    }
    response
}

/// Handles `HEAD` for a manifest (end-3).
pub(crate) async fn head(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<HttpResponse, RegistryError> {
    if let Some(response) = sites::expiry(shared, request, name, reference).await? {
        return Ok(response);
    }
    let found = shared.registry.stat_manifest(name, reference).await?;
    let caching = admit(shared, request, name, reference, &found).await?;
    if etag_matches(request.headers().get(IF_NONE_MATCH), &found.digest) {
        return Ok(with_headers(HttpResponse::NotModified(), reference, &found, caching).finish());
    }
    let mut response = with_headers(HttpResponse::Ok(), reference, &found, caching);
    sites::describe(
        shared,
        request,
        (name, reference, &found.digest),
        &mut response,
    )?;
    Ok(response.body(LengthOnly(found.size)))
}

/// Handles `GET` for a manifest (end-3).
pub(crate) async fn get(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<HttpResponse, RegistryError> {
    const SMALL: u64 = ANSWER_PIECE_BYTES as u64;
    let registry = &shared.registry;
    let found = registry.manifest(name, reference, SMALL).await;
    if matches!(found, Err(RegistryError::ManifestUnknown(_)))
        && sites::checks_absence(request)
        && !registry
            .read_local(|view| replicas::confirms_absence(view, name.as_str(), reference))?
    {
        return Ok(sites::unconfirmed_absence());
    }
    let found = found?;
    let caching = admit(shared, request, name, reference, &found).await?;
    if etag_matches(request.headers().get(IF_NONE_MATCH), &found.digest) {
        return Ok(with_headers(HttpResponse::NotModified(), reference, &found, caching).finish());
    }
    if found.size <= SMALL {
        let mut response = with_headers(HttpResponse::Ok(), reference, &found, caching);
        return Ok(response.body(found.body));
    }
    // Reserve memory before reading the body, so that waiting requests do not hold their bodies.
    let room = room::take(&shared.answer_room, found.size, "manifests").await?;
    // The tag may have moved during the wait.
    let admitted = found.digest;
    let found = registry.manifest(name, reference, u64::MAX).await?;
    if found.digest != admitted {
        admit(shared, request, name, reference, &found).await?;
    }
    let mut response = with_headers(HttpResponse::Ok(), reference, &found, caching);
    Ok(response.body(LargeBody::new(found.body, room)))
}

/// Handles `PUT` for a manifest (end-7a and end-7b).
pub(crate) async fn put(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<HttpResponse, RegistryError> {
    shared.registry.check_push()?;
    let query = Query::of(request);
    let mut asked: Vec<Tag> = Vec::new();
    for text in query.all("tag") {
        let tag = text.parse()?;
        if !asked.contains(&tag) {
            asked.push(tag);
        }
        if asked.len() > TAGS_PER_PUT_MAX {
            return Err(RegistryError::TooManyTags(query.all("tag").count()));
        }
    }
    let mut tags = asked.clone();
    let expected = match reference {
        Reference::Tag(tag) => {
            if !tags.contains(tag) {
                tags.push(tag.clone());
            }
            None
        }
        Reference::Digest(digest) => Some(digest),
    };
    let provenance = sites::provenance(request)?;
    let declared = declared_type(request)?;
    let room = &shared.manifest_room;
    let (body, coming) = read_manifest(payload, content_length(request), room).await?;
    let _room = room.at_work(&body).await?;
    drop(coming);
    let is_granted = |class: &str| {
        guard::principal(request).is_ok_and(|it| it.may_push_class(name.as_str(), class))
    };
    shared
        .registry
        .policy()
        .check_class(&body, declared.as_ref(), is_granted)?;
    let registry = &shared.registry;
    let pushed = registry
        .put_manifest_from(provenance, name, expected, &tags, declared.as_ref(), body)
        .await?;
    let mut response = HttpResponse::Created();
    response
        .insert_header((
            LOCATION,
            shared.locations.manifest(request, name, &pushed.digest),
        ))
        .insert_header((CONTENT_DIGEST, pushed.digest.as_str()));
    if let Some(subject) = &pushed.subject {
        response.insert_header((OCI_SUBJECT, subject.as_str()));
    }
    for tag in &asked {
        response.append_header((OCI_TAG, tag.as_str()));
    }
    Ok(response.finish())
}

/// Handles `DELETE` for a manifest or tag (end-9).
pub(crate) async fn delete(
    shared: &Shared,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<HttpResponse, RegistryError> {
    shared.registry.policy().check_delete()?;
    shared.registry.delete_manifest(name, reference).await?;
    Ok(HttpResponse::Accepted().finish())
}

fn declared_type(request: &HttpRequest) -> Result<Option<MediaType>, RegistryError> {
    let Some(value) = request.headers().get(CONTENT_TYPE) else {
        return Ok(None);
    };
    let text = value.to_str().unwrap_or("(not text)");
    let parsed = text.parse::<MediaType>();
    parsed
        .map(Some)
        .map_err(|error| RegistryError::ManifestForbidden(error.to_string()))
}
