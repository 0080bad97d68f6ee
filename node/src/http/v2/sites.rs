//! The server's side of the headers in [`crate::base::remote_registry::sites`].

use std::collections::BTreeMap;

use actix_web::dev::Payload;
use actix_web::http::header::CACHE_CONTROL;
use actix_web::{HttpRequest, HttpResponse, HttpResponseBuilder};
use roadstead_cluster::{in_use, usage};
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};

use crate::base::error::RegistryError;
use crate::base::remote_registry::sites::{
    Attachment, EXPIRED, FORMER, GATE, OFFER, Offer, PULLED, PUSH_TIME, Question, REPLACED,
    RETENTION, REVOKED, SIGNATURE_HISTORY, STATE, TAG_TIME, TagTimes,
};
use crate::base::task::spawn_blocking;
use crate::content::registry::{Provenance, arrivals, replicas, revocations};
use crate::http::agent;
use crate::http::body::read_manifest;
use crate::http::limits::REASON_PHRASE_BYTES_MAX;
use crate::http::request::content_length;
use crate::http::response::NO_CACHE;
use crate::http::{Shared, guard};

const UNSCANNED: &str = "waiting: it has yet to be scanned with the current database";

/// Returns whether a read indicates that a client uses the image.
pub(super) fn is_pull(request: &HttpRequest) -> bool {
    !agent::of(request).is_copier() || request.headers().contains_key(PULLED)
}

/// Returns whether a pull rule is checking that content is gone before it deletes its copy.
pub(super) fn checks_absence(request: &HttpRequest) -> bool {
    agent::of(request).is_replication() && !request.headers().contains_key(TAG_TIME)
}

