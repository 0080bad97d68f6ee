//! The operations that copy, delete and restore images, and those on descriptions.

use actix_web::http::StatusCode;
use roadstead_images::browse::{Page, present};
use roadstead_images::promotion::{CopyOptions, ImageCopy};
use roadstead_maintenance::space::Return;
use roadstead_projects::descriptions;
use roadstead_proto::rpc::admin::TrashedItem;
use roadstead_proto::rpc::state;
use roadstead_registry::manifests::image_deletion::Target;
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::{OpenApi, ToSchema};

use super::description::{IfMatch, Paging, Problem, Problems};
use super::reply::{expected_version, parse};
use super::{Call, Reply};
use crate::WebError;
use crate::content::{Editor, list_trash};

#[derive(OpenApi)]
#[openapi(paths(description, set_description, copy_image, delete_image, trash, restore))]
pub(super) struct Operations;

#[derive(Serialize, ToSchema)]
struct Description {
    /// Markdown. Empty if the repository has no description.
    text: String,
    /// Also the `ETag`.
    version: u64,
    updated_at_unix_ms: Option<u64>,
}

#[derive(Deserialize, ToSchema)]
struct DescriptionUpdate {
    /// At most 32 KiB of Markdown. An empty text removes the description.
    text: String,
    /// The version that the description must have, like `If-Match`.
    version: Option<u64>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewCopy {
    /// `REPOSITORY:TAG` or `REPOSITORY@DIGEST`, with or without the registry's host.
    #[schema(example = "team/app:1.0")]
    source: String,
    /// `REPOSITORY` or `REPOSITORY:TAG`. The tag defaults to that of the source.
    #[schema(example = "team/release")]
    target: String,
    /// Report what the copy would do, without writing to the target.
    #[serde(default)]
    dry_run: bool,
    /// Fail, and write nothing, if the target's pull gate would refuse the image.
    #[serde(default)]
    require_pullable: bool,
}

#[derive(Serialize, ToSchema)]
struct DeletedImage {
    digest: String,
    /// The first few of its tags.
    tags: Vec<String>,
    tag_count: u64,
    /// The image, its platforms and its attachments.
    manifests: u64,
    /// Bytes by which the repository shrinks.
    size: u64,
    /// The sources that report the image as in use.
    used_by: Vec<String>,
    /// The time until the space returns. Null if the image is in use or collection is paused.
    freed_in_ms: Option<u64>,
}

#[derive(Serialize, ToSchema)]
struct Trashed {
    /// `repository`, `tag` or `image`.
    kind: String,
    repository: String,
    tag: Option<String>,
    digest: Option<String>,
    size: u64,
    removed_at_unix_ms: u64,
    /// Such as `request`, `retention` or `replication`.
    cause: String,
    user: Option<String>,
    expires_in_ms: u64,
    /// An item does not expire while it is in use.
    in_use: bool,
}

#[derive(Serialize, ToSchema)]
struct Restored {
    tags: u64,
    manifests: u64,
    /// The first few restored images that the pull gate refuses, or that lack an attachment.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// Returns the description of a repository.
#[utoipa::path(get, path = "/description", responses((status = OK, body = Description)), params(
    ("repository" = String, Query, example = "team/app"),
))]
pub(super) async fn description(call: &Call<'_>) -> Result<Reply, WebError> {
    let name = call.repository()?;
    describe(descriptions::get(&call.web.metadata, &call.principal, &name).await?)
}

/// Replaces the description of a repository.
#[utoipa::path(put, path = "/description", request_body = DescriptionUpdate, responses((status = OK, body = Description)), params(
    ("repository" = String, Query, example = "team/app"),
    IfMatch,
))]
pub(super) async fn set_description(call: &Call<'_>, body: &[u8]) -> Result<Reply, WebError> {
    let (name, new): (_, DescriptionUpdate) = (call.repository()?, parse(body)?);
    let version = expected_version(call.request.headers(), new.version)?;
    let access = call.shared.registry.policy().write_access()?;
    let (metadata, principal) = (&call.web.metadata, &call.principal);
    describe(descriptions::set(access, metadata, principal, &name, &new.text, version).await?)
}

fn describe(row: state::Description) -> Result<Reply, WebError> {
    let reply = Reply::json(&Description {
        text: row.text,
        version: row.version,
        updated_at_unix_ms: present(row.updated_at_unix_ms),
    });
    Ok(reply?.with_version(row.version))
}

