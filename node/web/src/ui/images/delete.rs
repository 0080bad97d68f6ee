//! Deletes tags, images and repositories.

use actix_web::HttpResponse;
use roadstead_base::error::with_causes;
use roadstead_base::runtime::task::spawn_local;
use roadstead_cluster::{RequestContext, image, read, trash};
use roadstead_config::Action;
use roadstead_images::browse::{Summary, present};
use roadstead_maintenance::space::Return;
use roadstead_proto::rpc::state::InUseImage;
use roadstead_proto::{Reference, RepositoryName};
use roadstead_registry::in_use::visible;
use roadstead_registry::manifests::image_deletion::{Version, run_of};
use roadstead_registry::repositories::Deletion;

use super::undo;
use crate::ui::page::confirm::Question;
use crate::ui::page::format::{DigestText, Number, sentence};
use crate::ui::{Visit, WebError};

pub(crate) fn authorize(
    visit: &Visit<'_>,
    action: Action,
    name: &RepositoryName,
) -> Result<(), WebError> {
    visit.editor()?.check_delete(action, name)
}

/// Returns whether the visitor can delete the tag, and whether the visitor can delete the image.
pub(crate) async fn offers(
    visit: &Visit<'_>,
    name: &RepositoryName,
    summary: &Summary,
) -> Result<(bool, bool), WebError> {
    if authorize(visit, Action::Delete, name).is_err() {
        return Ok((false, false));
    }
    let browser = &visit.web.browser;
    let tag = (summary.tag.as_ref()).map(|tag| browser.is_tag_deletable(name, tag));
    let images = browser.deletable_images(visit.principal()?, name, [summary]);
    Ok((tag.transpose()? == Some(true), !images.await?.is_empty()))
}

pub(crate) async fn tag(
    visit: &Visit<'_>,
    name: &RepositoryName,
    tag: &Reference,
) -> Result<HttpResponse, WebError> {
    authorize(visit, Action::Delete, name)?;
    let metadata = &visit.web.metadata;
    let row = metadata
        .read(|view| read::tag(view, name.as_str(), &tag.to_string()))
        .await?;
    let users = metadata
        .read(|view| image::users(view, name.as_str(), &row.unwrap_or_default().digest))
        .await?;
    let question = Question {
        number: None,
        action: "Delete tag",
        subject: &format!("{name}:{tag}"),
        consequence: &format!(
            "Clients can no longer pull this tag. The image and its other tags are kept, so this frees no space. {}",
            reversibility(visit).await?
        ),
        details: Vec::new(),
        warnings: visible(visit.principal()?, name.as_str(), users)
            .iter()
            .map(|user| in_use("This image", user))
            .collect(),
        is_typed: false,
        back: &format!("r/{name}"),
    };
    if !question.is_confirmed(visit) {
        return question.ask(visit);
    }
    let deletion = async { Ok(visit.shared.registry.delete_manifest(name, tag).await?) };
    visit.once(deletion).await?;
    Ok(undo::after_tag(visit, name, tag))
}

pub(crate) async fn images<'d>(
    visit: &Visit<'_>,
    name: &RepositoryName,
    digests: impl IntoIterator<Item = &'d str>,
) -> Result<HttpResponse, WebError> {
    visit.editor()?;
    let versions = digests
        .into_iter()
        .map(|it| it.parse().map(Version::Digest));
    let versions: Vec<_> = versions.collect::<Result<_, _>>()?;
    if versions.is_empty() {
        return Ok(visit.report_on(&format!("r/{name}"), "selected=none"));
    }
    if let Some(page) = visit.once(delete_images(visit, name, &versions)).await? {
        return Ok(page);
    }
    // The first entry is that of a manifest, or of a tag that pointed to one.
    let entry = visit.earlier_entry().await?.unwrap_or_default();
    let digest = present(entry.digest).unwrap_or(entry.previous_digest);
    let run = run_of(&visit.web.metadata, name.as_str(), &digest).await?;
    Ok(undo::after_images(visit, name, run.unwrap_or_default()))
}

