//! The OpenAPI document: the annotated operations and their shared definitions.

mod generators;
mod resources;

use serde::Serialize;
use serde_json::{Value, json};
use utoipa::{IntoParams, OpenApi, ToSchema};

use super::{content, operations, projects};

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[allow(dead_code, reason = "describes what `Query::paging` reads")]
pub(super) struct Paging {
    /// `next` or `previous` of another page of the same query.
    cursor: Option<String>,
    #[param(minimum = 1, maximum = 500, default = 50)]
    limit: Option<u32>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[allow(dead_code, reason = "describes what `expected_version` reads")]
pub(super) struct IfMatch {
    /// The `ETag` that the client read. If it is outdated, the status is 412.
    #[param(
        rename = "If-Match",
        nullable = false,
        pattern = r#"^(W/)?"[0-9]{1,20}"$"#
    )]
    if_match: Option<String>,
}

/// An error, in the format of the registry API.
#[derive(Serialize, ToSchema)]
pub(super) struct Problems {
    pub(super) errors: Vec<Problem>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Problem {
    pub(super) code: &'static str,
    pub(super) message: String,
    pub(super) detail: Value,
}

pub(super) fn document(base_url: &str) -> Value {
    let content = operations::Operations::openapi().merge_from(content::Operations::openapi());
    let content_paths = Vec::from_iter(content.paths.paths.keys().cloned());
    let all = content
        .merge_from(projects::Operations::openapi())
        .merge_from(super::resources::Operations::openapi());
    let mut document = json!(all);
    resources::describe(&mut document);
    document["info"] = json!({ "title": "Roadstead API", "version": "1" });
    document["servers"] = json!([{ "url": base_url }]);
    document["security"] = json!([{}, { "basic": [] }, { "bearer": [] }]);
    document["components"]["securitySchemes"] = json!({
        "basic": { "type": "http", "scheme": "basic" },
        "bearer": { "type": "http", "scheme": "bearer" },
    });
    let problems = json!({ "schema": { "$ref": "#/components/schemas/Problems" } });
    for (path, item) in document["paths"].as_object_mut().into_iter().flatten() {
        let tag = if path.starts_with("/admin/") {
            "admin"
        } else if content_paths.contains(path) {
            "content"
        } else {
            "resources"
        };
        for (_, operation) in item.as_object_mut().into_iter().flatten() {
            operation["tags"] = json!([tag]);
            operation["responses"]["200"]["description"] = json!("Success");
            operation["responses"]["default"] =
                json!({ "description": "Failure", "content": { "application/json": problems } });
        }
    }
    generators::adapt(&mut document);
    document
}
