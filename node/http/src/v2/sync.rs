//! Handlers of the extension in [`roadstead_remote::sites::sync`].

use actix_web::dev::Payload;
use actix_web::http::header::{AUTHORIZATION, CACHE_CONTROL};
use actix_web::{HttpRequest, HttpResponse};
use prost::Message;
use roadstead_base::error::RegistryError;
use roadstead_config::Action;
use roadstead_proto::rpc::sites::SiteRequest;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_remote::sites::listing::Listing;
use roadstead_remote::sites::sync::{NAMES_MAX, Topic};
use roadstead_replication::rule::forwarding;
use serde::Serialize;

use crate::body::read_manifest;
use crate::request::{Query, content_length};
use crate::{Shared, guard};

pub(super) fn respond(answer: impl Serialize) -> HttpResponse {
    let mut response = HttpResponse::Ok();
    response
        .insert_header((CACHE_CONTROL, "no-store"))
        .json(answer)
}

pub(crate) async fn changes(
    shared: &Shared,
    request: &HttpRequest,
) -> Result<HttpResponse, RegistryError> {
    let (registry, principal) = (&shared.registry, guard::principal(request)?);
    let mut changes = registry
        .changes(Query::of(request).get("since").unwrap_or_default())
        .await?;
    if let Some(names) = &mut changes.names {
        let sieve = principal.sieve(Action::Pull);
        names.retain(|name, _| sieve.may_list(name));
    }
    Ok(respond(changes))
}

/// Answers the other site of a pair.
pub(crate) async fn pair(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
) -> Result<HttpResponse, RegistryError> {
    let unknown = || RegistryError::PathUnknown(request.path().to_owned());
    let sites = shared.sites.as_ref().ok_or_else(unknown)?;
    let header = request.headers().get(AUTHORIZATION);
    let secret = header.and_then(|it| it.as_bytes().strip_prefix(b"Bearer "));
    let pair = sites.admit(secret.unwrap_or_default()).await?;
    let budget = &shared.manifest_budget;
    let (body, _receiving) = read_manifest(payload, content_length(request), budget).await?;
    let message = SiteRequest::decode(body).unwrap_or_default();
    let answer = sites.answer(pair, message).await?;
    Ok(HttpResponse::Ok()
        .insert_header((CACHE_CONTROL, "no-store"))
        .content_type("application/x-protobuf")
        .body(answer.encode_to_vec()))
}

pub(super) async fn listing(
    shared: &Shared,
    name: &RepositoryName,
    names: Vec<Reference>,
    last: Option<String>,
) -> Result<Listing, RegistryError> {
    let rules = shared.replicator.as_ref().map(|it| it.configs());
    forwarding::list(
        &shared.registry,
        rules.unwrap_or_default(),
        name,
        names,
        last,
    )
    .await
}

pub(crate) async fn answer(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    topic: Topic,
) -> Result<HttpResponse, RegistryError> {
    let (registry, query) = (&shared.registry, Query::of(request));
    let mut names = Vec::<Reference>::new();
    for text in query.all("name") {
        names.push(text.parse().map_err(RegistryError::reference)?);
    }
    if names.len() > NAMES_MAX {
        let (found, max) = (names.len().to_string(), NAMES_MAX);
        return Err(RegistryError::PageInvalid { found, max });
    }
    let digests = Vec::<Digest>::from_iter(query.all("name").flat_map(str::parse));
    Ok(match topic {
        Topic::Listing => {
            let last = query.get("last").map(str::to_owned);
            respond(listing(shared, name, names, last).await?)
        }
        Topic::Missing => respond(registry.missing_blobs(name, &digests).await?),
        Topic::Expiring => respond(registry.expiring(name).await?),
        Topic::Suspects if guard::principal(request)?.is_pusher(name.as_str()) => {
            respond(suspects(shared, name, digests).await?)
        }
        Topic::Suspects => respond(()),
    })
}

/// Returns the manifests that are absent or stopped by the pull gate, or have an unreadable blob.
async fn suspects(
    shared: &Shared,
    name: &RepositoryName,
    digests: Vec<Digest>,
) -> Result<Vec<Digest>, RegistryError> {
    let mut suspects = shared.registry.incomplete(name, &digests).await?;
    for digest in digests {
        let gate = shared.puller.gate();
        if !suspects.contains(&digest) && Box::pin(gate.why_stopped(name, &digest)).await?.is_some()
        {
            suspects.push(digest);
        }
    }
    Ok(suspects)
}
