//! Describes the operations of each kind of resource, with schemas derived from its keys.

use roadstead_cluster::resources::{KINDS, kind_name};
use roadstead_config::resources::json_schema;
use roadstead_proto::rpc::resources::Kind;
use serde_json::{Map, Value, json};
use utoipa::IntoParams;

use super::{IfMatch, Paging};
use crate::api::route::collection;

/// Adds the paths and schemas of all kinds to the OpenAPI document.
pub(super) fn describe(document: &mut Value) {
    let (mut any, mut by_kind) = (Vec::new(), Map::new());
    for &kind in KINDS {
        // The plain name of a kind may be taken, as by the `Robot` of `/admin/robots`.
        let name = format!("{}Resource", kind_name(kind));
        let mut schema = json_schema(kind);
        schema["properties"]["kind"]["enum"] = json!([kind_name(kind)]);
        schema["properties"]["status"] = reference("ResourceStatus");
        schema["properties"]["status"]["readOnly"] = true.into();
        document["components"]["schemas"][&name] = schema;
        any.push(reference(&name));
        by_kind.insert(kind_name(kind).to_owned(), reference(&name)["$ref"].take());

        let path = format!("/{}", collection(kind));
        document["paths"][&path] = json!({ "get": list(kind, &reference(&name)) });
        document["paths"][format!("{path}/{{name}}")] = item(kind, &reference(&name));
    }
    let schemas = &mut document["components"]["schemas"];
    schemas["Apply"]["properties"]["resources"]["items"] = json!({
        "oneOf": any,
        "required": ["kind", "name"],
        "discriminator": { "propertyName": "kind", "mapping": by_kind },
    });
    let policy = &mut schemas["ProjectResource"]["properties"]["policy"];
    let policy = std::mem::replace(policy, reference("Policy"));
    schemas["Policy"] = policy;
    document["paths"]["/retention-preview"]["post"]["requestBody"] = body(&reference("Policy"));
}

fn list(kind: Kind, schema: &Value) -> Value {
    let project = json!({
        "name": "project",
        "in": "query",
        "description": "List only what belongs to this project.",
        "schema": { "type": "string" },
    });
    let page = json!({
        "type": "object",
        "required": ["items", "next"],
        "properties": {
            "items": { "type": "array", "items": schema },
            "next": { "type": ["string", "null"], "description": "The cursor of the next page." },
        },
    });
    let kind = kind_name(kind);
    json!({
        "operationId": format!("list{kind}s"),
        "summary": format!("Lists the {kind} resources that the caller may read, by name."),
        "parameters": parameters::<Paging>(&[&project]),
        "responses": { "200": { "content": content(&page) } },
    })
}

fn item(kind: Kind, schema: &Value) -> Value {
    let name = json!({
        "name": "name",
        "in": "path",
        "required": true,
        "schema": { "type": "string", "minLength": 1 },
        "example": example(kind),
    });
    let dry_run = json!({
        "name": "dry_run",
        "in": "query",
        "description": "Only report what would change.",
        "schema": { "type": "boolean" },
    });
    let only_new = json!({
        "name": "If-None-Match",
        "in": "header",
        "description": "Only create the resource. If it exists, the status is 412.",
        "schema": { "type": "string", "enum": ["*"] },
    });
    let etag = json!({ "ETag": { "description": "The version.", "schema": { "type": "string" } } });
    let (kind, changes) = (kind_name(kind), content(&reference("Changes")));
    json!({
        "get": {
            "operationId": format!("get{kind}"),
            "summary": format!("Returns one {kind}, without usable secrets."),
            "parameters": [name],
            "responses": { "200": { "headers": etag, "content": content(schema) } },
        },
        "put": {
            "operationId": format!("put{kind}"),
            "summary": format!("Creates or replaces one {kind}. The body may omit `kind` and `name`."),
            "parameters": parameters::<IfMatch>(&[&name, &dry_run, &only_new]),
            "requestBody": body(schema),
            "responses": {
                "200": { "headers": etag, "content": changes },
                "201": { "description": "Created", "headers": etag, "content": changes },
            },
        },
        "delete": {
            "operationId": format!("delete{kind}"),
            "summary": format!("Deletes one {kind} and the resources that belong to it, but no images."),
            "parameters": parameters::<IfMatch>(&[&name, &dry_run]),
            "responses": { "200": { "content": changes } },
        },
    })
}

fn example(kind: Kind) -> &'static str {
    match kind {
        Kind::Project => "team",
        Kind::User => "dana",
        Kind::Robot => "team+ci",
        Kind::Webhook => "team+deploy",
        _ => "example",
    }
}

fn parameters<P: IntoParams>(others: &[&Value]) -> Vec<Value> {
    let declared = P::into_params(|| None).into_iter().map(|it| json!(it));
    others.iter().copied().cloned().chain(declared).collect()
}

fn body(schema: &Value) -> Value {
    json!({ "required": true, "content": content(schema) })
}

fn content(schema: &Value) -> Value {
    json!({ "application/json": { "schema": schema } })
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}
