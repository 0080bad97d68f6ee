//! The trash page, and the restores and purges that it offers.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_cluster::unix_ms;
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::admin::{TrashProgress, TrashedItem};

use super::confirm::Question;
use super::delete::authorize;
use super::format::{DigestText, Number};
use super::{Layout, Visit, WebError, render};
use crate::config::Action;
use crate::content::image_deletion::Target;
use crate::http::web::content::list_trash;
use crate::manage::browse::Page;
use crate::manage::trash;

#[derive(Template)]
#[template(path = "trash.html")]
struct TrashPage<'a> {
    layout: Layout,
    visit: &'a Visit<'a>,
    page: Page<TrashedItem>,
    /// What the preceding action did, and its totals.
    outcome: Option<(String, TrashProgress)>,
}

pub(super) async fn serve(visit: &Visit<'_>, path: &str) -> Result<HttpResponse, WebError> {
    match path.split_once('/') {
        None if path.is_empty() && visit.is_post() => {
            restore(visit, visit.field("restore").parse()?).await
        }
        None if path.is_empty() => list(visit, None).await,
        Some(("purge", target)) => purge(visit, &target.parse()?).await,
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
    render(&TrashPage {
        layout: visit.layout("Trash"),
        page: list_trash(visit.web, visit.principal()?, &visit.query).await?,
        visit,
        outcome,
    })
}

async fn restore(visit: &Visit<'_>, target: Target) -> Result<HttpResponse, WebError> {
    let done = format!("Restored from {target}");
    let totals = visit.editor()?.restore(target).await?;
    list(visit, Some((done, totals))).await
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
    let estimate = trash::purge(None, metadata, target, |_| ()).await?;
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
    let mut totals = trash::purge(Some(access), metadata, target, |_| ()).await?;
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
    list(visit, Some((format!("Purged from {target}"), totals))).await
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

    fn may_purge(&self, item: &TrashedItem) -> bool {
        item.repository
            .parse()
            .is_ok_and(|name| check_purge(self.visit, &name).is_ok())
    }

    fn expiry(item: &TrashedItem) -> u64 {
        unix_ms().saturating_add(item.expires_in_ms)
    }
}
