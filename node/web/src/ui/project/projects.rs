//! The list of projects, and the form that creates one.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_images::browse::Batch;
use roadstead_projects::{Operation, allows};
use roadstead_proto::rpc::resources::Project;
use roadstead_proto::rpc::resources::resource::Spec;

use super::read_settings;
use crate::parameters::Options;
use crate::projects::ProjectSummary;
use crate::ui::page::feedback::{Changed, Feedback};
use crate::ui::page::format::Number;
use crate::ui::{Layout, Visit, WebError};

#[derive(Template)]
#[template(path = "project/projects.html")]
struct ProjectsPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    projects: Batch<ProjectSummary>,
    may_create: bool,
    may_set_quota: bool,
}

pub(crate) async fn serve(visit: &Visit<'_>) -> Result<HttpResponse, WebError> {
    if visit.offers_sign_in() {
        return Err(WebError::SignIn);
    }
    let principal = visit.principal()?;
    let feedback = Feedback::of(visit, create(visit)).await?;
    if feedback.is_done() {
        return Ok(visit.redirect(&format!("p/{}?done=project", visit.field("name"))));
    }
    feedback.render(&ProjectsPage {
        layout: visit.layout("Projects"),
        feedback: &feedback,
        projects: visit.web.projects(principal, &visit.query.paging()).await?,
        may_create: allows(principal, Operation::CreateProject, None),
        may_set_quota: allows(principal, Operation::SetQuota, None),
    })
}

async fn create(visit: &Visit<'_>) -> Changed {
    let mut project = Project::default();
    read_settings(visit, &mut project)?;
    let name = visit.field("name");
    visit.put(name, Spec::Project(project), 0).await
}
