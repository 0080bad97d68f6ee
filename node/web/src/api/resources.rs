//! The operations that every kind of resource has. `description::resources` describes them.

use actix_web::http::StatusCode;
use roadstead_cluster::resources::{kind_name, kind_of};
use roadstead_config::resources::{check_types, from_json, json_schema, to_json};
use roadstead_images::browse::{Batch, present};
use roadstead_proto::rpc::resources::resource_result::Effect;
use roadstead_proto::rpc::resources::{
    ApplyResourcesRequest, DeleteResourceRequest, Document, Entry, Kind, ResourceResults,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use utoipa::{OpenApi, ToSchema};

use super::reply::{expected_version, parse};
use super::{Call, Reply};
use crate::WebError;
use crate::parameters::Options;

type Object = Map<String, Value>;

#[derive(OpenApi)]
#[openapi(paths(apply), components(schemas(ResourceStatus)))]
pub(super) struct Operations;

/// The history of a resource. It is ignored in requests.
#[derive(Serialize, ToSchema)]
struct ResourceStatus {
    created_at_unix_ms: Option<u64>,
    created_by: Option<String>,
    updated_at_unix_ms: Option<u64>,
    updated_by: Option<String>,
    /// The configuration key that defines the resource, which is then read-only.
    source: Option<String>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Apply {
    /// Documents of any kind, each with its `kind` and `name`.
    #[schema(value_type = Vec<Object>)]
    resources: Vec<Object>,
}

#[derive(Serialize, ToSchema)]
struct Changes {
    results: Vec<Change>,
    warnings: Vec<String>,
}

#[derive(Serialize, ToSchema)]
struct Change {
    kind: &'static str,
    name: String,
    /// `unchanged`, `created`, `updated` or `deleted`.
    effect: String,
    /// Whether something in the document was not carried out. A warning says what.
    is_partial: bool,
    /// What changed, as in the audit log.
    summary: String,
    /// The version after the call; 0 if the resource does not exist then.
    version: u64,
}

pub(super) async fn list(call: &Call<'_>, kind: Kind) -> Result<Reply, WebError> {
    let (project, paging) = (call.query.text("project"), call.query.paging());
    let page = call
        .web
        .list(&call.principal, kind, project, &paging)
        .await?;
    Reply::json(&Batch {
        items: page.items.into_iter().map(render).collect(),
        next: page.next,
    })
}

pub(super) async fn get(call: &Call<'_>, kind: Kind, name: &str) -> Result<Reply, WebError> {
    let entry = call.web.resources.get(&call.principal, kind, name).await?;
    let version = entry.version;
    Ok(Reply::json(&render(entry))?.with_version(version))
}

pub(super) async fn put(
    call: &Call<'_>,
    kind: Kind,
    name: &str,
    body: &[u8],
) -> Result<Reply, WebError> {
    let mut fields: Object = parse(body)?;
    for (key, value) in [("kind", kind_name(kind)), ("name", name)] {
        if *fields.entry(key).or_insert_with(|| value.into()) != value {
            return Err(WebError::BadRequest(format!(
                "the `{key}` in the body differs from the path"
            )));
        }
    }
    let mut document = read(fields)?;
    document.version = expected_version(call.request.headers(), document.version)?;
    let dry_run = call.flag("dry_run")?;
    let resources = &call.web.resources;
    let changes = resources
        .put_document(&call.principal, document, as_team(call), dry_run)
        .await?;
    let result = changes.results.first().filter(|_| !dry_run).cloned();
    let reply = report(changes)?;
    Ok(match result {
        Some(it) if it.effect() == Effect::Created => reply
            .with_version(it.version)
            .with_status(StatusCode::CREATED),
        Some(it) => reply.with_version(it.version),
        None => reply,
    })
}

pub(super) async fn delete(call: &Call<'_>, kind: Kind, name: &str) -> Result<Reply, WebError> {
    let request = DeleteResourceRequest {
        kind: kind.into(),
        name: name.to_owned(),
        version: expected_version(call.request.headers(), None)?,
        dry_run: call.flag("dry_run")?,
    };
    report(call.web.resources.delete(&call.principal, request).await?)
}

/// Creates and replaces several resources. Either every change takes effect, or none does.
#[utoipa::path(post, path = "/apply", request_body = Apply, responses((status = OK, body = Changes)), params(
    ("dry_run" = Option<bool>, Query, description = "Only report what would change."),
    ("prune" = Option<bool>, Query, description = "Delete resources that have no document, as `roadstead apply --prune` does."),
    ("prune_teams" = Option<bool>, Query, description = "Also prune what teams manage."),
    ("as_team" = Option<String>, Query, description = "Use only the rights of an owner of these projects, separated by commas."),
))]
pub(super) async fn apply(call: &Call<'_>, body: &[u8]) -> Result<Reply, WebError> {
    let Apply { resources } = parse(body)?;
    let documents = resources.into_iter().enumerate().map(|(index, fields)| {
        let origin = format!("resources[{index}]");
        match read(fields) {
            Ok(document) => Ok(Document { origin, ..document }),
            Err(error) => Err(WebError::BadRequest(format!("{origin}: {error}"))),
        }
    });
    let request = ApplyResourcesRequest {
        documents: documents.collect::<Result<_, _>>()?,
        dry_run: call.flag("dry_run")?,
        prune: call.flag("prune")?,
        prune_teams: call.flag("prune_teams")?,
        as_team: as_team(call),
        ..ApplyResourcesRequest::default()
    };
    report(call.web.resources.apply(&call.principal, request).await?)
}

/// An empty value names no project, and so leaves no rights.
fn as_team(call: &Call<'_>) -> Vec<String> {
    let projects = call.query.all("as_team").flat_map(|list| list.split(','));
    projects.map(str::to_owned).collect()
}

fn read(mut fields: Object) -> Result<Document, WebError> {
    fields.remove("status");
    let value = Value::Object(fields);
    let document = from_json(&value)?;
    let kind = document.resource.as_ref().map(kind_of).unwrap_or_default();
    check_types(&json_schema(kind), &value, "resource").map_err(WebError::BadRequest)?;
    Ok(document)
}

fn render(entry: Entry) -> Value {
    let mut document = to_json(&entry.resource.unwrap_or_default());
    document["version"] = entry.version.into();
    document["status"] = json!(ResourceStatus {
        created_at_unix_ms: present(entry.created_at_unix_ms),
        created_by: present(entry.created_by),
        updated_at_unix_ms: present(entry.updated_at_unix_ms),
        updated_by: present(entry.updated_by),
        source: present(entry.source),
    });
    document
}

fn report(changes: ResourceResults) -> Result<Reply, WebError> {
    let results = changes.results.into_iter().map(|result| Change {
        kind: kind_name(result.kind()),
        effect: result.effect().as_str_name().to_lowercase(),
        is_partial: result.is_partial,
        name: result.name,
        summary: result.summary,
        version: result.version,
    });
    Reply::json(&Changes {
        results: results.collect(),
        warnings: changes.warnings,
    })
}
