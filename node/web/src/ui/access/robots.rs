//! What the robot pages of administrators and of projects share.

use std::num::NonZeroU16;

use actix_web::HttpResponse;
use askama::Template;
use roadstead_auth::accounts::robots::Secret;
use roadstead_cluster::metadata::limits::{ROBOT_ACTIONS_MAX, ROBOT_GRANTS_MAX};
use roadstead_cluster::{read, unix_ms};
use roadstead_config::ROBOT_PREFIX;
use roadstead_projects::accounts::robots::account_name;
use roadstead_proto::rpc::admin::{CreateRobotRequest, RobotCredential, RobotGrant};
use roadstead_proto::rpc::state::Robot;

use crate::ui::page::confirm::Question;
use crate::ui::{Layout, Visit, WebError, render};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// The lifetimes that forms suggest, in days.
pub(crate) const USUAL_DAYS: [u64; 4] = [7, 30, 90, 365];

#[derive(Template)]
#[template(path = "page/secret.html")]
struct SecretPage {
    layout: Layout,
    username: String,
    secret: String,
    robot: Robot,
}

async fn stored(visit: &Visit<'_>, name: &str) -> Result<Robot, WebError> {
    let metadata = &visit.web.metadata;
    let row = metadata.read(|view| read::robot(view, account_name(name)));
    Ok(row.await?.unwrap_or_default())
}

/// Gives a robot a secret once, and shows it for as long as the robot has it.
pub(crate) async fn issue(
    visit: &Visit<'_>,
    title: &str,
    name: &str,
    back: &str,
    work: impl Future<Output = Result<RobotCredential, WebError>>,
) -> Result<HttpResponse, WebError> {
    let issued = visit.once(work).await;
    let robot = stored(visit, name).await?;
    let secret = match (Secret::recall(&robot), issued) {
        (Some(secret), _) => secret.text,
        (None, issued) => match issued? {
            Some(credential) => credential.secret,
            None => return Ok(visit.report_on(back, "done=superseded")),
        },
    };
    render(&SecretPage {
        layout: visit.form_layout(title, back),
        username: format!("{ROBOT_PREFIX}{}", account_name(name)),
        secret,
        robot,
    })
}

/// Returns the days that a renewal suggests: the lifetime that the credential was given, and no less
/// than it has left. Earlier renewals lengthen the time since its creation, so that is rounded down.
pub(crate) fn renewal_days(created_ms: u64, expires_ms: u64, now_ms: u64) -> u64 {
    let span = expires_ms
        .saturating_sub(created_ms)
        .saturating_add(DAY_MS / 2)
        / DAY_MS;
    let usual = USUAL_DAYS.into_iter().rfind(|days| *days <= span);
    let left = expires_ms.saturating_sub(now_ms).saturating_add(DAY_MS / 2) / DAY_MS;
    usual.unwrap_or(span).max(left).max(1)
}

/// Reads the form of `robot_list.html`.
pub(crate) fn read_form(visit: &Visit<'_>) -> Result<CreateRobotRequest, WebError> {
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

pub(crate) fn question<'a>(action: &'a str, name: &'a str, back: &'a str) -> Question<'a> {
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

pub(crate) async fn rotation<'a>(
    visit: &Visit<'_>,
    name: &'a str,
    back: &'a str,
) -> Result<Question<'a>, WebError> {
    let (resources, principal) = (&visit.web.resources, visit.principal()?);
    let warning = resources.rotation_warning(principal, name).await;
    Ok(Question {
        warnings: Vec::from_iter(warning.as_deref().map(crate::ui::page::format::sentence)),
        consequence: "The current secret and its tokens stop working after the overlap. With 0, they stop immediately.",
        // The deployed secret may still be the previous one.
        is_typed: warning.is_some(),
        number: Some(("overlap", "Overlap in hours", 0)),
        ..question("Rotate secret", name, back)
    })
}

/// Reads the answer to [`rotation`].
pub(crate) fn overlap_ms(visit: &Visit<'_>) -> Result<u64, WebError> {
    let hours = visit.form.get("overlap").unwrap_or("0").parse::<u16>();
    let hours = hours.map_err(|_| {
        WebError::BadRequest("the overlap must be from 0 to 65535 hours".to_owned())
    })?;
    Ok(u64::from(hours) * DAY_MS / 24)
}

pub(crate) async fn renew(
    visit: &Visit<'_>,
    name: &str,
    back: &str,
) -> Result<HttpResponse, WebError> {
    let (resources, principal) = (&visit.web.resources, visit.principal()?);
    let robot = resources.managed(principal, account_name(name)).await?;
    let days = renewal_days(
        robot.created_at_unix_ms,
        robot.expires_at_unix_ms,
        unix_ms(),
    );
    let question = Question {
        consequence: "The secret stays the same, so no client needs a change.",
        number: Some((
            "days",
            "Lifetime in days from now",
            days.try_into().unwrap_or(u16::MAX),
        )),
        ..question("Renew account", name, back)
    };
    if !question.is_confirmed(visit) {
        return question.ask(visit);
    }
    let lifetime_ms = Some(lifetime_ms(visit)?);
    let renewal = async { Ok(resources.renew_robot(principal, name, lifetime_ms).await?) };
    visit.once(renewal).await?;
    Ok(visit.report_on(back, "done=renewed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewal_suggests_the_lifetime_that_was_given() {
        for (expires, now, days) in [
            (7, 6, 7),
            (13, 12, 7),
            (2, 5, 2),
            (365, 360, 365),
            (730, 30, 700),
        ] {
            assert_eq!(renewal_days(0, expires * DAY_MS, now * DAY_MS), days);
        }
    }
}