async fn delete_images(
    visit: &Visit<'_>,
    name: &RepositoryName,
    versions: &[Version],
) -> Result<HttpResponse, WebError> {
    let metadata = &visit.web.metadata;
    let plan = visit.editor()?.plan_deletion(name, versions).await?;

    let space = Return::of_images(&metadata.settings().await?, plan.is_in_use());
    let (mut details, mut warnings) = (Vec::new(), Vec::new());
    for image in &plan.images {
        let deletion = &image.deletion;
        let tags = Vec::from_iter(deletion.tags.iter().map(|it| it.tag.as_str()));
        let label = format!(
            "{} ({})",
            deletion.digest.short(),
            present(tags.join(", ")).as_deref().unwrap_or("untagged")
        );
        details.push(format!("{label}: {}", deletion.size.size()));
        let users = visible(visit.principal()?, name.as_str(), image.users.clone());
        warnings.extend(users.iter().map(|user| in_use(&label, user)));
    }
    let question = Question {
        number: None,
        action: if plan.images.len() == 1 {
            "Delete image"
        } else {
            "Delete images"
        },
        subject: name.as_str(),
        consequence: &format!(
            "Tags, platforms and signatures are deleted with their image. This removes {} from the repository. {} {}",
            plan.size().size(),
            reversibility(visit).await?,
            sentence(&space.describe())
        ),
        is_typed: !warnings.is_empty(),
        details,
        warnings,
        back: &format!("r/{name}"),
    };
    if question.is_outdated(visit) && visit.earlier_entry().await?.is_some() {
        // An overlapping request with this form has made the difference, and `once` reports its result.
        return Err(WebError::Conflict("the deletion has begun".to_owned()));
    }
    if !question.is_confirmed(visit) || question.is_outdated(visit) {
        return question.ask(visit);
    }
    let access = visit.shared.registry.policy().write_access()?;
    let run = plan.execute(access, metadata).await?;
    Ok(undo::after_images(visit, name, run))
}

fn in_use(what: &str, (source, image): &(String, InUseImage)) -> String {
    match image.workloads.join(", ").as_str() {
        "" => format!("{what} is in use by {source}."),
        workloads => format!("{what} is in use by {source}: {workloads}."),
    }
}

/// Returns a sentence on whether a deletion can be undone.
async fn reversibility(visit: &Visit<'_>) -> Result<String, WebError> {
    Ok(
        match trash::period_ms(&visit.web.metadata.settings().await?) {
            0 => "This cannot be undone.".to_owned(),
            period_ms => format!(
                "You can restore it from the trash for {}.",
                period_ms.duration()
            ),
        },
    )
}

pub(crate) async fn repository(
    visit: &Visit<'_>,
    name: RepositoryName,
) -> Result<HttpResponse, WebError> {
    authorize(visit, Action::Admin, &name)?;
    let repository = visit
        .web
        .metadata
        .read(|view| read::repository(view, name.as_str()))
        .await?;
    let sources = visit.web.browser.sources_using(&name).await?;
    let space = Return::of_repository(&visit.web.metadata.settings().await?, !sources.is_empty());
    let question = Question {
        number: None,
        action: "Delete repository",
        subject: name.as_str(),
        consequence: &format!(
            "All of its tags, images and signatures are deleted. {} {}",
            reversibility(visit).await?,
            sentence(&space.describe())
        ),
        details: Vec::from_iter(
            repository
                .and_then(|it| present(it.size))
                .map(|size| format!("It holds {}.", size.size())),
        ),
        warnings: sources
            .iter()
            .map(|source| format!("Images of this repository are in use by {source}."))
            .collect(),
        is_typed: true,
        back: &format!("r/{name}"),
    };
    if !question.is_confirmed(visit) {
        return question.ask(visit);
    }
    let at_ms = match visit.once(delete_repository(visit, &name)).await? {
        Some(at_ms) => at_ms,
        None => visit.earlier_entry().await?.map(|event| event.at_ms),
    };
    Ok(undo::after_repository(visit, &name, at_ms))
}

/// Returns the time under which the trash has the deletion.
async fn delete_repository(
    visit: &Visit<'_>,
    name: &RepositoryName,
) -> Result<Option<u64>, WebError> {
    let access = visit.shared.registry.policy().write_access()?;
    let metadata = &visit.web.metadata;
    let earlier = undo::last_deletion(metadata, name).await?;
    let deletion = Deletion::begin(access, metadata.clone(), name.clone(), false).await?;
    spawn_local(RequestContext::current().scope(async move {
        if let Err(error) = deletion.finish(|_| ()).await {
            tracing::warn!(
                error = with_causes(&error),
                "repository deletion interrupted; the leader will resume it"
            );
        }
    }));
    // An empty repository leaves nothing in the trash.
    let latest = undo::last_deletion(metadata, name).await?;
    Ok(latest.filter(|_| latest != earlier))
}
