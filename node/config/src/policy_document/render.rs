//! Renders a policy document in its input format.

use std::time::Duration;

use roadstead_proto::rpc::policy::Policy;
use serde_json::{Value, json};

use super::{Sections, gate};
use crate::reading::form::Show;
use crate::reading::{schema, typed};
use crate::values::duration;

/// Returns the document as JSON, without unset values.
pub fn to_json(policy: &Policy) -> Value {
    let mut policy = policy.clone();
    policy
        .vulnerabilities
        .iter_mut()
        .for_each(gate::join_exceptions);
    let mut document = typed::to_document(&Sections::show(&policy), schema::of::<Sections>());
    prune(&mut document);
    document
}

/// Moves the `allow` entries of a rendered policy to a section `exceptions`, so that a comparison of
/// two policies shows the entries that differ instead of their whole rules.
pub fn separate_exceptions(document: &mut Value) {
    let mut exceptions = Vec::new();
    let rules = document.get_mut("vulnerabilities");
    for rule in rules.and_then(Value::as_array_mut).into_iter().flatten() {
        let entries = rule.as_object_mut().and_then(|keys| keys.remove("allow"));
        let Some(Value::Array(entries)) = entries else {
            continue;
        };
        for mut entry in entries {
            entry["rule"] = rule["repositories"].clone();
            exceptions.push(entry);
        }
    }
    if !exceptions.is_empty() {
        document["exceptions"] = exceptions.into();
    }
}

pub(super) fn window(milliseconds: u64) -> Option<String> {
    (milliseconds > 0).then(|| duration::show(Duration::from_millis(milliseconds)))
}

/// Removes empty values at any depth. Returns whether anything is left.
pub fn prune(value: &mut Value) -> bool {
    match value {
        Value::Array(items) => {
            items.retain_mut(prune);
            !items.is_empty()
        }
        Value::Object(fields) => {
            fields.retain(|_, value| prune(value));
            !fields.is_empty()
        }
        other => !other.is_null(),
    }
}

/// Returns the document as YAML. Values keep their JSON syntax, which is valid YAML.
pub fn to_yaml(policy: &Policy) -> String {
    let text = block(&to_json(policy), 0);
    if text.is_empty() {
        "{}\n".to_owned()
    } else {
        text
    }
}

pub fn block(map: &Value, indent: usize) -> String {
    let mut fields = Vec::from_iter(map.as_object().into_iter().flatten());
    fields.sort_by_key(|(key, _)| {
        (
            !matches!(key.as_str(), "user" | "group" | "repository"),
            *key != "repositories",
            matches!(
                key.as_str(),
                "allow" | "except" | "keep" | "untagged" | "members" | "policy"
            ),
        )
    });
    let (margin, mut text) = (" ".repeat(indent), String::new());
    for (key, value) in fields {
        // The name of a header can start with a character that is syntax in YAML.
        text += &if key.starts_with(|it: char| it.is_ascii_alphabetic()) {
            format!("{margin}{key}:")
        } else {
            format!("{margin}{}:", json!(key))
        };
        text += &match value {
            Value::Object(_) => format!("\n{}", block(value, indent + 2)),
            Value::Array(items) if items.first().is_some_and(Value::is_object) => {
                let item = |item| format!("{margin}  - {}", block(item, indent + 4).trim_start());
                format!("\n{}", String::from_iter(items.iter().map(item)))
            }
            _ => format!(" {value}\n"),
        };
    }
    text
}
