//! The questions that other sites and bundles ask in the form of registry requests.
//!
//! Other products ignore their headers, so that a question changes nothing there.

use std::collections::BTreeMap;

use actix_web::dev::Payload;
use actix_web::http::header::CACHE_CONTROL;
use actix_web::{HttpRequest, HttpResponse, HttpResponseBuilder};
use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_cluster::{image, in_use, usage};
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use roadstead_registry::manifests::attachments;
use roadstead_registry::replicas::arrivals;
use roadstead_remote::sites::history::Attachment;
use roadstead_remote::sites::{
    EXPIRED, GATE, HISTORY, OFFER, Offer, PUSH_TIME, Question, REPLACED, RETENTION,
};

use super::sites::time;
use crate::body::read_manifest;
use crate::limits::REASON_PHRASE_BYTES_MAX;
use crate::request::content_length;
use crate::request::routes::Endpoint;
use crate::response::NO_CACHE;
use crate::{Shared, guard};

const UNSCANNED: &str = "waiting: it has yet to be scanned with the current database";

/// The header of each variant has its description.
pub(crate) enum Asked<'a> {
    /// [`EXPIRED`]
    Expiry(&'a Tag, Digest),
    /// [`HISTORY`]
    History(Attachment),
    /// [`REPLACED`]
    Replacement(&'a Tag, &'a str),
    /// [`GATE`]
    Gate(Question, &'a Digest),
    /// [`OFFER`]
    Offer(&'a Reference),
    /// [`RETENTION`]
    Retention,
}

/// Returns the question that a request asks. One that its client may not ask is an ordinary request.
pub(crate) fn parse<'a>(
    request: &'a HttpRequest,
    endpoint: &'a Endpoint,
) -> Option<(&'a RepositoryName, Asked<'a>)> {
    let text = |header| request.headers().get(header)?.to_str().ok();
    let (name, reference) = match endpoint {
        Endpoint::Manifest(name, reference) => (name, Some(reference)),
        Endpoint::Tags(name) => (name, None),
        _ => return None,
    };
    let as_pusher = |header| {
        let is_pusher = || guard::principal(request).is_ok_and(|it| it.is_pusher(name.as_str()));
        text(header).filter(|_| is_pusher())
    };
    let asked = match (request.method().as_str(), reference) {
        ("GET" | "HEAD", None) => as_pusher(RETENTION).map(|_| Asked::Retention)?,
        ("PUT", Some(reference)) => text(OFFER).map(|_| Asked::Offer(reference))?,
        ("GET", Some(reference)) => match (text(HISTORY)?.parse().ok()?, reference) {
            (subject, Reference::Digest(digest)) => {
                Asked::History(Attachment::referrer(digest, &subject))
            }
            (_, Reference::Tag(tag)) => Asked::History(Attachment::tag(tag)?),
        },
        ("HEAD", Some(Reference::Tag(tag))) => match text(EXPIRED) {
            Some(digest) => Asked::Expiry(tag, digest.parse().ok()?),
            None => Asked::Replacement(tag, as_pusher(REPLACED)?),
        },
        ("HEAD", Some(Reference::Digest(digest))) => {
            let (text, mut known) = (as_pusher(GATE)?, Question::ALL.into_iter());
            Asked::Gate(known.find(|it| it.as_str() == text)?, digest)
        }
        _ => return None,
    };
    Some((name, asked))
}

/// Returns a response that has the header only if there is a value.
fn in_header(header: &'static str, value: Option<String>) -> HttpResponse {
    let mut response = HttpResponse::NoContent();
    response.insert_header((CACHE_CONTROL, NO_CACHE));
    if let Some(value) = value {
        response.insert_header((header, value));
    }
    response.finish()
}

fn in_body(header: &'static str, value: &str) -> HttpResponseBuilder {
    let mut response = HttpResponse::Ok();
    response.insert_header((CACHE_CONTROL, "no-store"));
    response.insert_header((header, value));
    response
}

fn from_gate(answer: Option<String>) -> HttpResponse {
    let printable = answer.map(|answer| {
        let mut answer = answer.replace(|it: char| it != ' ' && !it.is_ascii_graphic(), "?");
        answer.truncate(REASON_PHRASE_BYTES_MAX);
        answer
    });
    in_header(GATE, printable)
}

fn yes_if(is_true: bool) -> Option<String> {
    is_true.then(|| "true".to_owned())
}

pub(crate) async fn answer(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    (name, asked): (&RepositoryName, Asked<'_>),
) -> Result<HttpResponse, RegistryError> {
    let (registry, repository) = (&shared.registry, name.as_str());
    registry.check_metadata().await?;
    let history = |it| registry.read_local(|view| attachments::history(view, repository, it));
    Ok(match &asked {
        Asked::Expiry(tag, digest) => {
            let push_time = time(request, PUSH_TIME)?.filter(|time| *time > 0);
            let is_gone = registry.has_expired(name, tag, digest, push_time).await?;
            in_header(EXPIRED, is_gone.then(|| digest.to_string()))
        }
        Asked::History(attachment) => {
            in_body(HISTORY, attachment.subject.as_str()).json(history(attachment)?)
        }
        Asked::Replacement(tag, digest) => {
            from_gate(yes_if(registry.read_local(|view| {
                arrivals::has_replaced(view, repository, tag.as_str(), digest)
            })?))
        }
        Asked::Gate(question, digest) => {
            from_gate(ask_gate(shared, &guard::principal(request)?, *question, name, digest).await?)
        }
        Asked::Offer(reference) => {
            let budget = &shared.manifest_budget;
            let (body, _receiving) =
                read_manifest(payload, content_length(request), budget).await?;
            let _processing = budget.processing(&body).await?;
            let (Reference::Digest(digest), Ok(offer)) =
                (reference, serde_json::from_slice::<Offer>(&body))
            else {
                let reason = format!("{OFFER} needs a digest and an offer");
                return Err(RegistryError::ManifestForbidden(reason));
            };
            let (gate, principal) = (shared.puller.gate(), guard::principal(request)?);
            let decision = gate.forecast_of_offer(&principal, name, digest, &offer);
            from_gate(decision.await?.why_stopped())
        }
        Asked::Retention => {
            let name = name.clone();
            let read =
                registry.read_at_length(move |view| arrivals::retention_of(view, name.as_str()));
            in_body(RETENTION, "true").json(read.await?)
        }
    })
}

async fn ask_gate(
    shared: &Shared,
    principal: &Principal,
    question: Question,
    name: &RepositoryName,
    digest: &Digest,
) -> Result<Option<String>, RegistryError> {
    let (registry, gate) = (&shared.registry, shared.puller.gate());
    let (repository, named) = (name.as_str(), digest.as_str());
    Ok(match question {
        Question::Rules => yes_if(gate.has_enforced_rule(name)?),
        Question::Blocked => gate.why_blocked(name, digest)?,
        Question::Stopped => Box::pin(gate.why_stopped(name, digest)).await?,
        Question::Unsigned => yes_if(Box::pin(gate.is_unsigned(name, digest)).await?),
        Question::Unscanned => {
            let source = gate.readable_holder(principal, digest)?;
            gate.awaits_scan(source.as_ref(), name, digest, &shared.scan_updates())?
                .then(|| UNSCANNED.to_owned())
        }
        Question::UnscannedAfterUpdate => gate.enforces_scans(name)?.then(|| UNSCANNED.to_owned()),
        Question::Databases => {
            let tags = shared.scan_updates().mirrored_tags(name).join(",");
            (!tags.is_empty()).then_some(tags)
        }
        // The manifest need not be stored. If it is, its platforms count too.
        Question::InUse => yes_if(registry.read_local(|view| {
            Ok(!in_use::users(view, repository, named)?.is_empty()
                || !image::users(view, repository, named)?.is_empty())
        })?),
        Question::Quotas => {
            let quotas = registry.read_local(|view| usage::room_for(view, repository, named))?;
            let quotas = quotas.into_iter();
            let visible = quotas.filter(|(prefix, _)| principal.may_see_usage(prefix));
            serde_json::to_string(&BTreeMap::from_iter(visible)).ok()
        }
    })
}
