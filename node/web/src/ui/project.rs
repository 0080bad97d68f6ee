//! The page of a project. Each tab shows what the client's role allows, and `Resources` enforces it.

mod members;
mod policy;
pub(super) mod projects;
mod robots;
mod usage;
mod webhooks;

use actix_web::HttpResponse;
use askama::Template;
use roadstead_base::error::RegistryError;
use roadstead_cluster::resources::has_repositories;
use roadstead_config::Action;
use roadstead_config::resources::{parse_size, parse_visibility, show_size, visibility_name};
use roadstead_images::browse;
use roadstead_images::browse::{Listing, Page, Repository, Sort, present};
use roadstead_projects::{Operation, allows, require};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Project};

use super::page::confirm::Question;
use super::page::feedback::{Changed, Feedback};
use super::page::format::Number;
use super::{Layout, Visit, WebError, access, audit, render};
use crate::parameters::Options;
use crate::projects::ProjectSummary;

/// Each tab's parameter and label, and the operation that makes it useful.
const TABS: [(&str, &str, Operation); 9] = [
    ("", "Repositories", Operation::ViewProject),
    ("usage", "Usage", Operation::ReadProject),
    ("members", "Members", Operation::ReadProject),
    ("robots", "Robots", Operation::ManageRobots),
    ("policy", "Policy", Operation::ReadProject),
    ("webhooks", "Webhooks", Operation::ManageWebhooks),
    ("access", "Check access", Operation::ExplainAccess),
    ("audit", "Audit log", Operation::ReadAudit),
    ("settings", "Settings", Operation::ChangeProject),
];

/// A project as one client sees it.
struct Frame<'a> {
    visit: &'a Visit<'a>,
    project: ProjectSummary,
    tab: &'a str,
}

#[derive(Template)]
#[template(path = "project/repositories.html")]
struct RepositoriesPage<'a> {
    layout: Layout,
    frame: &'a Frame<'a>,
    listing: Listing,
    page: Page<Repository>,
    /// The repository that has the project's own name.
    namesake: Option<Repository>,
    may_push: bool,
}

#[derive(Template)]
#[template(path = "project/audit.html")]
struct AuditPage<'a> {
    layout: Layout,
    frame: &'a Frame<'a>,
    feedback: &'a Feedback<'a>,
    entries: Option<audit::Log>,
}

#[derive(Template)]
#[template(path = "project/access.html")]
struct AccessPage<'a> {
    layout: Layout,
    frame: &'a Frame<'a>,
    feedback: &'a Feedback<'a>,
    answer: Option<access::Answer>,
}

#[derive(Template)]
#[template(path = "project/settings.html")]
struct SettingsPage<'a> {
    layout: Layout,
    frame: &'a Frame<'a>,
    feedback: &'a Feedback<'a>,
    version: u64,
    description: &'a str,
    visibility: &'a str,
    quota: String,
    may_set_quota: bool,
    may_delete: bool,
}

pub(super) async fn serve(visit: &Visit<'_>, name: &str) -> Result<HttpResponse, WebError> {
    let page = Box::pin(serve_tab(visit, name)).await;
    // The first submission of a form may have ended the client's access to the project.
    if page.is_err() && visit.earlier_entry().await?.is_some() {
        return Ok(match visit.query.text("delete") {
            "true" => visit.redirect_after_removal(Kind::Project, "projects"),
            _ => visit.redirect("projects?saved=true"),
        });
    }
    page
}

async fn serve_tab(visit: &Visit<'_>, name: &str) -> Result<HttpResponse, WebError> {
    let (principal, tab) = (visit.principal()?, visit.query.text("tab"));
    let found = TABS.iter().find(|it| it.0 == tab);
    let (.., operation) = *found.ok_or(WebError::NotFound)?;
    if visit.offers_sign_in() && !allows(principal, operation, Some(name)) {
        return Err(WebError::SignIn);
    }
    let frame = &Frame {
        project: visit.web.project(principal, name).await?,
        visit,
        tab,
    };
    require(principal, operation, Some(name))?;
    match tab {
        "members" => Box::pin(members::serve(frame)).await,
        "robots" => Box::pin(robots::serve(frame)).await,
        "policy" => Box::pin(policy::serve(frame)).await,
        "webhooks" => Box::pin(webhooks::serve(frame)).await,
        "settings" => Box::pin(settings(frame)).await,
        _ if visit.is_post() => Err(WebError::NotFound),
        "usage" => Box::pin(usage::serve(frame)).await,
        "audit" => {
            let (feedback, entries) = audit::search(visit, Some(name)).await?;
            feedback.render(&AuditPage {
                layout: frame.layout(),
                frame,
                feedback: &feedback,
                entries,
            })
        }
        "access" => {
            let (feedback, answer) = access::ask(visit).await;
            feedback.render(&AccessPage {
                layout: frame.layout(),
                frame,
                feedback: &feedback,
                answer,
            })
        }
        _ => repositories(frame).await,
    }
}

