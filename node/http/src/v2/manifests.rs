//! Handlers for manifests and tags (end-3, end-7 and end-9).

use actix_web::dev::Payload;
use actix_web::http::Method;
use actix_web::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH, LOCATION};
use actix_web::{HttpRequest, HttpResponse, HttpResponseBuilder};
use roadstead_base::error::RegistryError;
use roadstead_base::error::limits::TAGS_PER_PUT_MAX;
use roadstead_base::net::agent::Product;
use roadstead_config::Action;
use roadstead_gate::PullError;
use roadstead_gate::manifest_pull::{PullRequest, Pulled};
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::{MediaType, Reference, RepositoryName, Tag, platform};

use super::sites;
use crate::body::read_manifest;
use crate::limits::RESPONSE_PIECE_BYTES;
use crate::observed::events;
use crate::request::routes::Endpoint;
use crate::request::{Query, agent, content_length, permits};
use crate::response::{
    CONTENT_DIGEST, IMMUTABLE, LargeBody, LengthOnly, NO_CACHE, OCI_SUBJECT, OCI_TAG,
    STALE_WARNING, etag_matches, etag_of,
};
use crate::{Shared, guard};

/// The size up to which a manifest is read without reserving memory first.
const SMALL_BYTES: u64 = RESPONSE_PIECE_BYTES as u64;

/// Pulls a manifest for the request's client. See [`Puller::pull`](roadstead_gate::manifest_pull::Puller::pull).
async fn pull(
    shared: &Shared,
    request: &HttpRequest,
    repository: &RepositoryName,
    reference: &Reference,
) -> Result<Pulled, PullError> {
    let accepted = request.headers().get_all(ACCEPT);
    let accepted = accepted.flat_map(|it| it.as_bytes().split(|byte| *byte == b','));
    let (named, has_wildcard) = accepted.fold((0_usize, false), |(named, has_wildcard), it| {
        let is_wildcard = it.contains(&b'*');
        (
            named + usize::from(!is_wildcard),
            has_wildcard || is_wildcard,
        )
    });
    let agent = agent::of(request);
    let is_engine = agent.product == Product::Engine;
    let engine = is_engine.then(|| Box::new(events::caller(shared, request, "")));
    let pull = PullRequest {
        repository,
        reference,
        principal: &guard::principal(request)?,
        agent,
        engine: engine.as_deref(),
        accepts_one: named <= 1 && has_wildcard,
        body_max: (request.method() != Method::HEAD).then_some(SMALL_BYTES),
        is_recorded: sites::is_pull(request) && !shared.is_watcher(request),
    };
    shared.puller.pull(&pull).await
}

/// Converts the error of a pull. Like a denial, waiting first challenges an anonymous client.
fn refuse(
    shared: &Shared,
    request: &HttpRequest,
    (name, reference): (&RepositoryName, &Reference),
    error: PullError,
) -> Result<HttpResponse, RegistryError> {
    match error {
        PullError::Registry(error) => Err(error),
        PullError::Waiting(message) => {
            let endpoint = Endpoint::Manifest(name.clone(), reference.clone());
            let denial = RegistryError::denied(message.clone());
            let challenge = guard::challenge_or_deny(shared, request, &endpoint, denial);
            Ok(challenge.unwrap_or_else(|_| crate::response::error::waiting(request, &message)))
        }
    }
}

fn with_headers(
    mut response: HttpResponseBuilder,
    reference: &Reference,
    pulled: &Pulled,
) -> HttpResponseBuilder {
    let found = &pulled.manifest;
    // A shared cache must not reuse a decision for another client or a later policy.
    let caching = match reference {
        Reference::Digest(_) if !pulled.is_gated => IMMUTABLE,
        _ => NO_CACHE,
    };
    response
        .insert_header((CONTENT_DIGEST, found.digest.as_str()))
        .insert_header((ETAG, etag_of(&found.digest)))
        .insert_header((CACHE_CONTROL, caching))
        // Serve the media type that was pushed, regardless of `Accept`.
        .insert_header((CONTENT_TYPE, found.media_type.as_str()));
    if found.is_local && matches!(reference, Reference::Tag(_)) {
        response.insert_header(STALE_WARNING);
    }
    response
}

