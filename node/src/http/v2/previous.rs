//! Answers the rules of release 0.6, which ask about one name at a time. The next release drops this.

use actix_web::HttpRequest;
use actix_web::http::header::USER_AGENT;
use roadstead_proto::{Digest, Reference, RepositoryName};

use super::sites::{checks_absence, time};
use crate::base::agent::REPLICATION_AGENT;
use crate::base::error::RegistryError;
use crate::base::remote_registry::listing::Deletion;
use crate::base::remote_registry::sites::PUSH_TIME;
use crate::http::Shared;

async fn deletion(
    shared: &Shared,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<Option<Deletion>, RegistryError> {
    let listing = super::sync::listing(shared, name, vec![reference.clone()], None);
    Ok(listing.await?.deletions.remove(reference))
}

/// Returns whether a pull rule is about to delete its copy of something absent that may be lost.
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
    let deletion = deletion(shared, name, reference).await?;
    Ok(deletion.is_none_or(|it| it.time < copied))
}

/// Returns whether a rule has yet to pass on a deletion to a site that it cannot identify.
pub(super) async fn is_passed_on(
    shared: &Shared,
    name: &RepositoryName,
    reference: &Reference,
    digest: &Digest,
) -> Result<bool, RegistryError> {
    let (deletion, Some(replicator)) =
        (deletion(shared, name, reference).await?, &shared.replicator)
    else {
        return Ok(false);
    };
    let Some(deletion) = deletion.filter(|it| it.digests.contains(digest)) else {
        return Ok(false);
    };
    let is_pending = replicator.is_pending(name, &deletion);
    Ok(deletion.subject.is_none() && deletion.passed_to.contains("") && is_pending?)
}

/// Returns whether such a rule sends an untagged image back before its deletion has reached that site.
pub(super) async fn undoes_deletion(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<bool, RegistryError> {
    let agent = request.headers().get(USER_AGENT).map(|it| it.as_bytes());
    let version = agent.and_then(|it| it.strip_prefix(REPLICATION_AGENT.as_bytes()));
    match (
        version.is_some_and(|it| it.starts_with(b"/0.6.")),
        reference,
    ) {
        (true, Reference::Digest(digest)) => is_passed_on(shared, name, reference, digest).await,
        _ => Ok(false),
    }
}
