//! The robot accounts of a project.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_images::browse::Batch;
use roadstead_proto::rpc::admin::{RobotCredential, RotateRobotRequest};
use roadstead_proto::rpc::resources::Kind;

use super::Frame;
use crate::console::Robot;
use crate::parameters::Options;
use crate::ui::access::robots::{issue, overlap_ms, question, read_form, renew, rotation};
use crate::ui::page::feedback::Feedback;
use crate::ui::page::format::Number;
use crate::ui::{Layout, WebError};

#[derive(Template)]
#[template(path = "project/robots.html")]
struct RobotsPage<'a> {
    layout: Layout,
    frame: &'a Frame<'a>,
    feedback: &'a Feedback<'a>,
    robots: Batch<Robot>,
    /// The repositories that the form suggests.
    patterns: String,
}

impl RobotsPage<'_> {
    fn link(&self, robot: &Robot, action: &str) -> String {
        let name = robot.name.rsplit('+').next().unwrap_or_default();
        format!("{}{}&{action}={name}", self.layout.root, self.frame.path())
    }
}

pub(super) async fn serve(frame: &Frame<'_>) -> Result<HttpResponse, WebError> {
    let Frame { visit, project, .. } = frame;
    let (resources, principal, back) = (&visit.web.resources, visit.principal()?, frame.path());
    if let Some(name) = visit.query.given("rotate") {
        let name = frame.qualify(name);
        let question = rotation(visit, &name, &back).await?;
        if !question.is_confirmed(visit) {
            return question.ask(visit);
        }
        let request = RotateRobotRequest {
            name: name.clone(),
            lifetime_ms: None,
        };
        let overlap_ms = overlap_ms(visit)?;
        let work = async {
            Ok(resources
                .rotate_robot(principal, request, overlap_ms)
                .await?)
        };
        return issue(visit, "Secret rotated", &name, &back, work).await;
    }
    if let Some(name) = visit.query.given("renew") {
        return renew(visit, &frame.qualify(name), &back).await;
    }
    if let Some(name) = visit.query.given("revoke") {
        let name = frame.qualify(name);
        let question = question("Revoke account", &name, &back);
        if !question.is_confirmed(visit) {
            return question.ask(visit);
        }
        let work = async { Ok(resources.revoke_robot(principal, &name).await?) };
        visit.once(work).await?;
        return Ok(visit.redirect_after_removal(Kind::Robot, &back));
    }
    let mut feedback = Feedback::none(visit);
    if visit.is_post() {
        let name = frame.qualify(visit.field("name"));
        match issue(visit, "Robot account created", &name, &back, create(frame)).await {
            Ok(page) => return Ok(page),
            Err(failure) => feedback = Feedback::failed(visit, &failure),
        }
    }
    let paging = visit.query.paging();
    feedback.render(&RobotsPage {
        layout: frame.layout(),
        frame,
        feedback: &feedback,
        robots: visit
            .web
            .robots(principal, Some(&project.name), &paging)
            .await?,
        patterns: format!("{}/**", project.name),
    })
}

async fn create(frame: &Frame<'_>) -> Result<RobotCredential, WebError> {
    let mut request = read_form(frame.visit)?;
    request.name = frame.qualify(&request.name);
    let (resources, principal) = (&frame.visit.web.resources, frame.visit.principal()?);
    Ok(resources.create_robot(principal, request).await?)
}