/// Returns whether the request may be the check with which a client decides to skip a whole push.
/// Container runtimes also send `HEAD`, but they can start a damaged image from their own cache.
fn may_skip_push(shared: &Shared, request: &HttpRequest, name: &RepositoryName) -> bool {
    let cache = shared.cache.as_ref();
    agent::of(request).skips_known_images
        && guard::principal(request).is_ok_and(|it| it.may(Action::Push, name.as_str()))
        && cache.is_none_or(|it| it.repository(name).is_none())
        && shared.registry.policy().check_write().is_ok()
}

/// Handles `HEAD` for a manifest (end-3).
pub(crate) async fn head(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<HttpResponse, RegistryError> {
    let pulled = match pull(shared, request, name, reference).await {
        Ok(pulled) => pulled,
        Err(error) => return refuse(shared, request, (name, reference), error),
    };
    let found = &pulled.manifest;
    if !found.is_local
        && may_skip_push(shared, request, name)
        && shared
            .registry
            .may_lack_blobs(name.as_str(), &found.digest)?
    {
        // The client then checks each blob, and uploads those that are damaged or missing.
        return Err(RegistryError::ManifestUnknown(reference.to_string()));
    }
    if etag_matches(request.headers().get(IF_NONE_MATCH), &found.digest) {
        return Ok(with_headers(HttpResponse::NotModified(), reference, &pulled).finish());
    }
    let mut response = with_headers(HttpResponse::Ok(), reference, &pulled);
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
    loop {
        let pulled = pull(shared, request, name, reference).await;
        if let Err(PullError::Registry(RegistryError::ManifestUnknown(_))) = pulled {
            if Box::pin(sites::doubts_absence(shared, request, name, reference)).await? {
                return Ok(sites::unconfirmed_absence());
            }
            if let Reference::Digest(digest) = reference
                && let Some(platforms) = shared.registry.omitted_as(name, digest)?
            {
                let platforms = platform::join(&platforms);
                return Ok(crate::response::error::not_copied(request, &platforms));
            }
        }
        let pulled = match pulled {
            Ok(pulled) => pulled,
            Err(error) => return refuse(shared, request, (name, reference), error),
        };
        let found = &pulled.manifest;
        if etag_matches(request.headers().get(IF_NONE_MATCH), &found.digest) {
            return Ok(with_headers(HttpResponse::NotModified(), reference, &pulled).finish());
        }
        let mut response = with_headers(HttpResponse::Ok(), reference, &pulled);
        sites::name_omitted(shared, request, name, found, &mut response)?;
        if found.size <= SMALL_BYTES {
            return Ok(response.body(pulled.manifest.body));
        }
        // Reserve memory before reading the body, so that waiting requests do not hold their bodies.
        let budget = permits::acquire(&shared.response_budget, found.size, "manifests").await?;
        // If the manifest was deleted during the wait, its tag may point to another one now.
        if let Some(body) = shared.puller.body(name, &pulled).await? {
            return Ok(response.body(LargeBody::new(body, budget)));
        }
    }
}

/// Handles `PUT` for a manifest (end-7a and end-7b).
pub(crate) async fn put(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<HttpResponse, RegistryError> {
    let principal = guard::principal(request)?;
    let push = shared.registry.push_as(&principal)?;
    let query = Query::of(request);
    let mut requested_tags: Vec<Tag> = Vec::new();
    for text in query.all("tag") {
        let tag = text.parse()?;
        if !requested_tags.contains(&tag) {
            requested_tags.push(tag);
        }
        if requested_tags.len() > TAGS_PER_PUT_MAX {
            return Err(RegistryError::TooManyTags(query.all("tag").count()));
        }
    }
    let mut tags = requested_tags.clone();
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
    let budget = &shared.manifest_budget;
    let (body, receiving) = read_manifest(payload, content_length(request), budget).await?;
    let _permit = budget.processing(&body).await?;
    drop(receiving);
    let pushed = push
        .omitting(&sites::omitted(request))
        .put_manifest(provenance, name, expected, &tags, declared.as_ref(), body)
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
    for tag in &requested_tags {
        response.append_header((OCI_TAG, tag.as_str()));
    }
    Ok(response.finish())
}

/// Handles `DELETE` for a manifest or tag (end-9).
pub(crate) async fn delete(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<HttpResponse, RegistryError> {
    shared.registry.policy().check_delete()?;
    let cause = if agent::of(request).is_replication() {
        Cause::Replication
    } else {
        Cause::Request
    };
    let deleted = (shared.registry).delete_copy(name, reference, cause, sites::forwarded(request));
    deleted.await?;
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