/// Returns whether a pull rule is about to delete its copy of something absent that may be lost.
pub(super) fn doubts_absence(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<bool, RegistryError> {
    if !checks_absence(request) {
        return Ok(false);
    }
    let (name, copy_unix_ms) = (name.as_str(), time(request, PUSH_TIME)?.unwrap_or(0));
    let registry = &shared.registry;
    Ok(!registry
        .read_local(|view| replicas::confirms_absence(view, name, reference, copy_unix_ms))?)
}

/// Returns a 404 without an error document. No release of replication deletes a copy in response to
/// it.
pub(super) fn unconfirmed_absence() -> HttpResponse {
    HttpResponse::NotFound().finish()
}

fn time(request: &HttpRequest, name: &str) -> Result<Option<u64>, RegistryError> {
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

pub(super) fn provenance(request: &HttpRequest) -> Result<Provenance, RegistryError> {
    let Some(tag) = time(request, TAG_TIME)? else {
        return Ok(Provenance::Client);
    };
    // Release 0.2.0 sends no push time, and its tag time may be that of an earlier copy.
    let claimed =
        (!agent::of(request).is_replication() && tag != TagTimes::FORCED.tag).then_some(tag);
    let push = time(request, PUSH_TIME)?.or(claimed);
    Ok(Provenance::Replica(TagTimes { tag, push }))
}

/// Returns the response to a `HEAD` that queries whether retention removed a tag, if it did.
pub(super) async fn expiry(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<Option<HttpResponse>, RegistryError> {
    let digest = request.headers().get(EXPIRED);
    let digest = digest.and_then(|it| it.to_str().ok()?.parse::<Digest>().ok());
    let (Reference::Tag(tag), Some(digest)) = (reference, digest) else {
        return Ok(None);
    };
    let push_time = time(request, PUSH_TIME)?.filter(|time| *time > 0);
    let has_expired = shared.registry.has_expired(name, tag, &digest, push_time);
    let is_deleting = shared
        .replicator
        .as_ref()
        .map(|it| it.is_deleting(name.as_str(), tag.as_str(), digest.as_str()));
    let is_deleting = is_deleting.transpose().map_err(RegistryError::metadata)? == Some(true);
    Ok((is_deleting || has_expired.await?).then(|| {
        HttpResponse::NoContent()
            .insert_header((EXPIRED, digest.as_str()))
            .insert_header((CACHE_CONTROL, NO_CACHE))
            .finish()
    }))
}

/// Returns the response to a `HEAD` that queries whether an attachment was revoked.
pub(super) async fn revocation(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<Option<HttpResponse>, RegistryError> {
    let value = request.headers().get(REVOKED);
    let value = value.and_then(|it| it.to_str().ok()?.parse::<Digest>().ok());
    let Some(attachment) = value.and_then(|value| match reference {
        Reference::Tag(tag) => Attachment::tag(tag, &value),
        Reference::Digest(digest) => Some(Attachment::referrer(digest, &value)),
    }) else {
        return Ok(None);
    };
    let registry = &shared.registry;
    Box::pin(registry.check_metadata()).await?;
    let found = registry.read_local(|view| revocations::find(view, name.as_str(), &attachment))?;
    let mut response = HttpResponse::NoContent();
    response.insert_header((CACHE_CONTROL, NO_CACHE));
    if let Some(revocation) = found.and_then(|it| serde_json::to_string(&it).ok()) {
        response.insert_header((REVOKED, revocation));
    }
    Ok(Some(response.finish()))
}

/// Returns the response to a `HEAD` that queries the former values of cosign's tag.
pub(super) async fn former_lists(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<Option<HttpResponse>, RegistryError> {
    let (Reference::Tag(tag), true) = (reference, request.headers().contains_key(FORMER)) else {
        return Ok(None);
    };
    let registry = &shared.registry;
    Box::pin(registry.check_metadata()).await?;
    let digests =
        registry.read_local(|view| revocations::former_lists(view, name.as_str(), tag.as_str()))?;
    let mut response = HttpResponse::NoContent();
    response.insert_header((CACHE_CONTROL, NO_CACHE));
    Ok(Some(
        response.insert_header((FORMER, digests.join(","))).finish(),
    ))
}

/// Returns the response to a `GET` that asks for the history of cosign's tag instead of its manifest.
pub(super) async fn signature_history(
    shared: &Shared,
    name: &RepositoryName,
    tag: &Tag,
) -> Result<HttpResponse, RegistryError> {
    shared.registry.check_metadata().await?;
    let history = shared
        .registry
        .read_local(|view| revocations::signature_history(view, name.as_str(), tag.as_str()))?;
    Ok(HttpResponse::Ok()
        .insert_header((CACHE_CONTROL, "no-store"))
        .insert_header((SIGNATURE_HISTORY, "true"))
        .json(history))
}

/// Returns the response to a pusher who asks whether this site has replaced the image of a tag.
async fn replacement(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    tag: &Tag,
) -> Result<Option<HttpResponse>, RegistryError> {
    if !guard::principal(request)?.is_pusher(name.as_str()) {
        return Ok(None);
    }
    let header = request.headers().get(REPLACED);
    let Some(digest) = header.and_then(|value| value.to_str().ok()) else {
        return Ok(None);
    };
    let registry = &shared.registry;
    registry.check_metadata().await?;
    let has_replaced = registry
        .read_local(|view| arrivals::has_replaced(view, name.as_str(), tag.as_str(), digest))?;
    Ok(Some(answered(has_replaced.then(|| "true".to_owned()))))
}

/// Returns the response to a `HEAD` that has a pusher's question.
pub(super) async fn gate_answer(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<Option<HttpResponse>, RegistryError> {
    if let Reference::Tag(tag) = reference
        && request.headers().contains_key(REPLACED)
    {
        return Box::pin(replacement(shared, request, name, tag)).await;
    }
    let question = request.headers().get(GATE).and_then(|value| {
        let mut known = Question::ALL.into_iter();
        known.find(|it| it.as_str().as_bytes() == value.as_bytes())
    });
    let (Some(question), Reference::Digest(digest)) = (question, reference) else {
        return Ok(None);
    };
    let principal = guard::principal(request)?;
    if !principal.is_pusher(name.as_str()) {
        return Ok(None);
    }
    let (registry, gate) = (&shared.registry, shared.puller.gate());
    Box::pin(registry.check_metadata()).await?;
    Ok(Some(answered(match question {
        Question::Rules => gate.has_enforced_rule(name)?.then(|| "true".to_owned()),
        Question::Blocked => gate.why_blocked(name, digest)?,
        Question::Stopped => Box::pin(gate.why_stopped(name, digest)).await?,
        Question::Unscanned => {
            let source = gate.readable_holder(&principal, digest)?;
            gate.awaits_scan(source.as_ref(), name, digest, &shared.scan_updates())?
                .then(|| UNSCANNED.to_owned())
        }
        Question::UnscannedAfterUpdate => gate.enforces_scans(name)?.then(|| UNSCANNED.to_owned()),
        Question::Databases => {
            let tags = shared.scan_updates().mirrored_tags(name).join(",");
            (!tags.is_empty()).then_some(tags)
        }
        Question::InUse => {
            let users =
                registry.read_local(|view| in_use::users(view, name.as_str(), digest.as_str()))?;
            (!users.is_empty()).then(|| "true".to_owned())
        }
        Question::Quotas => {
            let (name, digest) = (name.as_str(), digest.as_str());
            let quotas = registry.read_local(|view| usage::room_for(view, name, digest))?;
            let quotas = quotas.into_iter();
            let visible = quotas.filter(|(prefix, _)| principal.may_see_usage(prefix));
            serde_json::to_string(&BTreeMap::from_iter(visible)).ok()
        }
    })))
}

fn answered(answer: Option<String>) -> HttpResponse {
    let mut response = HttpResponse::NoContent();
    response.insert_header((CACHE_CONTROL, NO_CACHE));
    if let Some(answer) = answer {
        let mut answer = answer.replace(|it: char| it != ' ' && !it.is_ascii_graphic(), "?");
        answer.truncate(REASON_PHRASE_BYTES_MAX);
        response.insert_header((GATE, answer));
    }
    response.finish()
}

/// Returns the response to a `PUT` that only offers an image to the pull gate.
pub(super) async fn offer_answer(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    (name, reference): (&RepositoryName, &Reference),
) -> Result<Option<HttpResponse>, RegistryError> {
    if !request.headers().contains_key(OFFER) {
        return Ok(None);
    }
    let budget = &shared.manifest_budget;
    let (body, _receiving) = read_manifest(payload, content_length(request), budget).await?;
    let _processing = budget.processing(&body).await?;
    let (Reference::Digest(digest), Ok(offer)) =
        (reference, serde_json::from_slice::<Offer>(&body))
    else {
        let reason = format!("{OFFER} needs a digest and an offer");
        return Err(RegistryError::ManifestForbidden(reason));
    };
    shared.registry.check_metadata().await?;
    let (gate, principal) = (shared.puller.gate(), guard::principal(request)?);
    let decision = gate.forecast_of_offer(&principal, name, digest, &offer);
    Ok(Some(answered(decision.await?.why_stopped())))
}

/// Returns the response to a pusher who asks for a repository's retention instead of its tags.
pub(super) async fn retention(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
) -> Result<Option<HttpResponse>, RegistryError> {
    if !request.headers().contains_key(RETENTION)
        || !guard::principal(request)?.is_pusher(name.as_str())
    {
        return Ok(None);
    }
    shared.registry.check_metadata().await?;
    let (registry, name) = (shared.registry.clone(), name.clone());
    let read = move || registry.read_local(|view| arrivals::retention_of(view, name.as_str()));
    let read = spawn_blocking(read).await;
    let retention = read.map_err(|error| RegistryError::Internal(error.into()))??;
    let mut response = HttpResponse::Ok();
    response.insert_header((CACHE_CONTROL, NO_CACHE));
    Ok(Some(
        response.insert_header((RETENTION, "true")).json(retention),
    ))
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
    if let Reference::Tag(tag) = reference
        && let Some(time) = registry.tag_time(name, tag, digest)?
    {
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
