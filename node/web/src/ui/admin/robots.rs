//! The pages for robot accounts.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_images::browse::Batch;
use roadstead_proto::rpc::admin::RotateRobotRequest;
use roadstead_proto::rpc::resources::Kind;

use crate::console::{Console, Robot};
use crate::parameters::Options;
use crate::ui::access::robots::{issue, overlap_ms, question, read_form, renew, rotation};
use crate::ui::page::feedback::Feedback;
use crate::ui::{Layout, Visit, WebError};

const PATH: &str = "admin/robots";

#[derive(Template)]
#[template(path = "admin/robots.html")]
struct RobotsPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    robots: Batch<Robot>,
    /// The repositories that the form suggests.
    patterns: &'a str,
}

impl RobotsPage<'_> {
    fn link(&self, robot: &Robot, action: &str) -> String {
        format!("{}{PATH}/{}/{action}", self.layout.root, robot.name)
    }
}

/// Serves the list, or `NAME/ACTION`. The name of a project's robot may contain slashes.
pub(super) async fn serve(
    visit: &Visit<'_>,
    console: &Console<'_>,
    path: &str,
) -> Result<HttpResponse, WebError> {
    match path.rsplit_once('/') {
        None if path.is_empty() => list(visit, console).await,
        Some((name, "rotate")) => rotate(visit, console, name).await,
        Some((name, "renew")) => renew(visit, name, PATH).await,
        Some((name, "revoke")) => revoke(visit, console, name).await,
        _ => Err(WebError::NotFound),
    }
}

async fn list(visit: &Visit<'_>, console: &Console<'_>) -> Result<HttpResponse, WebError> {
    let mut feedback = Feedback::none(visit);
    if visit.is_post() {
        let created = async { console.create_robot(read_form(visit)?).await };
        let name = visit.field("name");
        match issue(visit, "Robot account created", name, PATH, created).await {
            Ok(page) => return Ok(page),
            Err(failure) => feedback = Feedback::failed(visit, &failure),
        }
    }
    feedback.render(&RobotsPage {
        layout: visit.layout("Robot accounts"),
        feedback: &feedback,
        robots: console.robots(&visit.query.paging()).await?,
        patterns: "",
    })
}

async fn rotate(
    visit: &Visit<'_>,
    console: &Console<'_>,
    name: &str,
) -> Result<HttpResponse, WebError> {
    let question = rotation(visit, name, PATH).await?;
    if !question.is_confirmed(visit) {
        return question.ask(visit);
    }
    let overlap_ms = overlap_ms(visit)?;
    let work = async {
        if overlap_ms == 0 {
            return console.rotate_robot(name).await;
        }
        let request = RotateRobotRequest {
            name: name.to_owned(),
            lifetime_ms: None,
        };
        let (resources, principal) = (&visit.web.resources, visit.principal()?);
        Ok(resources
            .rotate_robot(principal, request, overlap_ms)
            .await?)
    };
    issue(visit, "Secret rotated", name, PATH, work).await
}

async fn revoke(
    visit: &Visit<'_>,
    console: &Console<'_>,
    name: &str,
) -> Result<HttpResponse, WebError> {
    let question = question("Revoke account", name, PATH);
    if !question.is_confirmed(visit) {
        return question.ask(visit);
    }
    visit.once(console.revoke_robot(name)).await?;
    Ok(visit.redirect_after_removal(Kind::Robot, PATH))
}
