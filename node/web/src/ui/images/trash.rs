//! The trash page, and the restores and purges that it offers.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_cluster::{read, unix_ms};
use roadstead_config::Action;
use roadstead_images::browse::{Page, Parameters};
use roadstead_images::trash;
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::admin::{TrashProgress, TrashedItem};
use roadstead_registry::finish_deletion;
use roadstead_registry::manifests::image_deletion::Target;

use super::delete::authorize;
use super::undo;
use crate::content::{list_run, list_trash};
use crate::parameters::Options;
use crate::ui::page::confirm::Question;
use crate::ui::page::format::{DigestText, Number};
use crate::ui::page::origin;
use crate::ui::{Layout, Visit, WebError, render};

#[derive(Template)]
#[template(path = "images/trash.html")]
struct TrashPage<'a> {
    layout: Layout,
    visit: &'a Visit<'a>,
    page: Page<TrashedItem>,
    /// The retention run or image deletion to which the page is limited.
    run: Option<u64>,
    /// What the preceding action did, and its totals.
    outcome: Option<(String, TrashProgress)>,
}

pub(crate) async fn serve(visit: &Visit<'_>, path: &str) -> Result<HttpResponse, WebError> {
    match path.split_once('/') {
        None if path.is_empty() && visit.is_post() => Box::pin(restore_once(visit)).await,
        None if path.is_empty() => list(visit, None).await,
        Some(("purge", target)) => {
            let page = visit.once(purge(visit, &target.parse()?)).await?;
            Ok(page.unwrap_or_else(|| visit.report_on("trash", "done=purged")))
        }
        _ => Err(WebError::NotFound),
    }
}

async fn list(
    visit: &Visit<'_>,
    outcome: Option<(String, TrashProgress)>,
) -> Result<HttpResponse, WebError> {
    if visit.offers_sign_in() {
        return Err(WebError::SignIn);
    }
    let (web, principal) = (visit.web, visit.principal()?);
    let run = visit.query.given("run").map(parse_run).transpose()?;
    // The page of a run has no filter, because its button restores all of it.
    let unfiltered = Parameters {
        text: "",
        ..visit.query.paging()
    };
    let page = match run {
        Some(run) => list_run(web, principal, run, &unfiltered).await?,
        None => list_trash(web, principal, &visit.query).await?,
    };
    render(&TrashPage {
        layout: visit.layout("Trash"),
        page,
        run,
        visit,
        outcome,
    })
}

fn parse_run(text: &str) -> Result<u64, WebError> {
    let run = text.parse().ok().filter(|run| *run > 0);
    run.ok_or_else(|| WebError::BadRequest("the run is not a positive number".to_owned()))
}

/// Shows what an action did, on the trash page as the user left it.
async fn report(
    visit: &Visit<'_>,
    outcome: (String, TrashProgress),
) -> Result<HttpResponse, WebError> {
    let query = match visit.origin().as_deref().map(origin::split) {
        Some(("trash", query)) => query,
        _ => visit.query.clone(),
    };
    list(&visit.at("trash", query), Some(outcome)).await
}

async fn restore_once(visit: &Visit<'_>) -> Result<HttpResponse, WebError> {
    let work = async {
        match visit.form.given("run") {
            Some(run) => restore_run(visit, parse_run(run)?).await,
            None => restore(visit, visit.field("restore").parse()?).await,
        }
    };
    if let Some((done, totals)) = visit.once(work).await?
        && visit.earlier_entry().await?.is_none()
    {
        // An Undo returns to its page, unless there is more to say than that it worked.
        let is_undo = visit.origin().is_some_and(|it| !it.starts_with("trash"));
        if !is_undo || totals.problem_count > 0 || !totals.warnings.is_empty() {
            return report(visit, (done, totals)).await;
        }
    }
    Ok(visit.finish("trash", "restored"))
}

async fn restore_run(visit: &Visit<'_>, run: u64) -> Result<(String, TrashProgress), WebError> {
    let totals = match visit.editor()?.restore_run(run).await {
        Err(WebError::Unknown(_)) => return Err(nothing_to_undo()),
        restored => restored?,
    };
    Ok(("Restored".to_owned(), totals))
}

fn nothing_to_undo() -> WebError {
    let message = "the trash has nothing of this deletion that you may restore; it may have \
                   expired or been restored";
    WebError::Unknown(message.to_owned())
}

/// Checks that restoring a repository undoes the deletion at this time, and waits for its end.
async fn prepare_undo(
    visit: &Visit<'_>,
    name: &RepositoryName,
    at_ms: &str,
) -> Result<(), WebError> {
    visit.editor()?.check_restore(name)?;
    visit.shared.registry.policy().check_write()?;
    let metadata = &visit.web.metadata;
    // A repeated request would otherwise restore what was deleted earlier.
    let latest = undo::last_deletion(metadata, name).await?;
    if latest.is_none() || latest != at_ms.parse().ok() {
        return Err(nothing_to_undo());
    }
    finish_deletion(metadata, name.as_str(), "").await?;
    Ok(())
}

