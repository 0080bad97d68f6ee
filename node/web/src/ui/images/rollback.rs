//! Points a tag at an image that it had earlier, as `roadstead tag restore` does.

use actix_web::HttpResponse;
use roadstead_base::error::RegistryError;
use roadstead_cluster::read;
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use roadstead_registry::audit;

use crate::ui::page::confirm::Question;
use crate::ui::page::format::DigestText;
use crate::ui::{Visit, WebError, parse_target};

pub(crate) fn is_offered(visit: &Visit<'_>, name: &RepositoryName) -> bool {
    let editor = visit.editor();
    editor.is_ok_and(|editor| editor.check_restore(name).is_ok())
        && visit.shared.registry.policy().check_write().is_ok()
}

/// `target` is `NAME:TAG`. The query has the digests `from`, which the user saw, and `to`.
pub(crate) async fn serve(visit: &Visit<'_>, target: &str) -> Result<HttpResponse, WebError> {
    let (name, Some(Reference::Tag(tag))) = parse_target(target)? else {
        return Err(WebError::NotFound);
    };
    visit.editor()?.check_restore(&name)?;
    let digest = |key: &str| visit.query.text(key).parse::<Digest>();
    let from = digest("from").map_err(RegistryError::from)?;
    let to = digest("to").map_err(RegistryError::from)?;
    let history = format!("r/{name}:{tag}?tab=history");
    let asked = visit.once(roll_back(visit, &name, &tag, [&from, &to], &history));
    let question = asked.await?.flatten();
    Ok(question.unwrap_or_else(|| visit.report_on(&history, &format!("restored={to}"))))
}

/// Returns the question instead, unless the user has confirmed it.
async fn roll_back(
    visit: &Visit<'_>,
    name: &RepositoryName,
    tag: &Tag,
    [from, to]: [&Digest; 2],
    back: &str,
) -> Result<Option<HttpResponse>, WebError> {
    let (metadata, subject) = (&visit.web.metadata, format!("{name}:{tag}"));
    let current = metadata.read(|view| read::tag(view, name.as_str(), tag.as_str()));
    if current.await?.is_none_or(|row| row.digest != from.as_str()) {
        return Err(WebError::Stale(format!(
            "the tag {subject} has changed since you opened its history, so it was not rolled back"
        )));
    }
    check_whole(visit, name, to).await?;
    let refusal = Box::pin(visit.shared.gate.why_stopped(name, to)).await?;
    let question = Question {
        action: "Roll back tag",
        subject: &subject,
        details: vec![
            format!("From {}", from.as_str().short()),
            format!("To {}", to.as_str().short()),
        ],
        consequence: "Clients that pull this tag get the earlier image. This counts as a push, so webhooks and replication follow it. It does not delete the current image.",
        warnings: Vec::from_iter(refusal.map(|reason| format!("pulls would be {reason}"))),
        back,
        ..Question::default()
    };
    if !question.is_confirmed(visit) {
        return question.ask(visit).map(Some);
    }
    let access = visit.shared.registry.policy().write_access()?;
    match audit::restore_tag(access, metadata, name, tag, to.as_str()).await {
        Ok(()) => Ok(None),
        Err(RegistryError::ManifestBlobsUnknown(_)) => Err(WebError::Conflict(
            "the earlier image has damaged layers; push it again to repair it".to_owned(),
        )),
        Err(error) => Err(error.into()),
    }
}

/// Fails unless the repository has the image with all its platforms.
async fn check_whole(
    visit: &Visit<'_>,
    name: &RepositoryName,
    digest: &Digest,
) -> Result<(), WebError> {
    let (metadata, digest) = (&visit.web.metadata, digest.as_str());
    let row = metadata.read(|view| read::manifest(view, name.as_str(), digest));
    let missing = match row.await? {
        Some(_) => audit::missing_child(metadata, name, digest).await?,
        None => Some(digest.to_owned()),
    };
    match missing {
        Some(missing) => Err(WebError::Conflict(format!(
            "the earlier image needs {name}@{}, which was removed; restore it from the trash first, \
             or push it again",
            missing.short()
        ))),
        None => Ok(()),
    }
}
