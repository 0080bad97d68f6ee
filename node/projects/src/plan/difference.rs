//! Describes what changed in a resource, for the audit log and for `roadstead apply`.

use std::collections::BTreeSet;

use roadstead_cluster::resources::kind_of;
use roadstead_config::policy_document::separate_exceptions;
use roadstead_config::resources::fields;
use roadstead_proto::rpc::resources::{Kind, Resource};
use roadstead_registry::audit;
use serde_json::Value;

use crate::Handler;

/// Compares two versions of a resource. Of a secret, it says only that it changed.
pub(crate) fn describe(
    handler: &dyn Handler,
    before: Option<&Resource>,
    after: Option<&Resource>,
) -> String {
    let split = |resource: Option<&Resource>| {
        resource
            .cloned()
            .map_or((Value::Null, Vec::new()), |mut it| {
                let secrets = handler.redact(&mut it);
                let mut fields = fields(&it);
                if let Some(policy) = fields.get_mut("policy") {
                    separate_exceptions(policy);
                }
                (fields, secrets)
            })
    };
    let ((old, old_secrets), (new, new_secrets)) = (split(before), split(after));
    let mut parts = Vec::new();
    compare("", &old, &new, &mut parts);
    if after.is_some() && old_secrets != new_secrets {
        let change = if old_secrets.is_empty() {
            "set"
        } else {
            "changed"
        };
        parts.push(format!("secret: {change}"));
    }
    let mut description = parts.join("; ");
    if before.or(after).map(kind_of) == Some(Kind::Webhook) {
        description = audit::hide_paths(&description);
    }
    audit::details(description)
}

pub(crate) fn compare(path: &str, old: &Value, new: &Value, parts: &mut Vec<String>) {
    if old == new {
        return;
    }
    if old.is_object() || new.is_object() {
        let objects = [old, new].into_iter().filter_map(Value::as_object);
        for key in BTreeSet::from_iter(objects.flat_map(|it| it.keys())) {
            let path = format!("{path}.{key}");
            compare(path.trim_start_matches('.'), &old[key], &new[key], parts);
        }
        return;
    }
    let change = if old.is_array() || new.is_array() {
        let items =
            |list: &Value| BTreeSet::from_iter(list.as_array().into_iter().flatten().map(show));
        let (old, new) = (items(old), items(new));
        let removed = old.difference(&new).map(|item| format!("-{item}"));
        let added = new.difference(&old).map(|item| format!("+{item}"));
        match Vec::from_iter(removed.chain(added)).join(" ") {
            changes if changes.is_empty() => "reordered".to_owned(),
            changes => changes,
        }
    } else if old.is_null() {
        show(new)
    } else {
        format!("{} -> {}", show(old), show(new))
    };
    parts.push(format!("{path}: {change}"));
}

/// Writes a value in the flow style of YAML. Text that could pass for syntax is quoted.
fn show(value: &Value) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-/*?:@+".contains(c);
    match value {
        Value::Null => "(none)".to_owned(),
        Value::String(text) if text.chars().all(is_plain) => text.clone(),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(show)).join(", ")),
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(key, it)| format!("{key}: {}", show(it)));
            format!("{{{}}}", Vec::from_iter(fields).join(", "))
        }
        Value::String(_) | Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}
