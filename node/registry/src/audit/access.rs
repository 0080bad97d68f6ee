//! The entries that record who has access: a JSON document, in as many parts as its size needs.

use roadstead_cluster::events::RECORD_ACCESS;
use roadstead_proto::rpc::events::AuditEntry;
use serde_json::Value;

use super::DETAILS_BYTES_MAX;
use super::arguments::Arguments;

/// Bytes of the document in one entry, which leaves room for the other arguments.
const PART_BYTES_MAX: usize = DETAILS_BYTES_MAX - 256;

/// Names in one line of a description.
const NAMES_PER_LINE: usize = 20;

pub(super) fn is_record(entry: &AuditEntry) -> bool {
    entry.action.strip_prefix("admin.") == Some(RECORD_ACCESS)
}

/// Returns the arguments of each entry. A part ends between two names, so that a search finds each.
pub fn parts(header: &str, document: &str) -> Vec<String> {
    let (mut chunks, mut rest) = (Vec::new(), document);
    while rest.len() > PART_BYTES_MAX {
        let fitting = &rest[..rest.floor_char_boundary(PART_BYTES_MAX)];
        let end = fitting.rfind("\",").map_or(fitting.len(), |at| at + 2);
        chunks.push(&rest[..end]);
        rest = &rest[end..];
    }
    chunks.push(rest);
    let total = chunks.len();
    let numbered = (1..).zip(chunks);
    numbered
        .map(|(number, chunk)| format!("{header} part={number}/{total} settings={chunk}"))
        .collect()
}

/// Words the document of these entries, which are oldest first, in one line for each fact.
pub(super) fn describe<'a>(parts: impl Iterator<Item = &'a AuditEntry>) -> Vec<String> {
    let mut parts = Vec::from_iter(parts.map(|entry| Arguments::parse(&entry.detail)));
    let mut numbered = Vec::from_iter(parts.iter_mut().map(|it| (it.take("part"), it)));
    // A part whose first attempt seemed to fail is written twice.
    numbered.dedup_by(|one, other| one.0 == other.0);
    let chunks = numbered
        .into_iter()
        .filter_map(|(_, it)| it.take("settings"));
    let text: String = chunks.collect();
    match serde_json::from_str(&text) {
        Ok(document) => facts(&document),
        Err(_) => vec!["this is a part of a longer record".to_owned(), text],
    }
}

fn facts(document: &Value) -> Vec<String> {
    let (access, users) = (&document["access"], &document["htpasswd"]);
    let mut lines = Vec::new();
    let mut add = |label: String, names: Vec<String>| {
        let chunks = names.chunks(NAMES_PER_LINE);
        lines.extend(chunks.map(|names| format!("{label}: {}", names.join(", "))));
    };
    for rule in access["rules"].as_array().into_iter().flatten() {
        let [actions, repositories] = ["actions", "repositories"].map(|key| texts(&rule[key]));
        let label = format!("{} on {}", actions.join(", "), repositories.join(", "));
        add(label, holders(rule));
    }
    for (role, binding) in access["roles"].as_object().into_iter().flatten() {
        add(format!("role {role}"), holders(binding));
    }
    let creators = holders(&access["projects"]["creators"]);
    add("may create projects".to_owned(), creators);
    for (group, members) in access["groups"].as_object().into_iter().flatten() {
        add(format!("members of {group}"), texts(members));
    }
    add("htpasswd users".to_owned(), texts(users));
    if access.is_null() {
        let line = if document["login"] == true {
            "a login is required"
        } else if users.is_null() {
            "no access rules and no htpasswd file"
        } else {
            "no access rules, so every user has full access"
        };
        lines.push(line.to_owned());
    }
    lines
}

fn holders(rule: &Value) -> Vec<String> {
    let mut names = texts(&rule["users"]);
    let groups = texts(&rule["groups"]).into_iter();
    names.extend(groups.map(|group| format!("group {group}")));
    if rule["anonymous"] == true {
        names.push("everyone".to_owned());
    }
    names
}

fn texts(list: &Value) -> Vec<String> {
    let items = list.as_array().into_iter().flatten();
    items.filter_map(Value::as_str).map(str::to_owned).collect()
}