impl Frame<'_> {
    fn layout(&self) -> Layout {
        self.visit.layout(&self.project.name)
    }

    fn allows(&self, operation: Operation) -> bool {
        let principal = self.visit.principal();
        principal.is_ok_and(|it| allows(it, operation, Some(&self.project.name)))
    }

    fn tabs(&self) -> Vec<(&'static str, &'static str)> {
        let allowed = TABS.iter().filter(|it| self.allows(it.2));
        allowed.map(|it| (it.0, it.1)).collect()
    }

    /// Returns the path of this tab, relative to the UI's root.
    fn path(&self) -> String {
        format!("p/{}?tab={}", self.project.name, self.tab)
    }

    /// Returns the full name of a robot or webhook of the project.
    fn qualify(&self, name: &str) -> String {
        format!("{}+{name}", self.project.name)
    }

    /// Returns the project's document and its version.
    async fn load(&self) -> Result<(Project, u64), WebError> {
        let (resources, name) = (&self.visit.web.resources, &self.project.name);
        let entry = resources.get(self.visit.principal()?, Kind::Project, name);
        let entry = entry.await?;
        match entry.resource.and_then(|it| it.spec) {
            Some(Spec::Project(project)) => Ok((project, entry.version)),
            _ => Err(WebError::NotFound),
        }
    }

    /// Edits the project, unless it has changed since the form was rendered.
    async fn change(&self, edit: impl FnOnce(&mut Project) -> Result<(), WebError>) -> Changed {
        let (mut project, version) = self.load().await?;
        if self.visit.version()? != version {
            return Err(WebError::Stale(
                "someone changed the project after you opened this page; nothing was saved"
                    .to_owned(),
            ));
        }
        edit(&mut project)?;
        let name = &self.project.name;
        self.visit.put(name, Spec::Project(project), version).await
    }

    /// Redirects after a change, which may have ended the client's own access.
    async fn saved(&self) -> HttpResponse {
        match self.load().await {
            Ok(_) => self.visit.report_on(&self.path(), "saved=true"),
            Err(_) => self.visit.redirect("projects?saved=true"),
        }
    }
}

async fn repositories(frame: &Frame<'_>) -> Result<HttpResponse, WebError> {
    let Frame { visit, project, .. } = frame;
    let (browser, principal) = (&visit.web.browser, visit.principal()?);
    let listing = visit.query.paging().listing(Sort::REPOSITORIES)?;
    let (page, _) = browser
        .namespace(principal, &project.name, listing.clone())
        .await?;
    let namesake = match browser.repository(principal, &project.name.parse()?).await {
        Err(browse::Error::Registry(RegistryError::NameUnknown(_))) => None,
        found => Some(found?).filter(|it| page.offset == 0 && it.name.contains(&listing.text)),
    };
    render(&RepositoriesPage {
        layout: frame.layout(),
        frame,
        may_push: principal.may(Action::Push, &format!("{}/app", project.name)),
        listing,
        page,
        namesake,
    })
}

async fn settings(frame: &Frame<'_>) -> Result<HttpResponse, WebError> {
    let visit = frame.visit;
    if visit.query.text("delete") == "true" {
        let question = Question {
            action: "Delete project",
            subject: &frame.project.name,
            consequence: "Its members lose their roles, and its robots and webhooks are deleted. No image is deleted. This cannot be undone.",
            is_typed: true,
            back: "projects",
            ..Question::default()
        };
        return visit.delete(Kind::Project, question).await;
    }
    let change = frame.change(|project| read_settings(visit, project));
    let mut feedback = Feedback::of(visit, change).await?;
    if feedback.is_done() {
        return Ok(frame.saved().await);
    }
    feedback.forget_if_stale();
    // The values and the version must come from one read.
    let (project, version) = frame.load().await?;
    let metadata = &visit.web.metadata;
    let is_in_use = metadata.read_local(|view| has_repositories(view, &frame.project.name))?;
    feedback.render(&SettingsPage {
        layout: frame.layout(),
        frame,
        feedback: &feedback,
        version: feedback.next_version(version),
        description: &project.description,
        visibility: visibility_name(project.visibility()),
        quota: project.quota.map(show_size).unwrap_or_default(),
        may_set_quota: frame.allows(Operation::SetQuota),
        may_delete: visit.principal()?.is_admin() || !project.is_delegated && !is_in_use,
    })
}

/// Reads the fields of `project/fields.html`.
pub(super) fn read_settings(visit: &Visit<'_>, project: &mut Project) -> Result<(), WebError> {
    let invalid = |message: &str| WebError::BadRequest(message.to_owned());
    let visibility = parse_visibility(visit.field("visibility"));
    project.set_visibility(visibility.ok_or_else(|| invalid("choose a visibility"))?);
    visit
        .field("description")
        .clone_into(&mut project.description);
    // The form may show a rounded size.
    let shown = project.quota.map(show_size).unwrap_or_default();
    if visit.form.get("quota").is_some_and(|quota| quota != shown) {
        let not_a_size = || invalid("the quota must be a number with a unit, such as 500GiB");
        let size = present(visit.field("quota")).map(|it| parse_size(it).ok_or_else(not_a_size));
        project.quota = size.transpose()?;
    }
    Ok(())
}
