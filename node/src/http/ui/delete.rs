//! Deletes tags and repositories.

use actix_web::HttpResponse;
use roadstead_cluster::RequestContext;
use roadstead_proto::{Reference, RepositoryName};

use super::confirm::Question;
use super::{Visit, WebError};
use crate::config::Action;
use crate::error::with_causes;
use crate::registry::repositories::Deletion;

/// Anonymous clients cannot delete through the UI, even where the registry API allows it.
pub(super) fn authorize(
    visit: &Visit<'_>,
    action: Action,
    name: &RepositoryName,
) -> Result<(), WebError> {
    if visit.user().is_none() && visit.shared.guard.authenticator.is_some() {
        return Err(WebError::SignIn);
    }
    if visit.user().is_none() || !visit.principal()?.may(action, name.as_str()) {
        return Err(WebError::Forbidden(format!(
            "this requires an authenticated user with {} access to {name}",
            action.as_str()
        )));
    }
    Ok(visit.shared.registry.policy().check_delete()?)
}

pub(super) async fn tag(
    visit: &Visit<'_>,
    name: &RepositoryName,
    tag: &Reference,
) -> Result<HttpResponse, WebError> {
    authorize(visit, Action::Delete, name)?;
    let question = Question {
        action: "Delete tag",
        subject: &format!("{name}:{tag}"),
        consequence: "Clients can no longer pull this tag. Other tags of the same image are kept.",
        is_typed: false,
        back: &format!("r/{name}"),
    };
    if !question.is_confirmed(visit) {
        return question.ask(visit);
    }
    visit.shared.registry.delete_manifest(name, tag).await?;
    Ok(visit.redirect(question.back))
}

pub(super) async fn repository(
    visit: &Visit<'_>,
    name: RepositoryName,
) -> Result<HttpResponse, WebError> {
    authorize(visit, Action::Admin, &name)?;
    let question = Question {
        action: "Delete repository",
        subject: name.as_str(),
        consequence: "All of its tags, images and signatures are deleted. This cannot be undone.",
        is_typed: true,
        back: &format!("r/{name}"),
    };
    if !question.is_confirmed(visit) {
        return question.ask(visit);
    }
    let access = visit.shared.registry.policy().write_access()?;
    let deletion = Deletion::begin(access, visit.web.metadata.clone(), name).await?;
    actix_rt::spawn(RequestContext::current().scope(async move {
        if let Err(error) = deletion.finish(|_| ()).await {
            tracing::warn!(
                error = with_causes(&error),
                "repository deletion interrupted; the leader will resume it"
            );
        }
    }));
    Ok(visit.redirect(""))
}