async fn restore(visit: &Visit<'_>, target: Target) -> Result<(String, TrashProgress), WebError> {
    if let Some(at_ms) = visit.form.given("at") {
        prepare_undo(visit, &target.repository, at_ms).await?;
    }
    let done = format!("Restored from {target}");
    let totals = visit.editor()?.restore(target).await?;
    Ok((done, totals))
}

/// No project role includes destroying the trash.
fn check_purge(visit: &Visit<'_>, name: &RepositoryName) -> Result<(), WebError> {
    authorize(visit, Action::Admin, name)?;
    if visit
        .principal()?
        .may_without_projects(Action::Admin, name.as_str())
    {
        return Ok(());
    }
    Err(WebError::Forbidden(format!(
        "purging requires an access rule that grants admin access to {name}"
    )))
}

async fn purge(visit: &Visit<'_>, target: &Target) -> Result<HttpResponse, WebError> {
    check_purge(visit, &target.repository)?;
    let metadata = &visit.web.metadata;
    let estimate = trash::purge(None, metadata, target, &|_| ()).await?;
    let question = Question {
        action: "Purge",
        subject: &target.to_string(),
        consequence: &format!(
            "This destroys what the trash has of it (tags: {}, manifests: {}). It cannot be undone.",
            estimate.tags, estimate.manifests
        ),
        is_typed: true,
        back: "trash",
        ..Question::default()
    };
    if !question.is_confirmed(visit) {
        return question.ask(visit);
    }
    let access = visit.shared.registry.policy().write_access()?;
    let mut totals = trash::purge(Some(access), metadata, target, &|_| ()).await?;
    if visit.principal()?.is_admin() {
        let replicator = visit.shared.replicator.iter();
        totals
            .survivors
            .extend(replicator.flat_map(|it| it.describe_copies(target.repository.as_str())));
    } else {
        // The list names repositories that the user may not be allowed to see.
        totals.survivors = vec![
            "other repositories, replicas and backups may have copies; ask an administrator"
                .to_owned(),
        ];
    }
    report(visit, (format!("Purged from {target}"), totals)).await
}

impl TrashPage<'_> {
    fn target(item: &TrashedItem) -> String {
        match (item.tag.as_str(), item.digest.as_str()) {
            ("", "") => item.repository.clone(),
            ("", digest) => format!("{}@{digest}", item.repository),
            (tag, digest) => format!("{}:{tag}@{digest}", item.repository),
        }
    }

    fn label(item: &TrashedItem) -> String {
        match item.tag.as_str() {
            "" => Self::target(item),
            tag => format!("{}:{tag}", item.repository),
        }
    }

    /// Returns the target that purges only this item. A tag's name may stand for several images.
    fn purge_target(item: &TrashedItem) -> String {
        match item.digest.as_str() {
            "" => item.repository.clone(),
            digest => format!("{}@{}", item.repository, digest.short()),
        }
    }

    fn may_restore(&self, item: &TrashedItem) -> bool {
        // Restoring a repository undoes its latest deletion, so only that row offers it.
        let is_later = |other: &TrashedItem| {
            other.digest.is_empty()
                && other.repository == item.repository
                && other.removed_at_unix_ms > item.removed_at_unix_ms
        };
        !(item.digest.is_empty() && self.page.items.iter().any(is_later))
            && item.repository.parse().is_ok_and(|name| {
                let editor = self.visit.editor();
                editor.is_ok_and(|it| it.check_restore(&name).is_ok())
            })
    }

    /// Returns the repository to return to after a restore.
    fn origin(&self) -> Option<RepositoryName> {
        let name: RepositoryName = self.visit.query.text("repository").parse().ok()?;
        let metadata = &self.visit.web.metadata;
        let row = metadata.read_rows(|view| read::repository(view, name.as_str()));
        let may_see = self
            .visit
            .principal()
            .ok()?
            .may(Action::Pull, name.as_str());
        (may_see && row.ok()?.is_some()).then_some(name)
    }

    fn may_restore_any(&self) -> bool {
        self.page.items.iter().any(|item| self.may_restore(item))
    }

    fn may_purge(&self, item: &TrashedItem) -> bool {
        item.repository
            .parse()
            .is_ok_and(|name| check_purge(self.visit, &name).is_ok())
    }

    fn expiry(item: &TrashedItem) -> u64 {
        unix_ms().saturating_add(item.expires_in_ms)
    }
}