/// Copies an image with its platforms and attachments to another repository or tag.
#[utoipa::path(post, path = "/image/copy", request_body = NewCopy, responses((status = OK, body = ImageCopy)))]
pub(super) async fn copy_image(call: &Call<'_>, body: &[u8]) -> Result<Reply, WebError> {
    let new: NewCopy = parse(body)?;
    let options = CopyOptions {
        is_dry_run: new.dry_run,
        requires_pullable: new.require_pullable,
    };
    let (promoter, principal) = (&call.web.promoter, &call.principal);
    let (source, target) = promoter.parse(principal, &new.source, &new.target).await?;
    Reply::json(&promoter.copy(principal, &source, &target, options).await?)
}

/// Deletes an image with all its tags, platforms and attachments.
#[utoipa::path(delete, path = "/image", responses((status = OK, body = DeletedImage)), params(
    ("repository" = String, Query, example = "team/app"),
    ("reference" = String, Query, description = "A tag or digest.", example = "0.9"),
    ("dry_run" = Option<bool>, Query, description = "Only report what would be deleted."),
    ("force" = Option<bool>, Query, description = "Delete the image even if it is in use."),
))]
pub(super) async fn delete_image(call: &Call<'_>, editor: &Editor<'_>) -> Result<Reply, WebError> {
    let (is_dry_run, is_forced) = (call.flag("dry_run")?, call.flag("force")?);
    let target = target(call, Some(call.required("reference")?))?;
    let versions = target.version.as_slice();
    let plan = editor.plan_deletion(&target.repository, versions).await?;
    let space = Return::of_images(&call.web.metadata.settings().await?, plan.is_in_use());
    if !is_dry_run {
        if !is_forced {
            plan.check_unused("force=true")?;
        }
        let access = call.shared.registry.policy().write_access()?;
        plan.execute(access, &call.web.metadata).await?;
    }
    let image = plan.images.first().ok_or(WebError::NotFound)?;
    Reply::json(&DeletedImage {
        digest: image.deletion.digest.clone(),
        tags: image.tags(),
        tag_count: image.deletion.tags.len() as u64,
        manifests: image.deletion.manifests,
        size: image.deletion.size,
        used_by: image.sources(),
        freed_in_ms: space.in_ms(),
    })
}

/// Lists what was removed from the repositories in which the caller may delete, newest first.
#[utoipa::path(get, path = "/trash", responses((status = OK, body = Page<Trashed>)), params(
    ("repository" = Option<String>, Query, description = "A name or pattern."),
    Paging,
))]
pub(super) async fn trash(call: &Call<'_>) -> Result<Reply, WebError> {
    let page = list_trash(call.web, &call.principal, &call.query).await?;
    let describe = |item: TrashedItem| Trashed {
        kind: item.kind,
        repository: item.repository,
        tag: present(item.tag),
        digest: present(item.digest),
        size: item.size,
        removed_at_unix_ms: item.removed_at_unix_ms,
        cause: item.cause,
        user: present(item.user),
        expires_in_ms: item.expires_in_ms,
        in_use: item.is_in_use,
    };
    Reply::json(&Page {
        items: page.items.into_iter().map(describe).collect(),
        total: page.total,
        offset: page.offset,
        is_partial: page.is_partial,
        previous: page.previous,
        next: page.next,
    })
}

/// Restores a tag, an image or a repository. If only a part can be restored, the status is 409.
#[utoipa::path(post, path = "/trash/restore", responses((status = OK, body = Restored)), params(
    ("repository" = String, Query, example = "team/app"),
    ("reference" = Option<String>, Query, description = "A tag, a digest or `TAG@DIGEST`. Without it, the repository is restored.", example = "0.9"),
))]
pub(super) async fn restore(call: &Call<'_>, editor: &Editor<'_>) -> Result<Reply, WebError> {
    let target = target(call, call.query.get("reference"))?;
    let totals = editor.restore(target).await?;
    let (tags, manifests) = (totals.tags, totals.manifests);
    if totals.problem_count > 0 {
        let message = format!(
            "not restored: {}",
            totals.problems.first().map_or("", String::as_str)
        );
        let detail = json!({
            "tags": tags,
            "manifests": manifests,
            "problems": totals.problems,
            "problem_count": totals.problem_count,
        });
        let errors = vec![Problem {
            code: "CONFLICT",
            message,
            detail,
        }];
        return Ok(Reply::json(&Problems { errors })?.with_status(StatusCode::CONFLICT));
    }
    Reply::json(&Restored {
        tags,
        manifests,
        warnings: totals.warnings,
    })
}

fn target(call: &Call<'_>, reference: Option<&str>) -> Result<Target, WebError> {
    let name = call.repository()?;
    let text = match reference {
        None => name.to_string(),
        Some(digest) if digest.contains(':') && !digest.contains('@') => format!("{name}@{digest}"),
        Some(tag) => format!("{name}:{tag}"),
    };
    Ok(text.parse()?)
}
