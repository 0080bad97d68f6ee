//! What the robot pages of administrators and of projects share.

use std::num::NonZeroU16;

use actix_web::HttpResponse;
use askama::Template;
use roadstead_cluster::metadata::limits::{ROBOT_ACTIONS_MAX, ROBOT_GRANTS_MAX};
use roadstead_proto::rpc::admin::{CreateRobotRequest, RobotCredential, RobotGrant};

use super::confirm::Question;
use super::{Layout, Visit, WebError, render};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

#[derive(Template)]
#[template(path = "secret.html")]
struct SecretPage<'a> {
    layout: Layout,
    credential: RobotCredential,
    back: &'a str,
}

pub(super) fn show_secret(
    visit: &Visit<'_>,
    title: &str,
    credential: RobotCredential,
    back: &str,
) -> Result<HttpResponse, WebError> {
    render(&SecretPage {
        layout: visit.layout(title),
        credential,
        back,
    })
}

/// Reads the form of `robot_list.html`.
pub(super) fn read_form(visit: &Visit<'_>) -> Result<CreateRobotRequest, WebError> {
    // Take one more than each limit, so that the service reports the excess.
    let actions = visit
        .field("actions")
        .split(',')
        .take(ROBOT_ACTIONS_MAX + 1);
    let patterns = visit.list("repositories").into_iter();
    let grants = patterns
        .take(ROBOT_GRANTS_MAX + 1)
        .map(|pattern| RobotGrant {
            repository: pattern,
            actions: actions.clone().map(str::to_owned).collect(),
        });
    Ok(CreateRobotRequest {
        name: visit.field("name").to_owned(),
        description: visit.field("description").to_owned(),
        grants: grants.collect(),
        lifetime_ms: Some(lifetime_ms(visit)?),
    })
}

pub(super) fn question<'a>(action: &'a str, name: &'a str, back: &'a str) -> Question<'a> {
    Question {
        action,
        subject: name,
        consequence: "The current secret and its tokens stop working immediately.",
        back,
        ..Question::default()
    }
}

fn lifetime_ms(visit: &Visit<'_>) -> Result<u64, WebError> {
    let days: NonZeroU16 = visit.field("days").parse().map_err(|_| {
        WebError::BadRequest("the lifetime must be from 1 to 65535 days".to_owned())
    })?;
    Ok(u64::from(days.get()) * DAY_MS)
}

pub(super) async fn rotation<'a>(
    visit: &Visit<'_>,
    name: &'a str,
    back: &'a str,
) -> Result<Question<'a>, WebError> {
    let (resources, principal) = (&visit.web.resources, visit.principal()?);
    let warning = resources.rotation_warning(principal, name).await;
    Ok(Question {
        warnings: Vec::from_iter(warning.as_deref().map(super::format::sentence)),
        consequence: "The current secret and its tokens stop working after the overlap. With 0, they stop immediately.",
        number: Some(("overlap", "Overlap in hours", 0)),
        ..question("Rotate secret", name, back)
    })
}

/// Reads the answer to [`rotation`].
pub(super) fn overlap_ms(visit: &Visit<'_>) -> Result<u64, WebError> {
    let hours = visit.form.get("overlap").unwrap_or("0").parse::<u16>();
    let hours = hours.map_err(|_| {
        WebError::BadRequest("the overlap must be from 0 to 65535 hours".to_owned())
    })?;
    Ok(u64::from(hours) * DAY_MS / 24)
}

pub(super) async fn renew(
    visit: &Visit<'_>,
    name: &str,
    back: &str,
) -> Result<HttpResponse, WebError> {
    let question = Question {
        consequence: "The secret stays the same, so no client needs a change.",
        number: Some(("days", "Lifetime in days from now", 90)),
        ..question("Renew account", name, back)
    };
    if !question.is_confirmed(visit) {
        return question.ask(visit);
    }
    visit
        .web
        .resources
        .renew_robot(visit.principal()?, name, Some(lifetime_ms(visit)?))
        .await?;
    Ok(visit.redirect(back))
}
