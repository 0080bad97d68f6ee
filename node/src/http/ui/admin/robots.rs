//! The pages for robot accounts.

use std::num::NonZeroU16;

use actix_web::HttpResponse;
use askama::Template;
use roadstead_cluster::metadata::limits::{ROBOT_ACTIONS_MAX, ROBOT_GRANTS_MAX};
use roadstead_proto::rpc::admin::{CreateRobotRequest, RobotCredential, RobotGrant};

use crate::browse::Batch;
use crate::http::ui::confirm::Question;
use crate::http::ui::{Layout, Visit, WebError, format, render, with_status};
use crate::http::web::console::{Console, Robot};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

#[derive(Template)]
#[template(path = "admin/robots.html")]
struct RobotsPage<'a> {
    layout: Layout,
    visit: &'a Visit<'a>,
    robots: Batch<Robot>,
    error: Option<String>,
}

#[derive(Template)]
#[template(path = "admin/secret.html")]
struct SecretPage {
    layout: Layout,
    credential: RobotCredential,
}

pub(super) async fn list(
    visit: &Visit<'_>,
    console: &Console<'_>,
    error: Option<String>,
) -> Result<HttpResponse, WebError> {
    let robots = console.robots(&visit.query.paging()).await?;
    render(&RobotsPage {
        layout: visit.layout("Robot accounts"),
        visit,
        robots,
        error,
    })
}

pub(super) async fn create(
    visit: &Visit<'_>,
    console: &Console<'_>,
) -> Result<HttpResponse, WebError> {
    let created = async { console.create_robot(parse_form(visit)?).await };
    match created.await {
        Ok(credential) => render(&SecretPage {
            layout: visit.layout("Robot account created"),
            credential,
        }),
        Err(failure) => {
            let page = list(visit, console, Some(format::sentence(&failure.to_string()))).await?;
            Ok(with_status(failure.status(), page))
        }
    }
}

fn parse_form(visit: &Visit<'_>) -> Result<CreateRobotRequest, WebError> {
    let days: NonZeroU16 = visit.field("days").parse().map_err(|_| {
        WebError::BadRequest("the lifetime must be from 1 to 65535 days".to_owned())
    })?;
    // Take one more than each limit, so that the service reports the excess.
    let actions = visit
        .field("actions")
        .split(',')
        .take(ROBOT_ACTIONS_MAX + 1);
    let patterns = visit
        .field("repositories")
        .split([',', ' '])
        .filter(|it| !it.is_empty());
    let grants = patterns
        .take(ROBOT_GRANTS_MAX + 1)
        .map(|pattern| RobotGrant {
            repository: pattern.to_owned(),
            actions: actions.clone().map(str::to_owned).collect(),
        });
    Ok(CreateRobotRequest {
        name: visit.field("name").to_owned(),
        description: visit.field("description").to_owned(),
        grants: grants.collect(),
        lifetime_ms: Some(u64::from(days.get()) * DAY_MS),
    })
}

pub(super) async fn rotate(
    visit: &Visit<'_>,
    console: &Console<'_>,
    name: &str,
) -> Result<HttpResponse, WebError> {
    let question = question("Rotate secret", name);
    if !question.is_confirmed(visit) {
        return question.ask(visit);
    }
    render(&SecretPage {
        layout: visit.layout("Secret rotated"),
        credential: console.rotate_robot(name).await?,
    })
}

pub(super) async fn revoke(
    visit: &Visit<'_>,
    console: &Console<'_>,
    name: &str,
) -> Result<HttpResponse, WebError> {
    let question = question("Revoke account", name);
    if !question.is_confirmed(visit) {
        return question.ask(visit);
    }
    console.revoke_robot(name).await?;
    Ok(visit.redirect(question.back))
}

fn question<'a>(action: &'a str, name: &'a str) -> Question<'a> {
    Question {
        action,
        subject: name,
        consequence: "The current secret and its tokens stop working immediately.",
        is_typed: false,
        back: "admin/robots",
        ..Question::default()
    }
}
