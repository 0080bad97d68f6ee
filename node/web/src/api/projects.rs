//! The operations on projects, robots and webhooks other than reading and changing their documents.

use roadstead_config::resources::{check_types, json_schema, policy_from_text};
use roadstead_images::browse::{Batch, present};
use roadstead_proto::rpc::admin::RotateRobotRequest;
use roadstead_proto::rpc::resources::Kind;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::{OpenApi, ToSchema};

use super::description::Paging;
use super::reply::{parse, parse_optional};
use super::{Call, Reply};
use crate::WebError;
use crate::console::{AuditEntry, Robot};
use crate::limits::ROBOT_LIFETIME_MS_MAX;
use crate::parameters::Options;
use crate::projects::{Preview, ProjectSummary};
use crate::webhooks::{Delivery, Hook};

#[derive(OpenApi)]
#[openapi(paths(
    project_summaries,
    project_summary,
    project_audit,
    retention_preview,
    preview_policy,
    robot_accounts,
    issue_secret,
    renew_robot,
    deliveries,
    test_webhook,
    skip_event
))]
pub(super) struct Operations;

#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SecretOptions {
    /// At most 65,535 days; 0 means no expiry. If absent, the robot's expiry time is unchanged.
    lifetime_ms: Option<u64>,
    /// How long the previous secret stays valid; at most 65,535 days.
    overlap_ms: Option<u64>,
}

#[derive(Serialize, ToSchema)]
struct Secret {
    username: String,
    /// It is not shown again.
    secret: String,
    expires_at_unix_ms: Option<u64>,
    /// Why the secret has no effect.
    warning: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct Tested {
    /// The HTTP status with which the endpoint accepted the event.
    status: u16,
}

#[derive(Serialize, ToSchema)]
struct Skipped {
    /// 1, or 0 if no delivery had failed.
    skipped: u64,
}

#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewLifetime {
    /// From now, and at most 65,535 days; 0 means no expiry. If absent, 90 days.
    lifetime_ms: Option<u64>,
}

#[derive(Serialize, ToSchema)]
struct Renewed {
    expires_at_unix_ms: Option<u64>,
}

fn bounded(key: &str, ms: Option<u64>) -> Result<Option<u64>, WebError> {
    if ms > Some(ROBOT_LIFETIME_MS_MAX) {
        return Err(WebError::BadRequest(format!(
            "`{key}` is at most {ROBOT_LIFETIME_MS_MAX}"
        )));
    }
    Ok(ms)
}

/// Lists the projects that the caller may see.
#[utoipa::path(get, path = "/project-summaries", responses((status = OK, body = Batch<ProjectSummary>)), params(
    Paging,
))]
pub(super) async fn project_summaries(call: &Call<'_>) -> Result<Reply, WebError> {
    let paging = call.query.paging();
    Reply::json(&call.web.projects(&call.principal, &paging).await?)
}

/// Returns the usage of a project, and the caller's role in it.
#[utoipa::path(get, path = "/project-summary", responses((status = OK, body = ProjectSummary)), params(
    ("project" = String, Query, example = "team"),
))]
pub(super) async fn project_summary(call: &Call<'_>) -> Result<Reply, WebError> {
    let name = call.required("project")?;
    Reply::json(&call.web.project(&call.principal, name).await?)
}

/// Lists the audit entries of a project, newest first.
#[utoipa::path(get, path = "/project-audit", responses((status = OK, body = Batch<AuditEntry>)), params(
    ("project" = String, Query, example = "team"),
    ("action" = Option<String>, Query, description = "Text that the action contains."),
    ("user" = Option<String>, Query),
    ("hide_layers" = Option<bool>, Query, description = "Leave out uploads and mounts of blobs."),
    Paging,
))]
pub(super) async fn project_audit(call: &Call<'_>) -> Result<Reply, WebError> {
    let (name, hides_layers) = (call.required("project")?, call.flag("hide_layers")?);
    let filter = crate::audit::filter(&call.query, hides_layers)?;
    let paging = call.query.paging();
    let found = call
        .web
        .audit(&call.principal, Some(name), &filter, &paging);
    Reply::json(&found.await?)
}

/// Lists what retention would remove from a project now.
#[utoipa::path(get, path = "/retention-preview", responses((status = OK, body = Preview)), params(
    ("project" = String, Query, example = "team"),
))]
pub(super) async fn retention_preview(call: &Call<'_>) -> Result<Reply, WebError> {
    let name = call.required("project")?;
    Reply::json(&call.web.preview(&call.principal, name, None).await?)
}

