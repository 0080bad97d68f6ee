//! What the headers in [`roadstead_remote::sites`] add to ordinary requests. See
//! [`super::questions`] for those that replace a request.

use actix_web::http::header::CACHE_CONTROL;
use actix_web::{HttpRequest, HttpResponse, HttpResponseBuilder};
use roadstead_base::error::RegistryError;
use roadstead_base::net::agent::Product;
use roadstead_cluster::deleted::IMPORT_ORIGIN;
use roadstead_proto::platform::{self, Names};
use roadstead_proto::rpc::state::Forwarded;
use roadstead_proto::{Reference, RepositoryName};
use roadstead_registry::replicas::listing::is_image;
use roadstead_registry::{Provenance, StoredManifest, replicas};
use roadstead_remote::sites::{DELETED, OMITTED, PULLED, PUSH_TIME, STATE, TAG_TIME, TagTimes};

use crate::Shared;
use crate::limits::QUOTED_MAX;
use crate::request::agent;
use crate::response::NO_CACHE;

/// Returns whether a read indicates that a client uses the image.
pub(super) fn is_pull(request: &HttpRequest) -> bool {
    !agent::of(request).is_copier() || request.headers().contains_key(PULLED)
}

/// Returns whether a pull rule is checking that content is gone before it deletes its copy.
pub(super) fn checks_absence(request: &HttpRequest) -> bool {
    agent::of(request).is_replication() && !request.headers().contains_key(TAG_TIME)
}

/// Returns whether a pull rule without a listing is about to delete its copy of something that this
/// site may have lost.
pub(super) async fn doubts_absence(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<bool, RegistryError> {
    if !checks_absence(request) {
        return Ok(false);
    }
    let copied = time(request, PUSH_TIME)?.unwrap_or(0);
    let listing = super::sync::listing(shared, name, vec![reference.clone()], None).await?;
    let deletion = listing.deletions.get(reference);
    Ok(deletion.is_none_or(|deletion| deletion.time < copied))
}

/// Returns a 404 without an error document. No release of replication deletes a copy in response to
/// it.
pub(super) fn unconfirmed_absence() -> HttpResponse {
    HttpResponse::NotFound().finish()
}

pub(super) fn time(request: &HttpRequest, name: &str) -> Result<Option<u64>, RegistryError> {
    let Some(value) = request.headers().get(name) else {
        return Ok(None);
    };
    match value.to_str().map(str::parse) {
        Ok(Ok(time)) => Ok(Some(time)),
        _ => Err(RegistryError::ManifestForbidden(format!(
            "{name} must be a Unix time in milliseconds"
        ))),
    }
}

/// Returns the deletion that a rule or an import repeats.
pub(super) fn forwarded(request: &HttpRequest) -> Option<Forwarded> {
    let (time, origin) = match agent::of(request).product {
        Product::HarborImport => ("0", IMPORT_ORIGIN),
        Product::Rule => request
            .headers()
            .get(DELETED)?
            .to_str()
            .ok()?
            .split_once(' ')?,
        _ => return None,
    };
    Some(Forwarded {
        dated_unix_ms: time.parse().ok()?,
        origin: origin.chars().take(QUOTED_MAX).collect(),
    })
}

pub(super) fn provenance(request: &HttpRequest) -> Result<Provenance, RegistryError> {
    let Some(tag) = time(request, TAG_TIME)? else {
        return Ok(Provenance::Client);
    };
    let claimed =
        (!agent::of(request).is_replication() && tag != TagTimes::FORCED.tag).then_some(tag);
    let push = time(request, PUSH_TIME)?.or(claimed);
    Ok(Provenance::Replica(TagTimes { tag, push }))
}

/// Returns the platforms that the copy of an index omits. A client's push must be complete.
pub(super) fn omitted(request: &HttpRequest) -> Names {
    let value = request.headers().get(OMITTED);
    let value = value.filter(|_| agent::of(request).is_copier());
    let names = value.and_then(|it| it.to_str().ok()).map(platform::split);
    names.unwrap_or_default()
}

/// Tells a rule or a bundle which platforms an index omits, so that its own copy may omit them too.
pub(super) fn name_omitted(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    manifest: &StoredManifest,
    response: &mut HttpResponseBuilder,
) -> Result<(), RegistryError> {
    if is_image(&manifest.media_type) || !agent::of(request).is_copier() {
        return Ok(());
    }
    let omitted = shared.registry.omitted_platforms(name, &manifest.digest)?;
    if !omitted.is_empty() {
        response.insert_header((OMITTED, platform::join(&omitted)));
        response.insert_header((CACHE_CONTROL, NO_CACHE));
    }
    Ok(())
}

/// Adds the tag time and replication state that a `HEAD` requests, once `reference` has resolved to
/// `digest`.
pub(super) fn describe(
    shared: &Shared,
    request: &HttpRequest,
    (name, reference, digest): (&RepositoryName, &Reference, &str),
    response: &mut HttpResponseBuilder,
) -> Result<(), RegistryError> {
    if !request.headers().contains_key(TAG_TIME) {
        return Ok(());
    }
    let registry = &shared.registry;
    if let Reference::Tag(tag) = reference {
        let time = registry.tag_time(name, tag, digest)?;
        response.insert_header((TAG_TIME, time));
    }
    if agent::of(request).is_copier() {
        let head = registry.read_local(|view| replicas::head(view, name.as_str(), reference))?;
        let state = head
            .filter(|head| head.digest.as_str() == digest)
            .and_then(|head| serde_json::to_string(&head.state?).ok());
        if let Some(state) = state {
            response.insert_header((STATE, state));
            response.insert_header((CACHE_CONTROL, NO_CACHE));
        }
    }
    Ok(())
}
