//! Rewrites the OpenAPI document in equivalent forms from which generators make working clients.

use serde_json::{Value, json};

pub(super) fn adapt(document: &mut Value) {
    unwrap_optional_bodies(document);
    widen_integers(&mut document["components"]["schemas"]);
}

/// Moves the `null` of an optional body into its schema. For a choice between the two, a Python
/// client has a wrapper class and cannot omit the body.
fn unwrap_optional_bodies(document: &mut Value) {
    let mut optional = Vec::new();
    let paths = document["paths"].as_object_mut().into_iter().flatten();
    let items = paths.filter_map(|(_, item)| item.as_object_mut());
    for (_, operation) in items.flatten() {
        if let Some(schema) = operation.pointer_mut("/requestBody/content/application~1json/schema")
            && let Some(choices) = schema.get("oneOf").and_then(Value::as_array)
            && let Some(reference) = choices.iter().find_map(|it| it["$ref"].as_str())
        {
            let reference = reference.to_owned();
            *schema = json!({ "$ref": reference });
            optional.push(reference);
        }
    }
    for reference in optional {
        if let Some(schema) = document.pointer_mut(reference.trim_start_matches('#')) {
            schema["type"] = json!(["object", "null"]);
        }
    }
}

/// Gives 64 bits to the integers that have no format, for which Go clients would use 32.
fn widen_integers(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            let is_integer = fields.get("type").is_some_and(|kind| match kind {
                Value::Array(kinds) => kinds.iter().any(|it| it == "integer"),
                kind => kind == "integer",
            });
            if is_integer {
                fields.entry("format").or_insert_with(|| "int64".into());
            }
            fields.values_mut().for_each(widen_integers);
        }
        Value::Array(items) => items.iter_mut().for_each(widen_integers),
        _ => {}
    }
}