/// Lists what retention would remove if the project had this policy. It changes nothing.
#[utoipa::path(post, path = "/retention-preview", responses((status = OK, body = Preview)), params(
    ("project" = String, Query, example = "team"),
))]
pub(super) async fn preview_policy(call: &Call<'_>, body: &[u8]) -> Result<Reply, WebError> {
    let name = call.required("project")?;
    let document = Value::Object(parse::<Map<_, _>>(body)?);
    let schema = &json_schema(Kind::Project)["properties"]["policy"];
    check_types(schema, &document, "policy").map_err(WebError::BadRequest)?;
    let policy = Some(policy_from_text(&document.to_string())?.0);
    Reply::json(&call.web.preview(&call.principal, name, policy).await?)
}

/// Lists robot accounts with their expiry and last use.
#[utoipa::path(get, path = "/robot-accounts", responses((status = OK, body = Batch<Robot>)), params(
    ("project" = Option<String>, Query, example = "team"),
    Paging,
))]
pub(super) async fn robot_accounts(call: &Call<'_>) -> Result<Reply, WebError> {
    let (project, paging) = (present(call.query.text("project")), call.query.paging());
    Reply::json(&call.web.robots(&call.principal, project, &paging).await?)
}

/// Issues a new secret for a robot. Its previous secret stops working after the overlap, if any.
#[utoipa::path(post, path = "/robots/{name}/secret", request_body = Option<SecretOptions>, responses((status = OK, body = Secret)), params(
    ("name" = String, Path, example = "team+ci"),
))]
pub(super) async fn issue_secret(
    call: &Call<'_>,
    name: &str,
    body: &[u8],
) -> Result<Reply, WebError> {
    let new: SecretOptions = parse_optional(body)?;
    let (lifetime_ms, overlap_ms) = (
        bounded("lifetime_ms", new.lifetime_ms)?,
        bounded("overlap_ms", new.overlap_ms)?,
    );
    let request = RotateRobotRequest {
        name: name.to_owned(),
        lifetime_ms,
    };
    let resources = &call.web.resources;
    let of_overlap = resources.rotation_warning(&call.principal, name).await;
    let credential = resources
        .rotate_robot(&call.principal, request, overlap_ms.unwrap_or(0))
        .await?;
    Reply::json(&Secret {
        username: credential.username,
        secret: credential.secret,
        expires_at_unix_ms: present(credential.expires_at_unix_ms),
        warning: present(credential.warning).or(of_overlap),
    })
}

/// Gives a robot a new lifetime, and keeps its secret.
#[utoipa::path(post, path = "/robots/{name}/renew", request_body = Option<NewLifetime>, responses((status = OK, body = Renewed)), params(
    ("name" = String, Path, example = "team+ci"),
))]
pub(super) async fn renew_robot(
    call: &Call<'_>,
    name: &str,
    body: &[u8],
) -> Result<Reply, WebError> {
    let new: NewLifetime = parse_optional(body)?;
    let lifetime_ms = bounded("lifetime_ms", new.lifetime_ms)?;
    let end = call
        .web
        .resources
        .renew_robot(&call.principal, name, lifetime_ms)
        .await?;
    Reply::json(&Renewed {
        expires_at_unix_ms: present(end),
    })
}

/// Lists the last deliveries of a webhook, newest first.
#[utoipa::path(get, path = "/webhooks/{name}/deliveries", responses((status = OK, body = Vec<Delivery>)), params(
    ("name" = String, Path, example = "team+deploy"),
))]
pub(super) async fn deliveries(call: &Call<'_>, name: &str) -> Result<Reply, WebError> {
    let hook = Hook::open(call.shared, call.web, &call.principal, name).await?;
    Reply::json(&hook.deliveries().await?)
}

/// Sends a test event to a webhook. If the endpoint does not accept it, the status is 409.
#[utoipa::path(post, path = "/webhooks/{name}/test", responses((status = OK, body = Tested)), params(
    ("name" = String, Path, example = "team+deploy"),
))]
pub(super) async fn test_webhook(call: &Call<'_>, name: &str) -> Result<Reply, WebError> {
    let hook = Hook::open(call.shared, call.web, &call.principal, name).await?;
    let status = hook.test().await?;
    Reply::json(&Tested { status })
}

/// Discards the event whose delivery to a webhook has failed.
#[utoipa::path(post, path = "/webhooks/{name}/skip", responses((status = OK, body = Skipped)), params(
    ("name" = String, Path, example = "team+deploy"),
))]
pub(super) async fn skip_event(call: &Call<'_>, name: &str) -> Result<Reply, WebError> {
    let hook = Hook::open(call.shared, call.web, &call.principal, name).await?;
    let skipped = hook.skip().await?.into();
    Reply::json(&Skipped { skipped })
}
