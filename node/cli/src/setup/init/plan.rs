//! Compares a setup with what it should contain.

use std::collections::BTreeMap;

use roadstead_config::flat_keys::FIRST_START_KEYS;
use roadstead_config::setup::Settings;
use serde_json::json;

use super::Fallible;
use super::derive::Derived;
use super::files::{CHECKSUMS, Files, README, checksum, file_name};

#[derive(Default)]
pub(super) struct Plan {
    pub(super) written: Files,
    pub(super) removed: Vec<String>,
    /// Copies of the affected files that could not be derived again.
    pub(super) preserved: Files,
    /// The derived files whose edits this plan would undo, each with its difference.
    pub(super) edited: Vec<String>,
    /// The checksums, if they change. They are saved last.
    pub(super) record: Files,
}

/// `sources` holds new contents for files that people edit.
pub(super) fn plan(current: &Files, sources: &Files, derived: &Derived) -> Fallible<Plan> {
    let recorded = recorded(current)?;
    let mut wanted = sources.clone();
    wanted.extend(&derived.all_files());
    let mut plan = Plan::default();
    for (path, new) in wanted.iter() {
        if current.get(path) != Some(new) {
            plan.written.add(path, new);
        }
    }
    for (path, old) in current.iter() {
        let is_obsolete = wanted.get(path).is_none()
            && (recorded.contains_key(path) || is_of_former_node(path, derived));
        if is_obsolete {
            plan.removed.push(path.to_owned());
        }
        let is_lost =
            plan.written.get(path).is_some() && recorded.get(path) != Some(&checksum(old));
        // A node's copy is the last one of a key that was overwritten in `shared/`.
        let is_old_key = path.ends_with("/secrets.key") && plan.written.get(path).is_some();
        if is_obsolete || is_lost || is_old_key {
            plan.preserved.add(format!("replaced/{path}"), old);
        }
        if is_lost && let Some(new) = derived.files.get(path) {
            plan.edited.extend(difference(path, old, new));
        }
    }
    let record = record(&derived.files);
    if current.get(CHECKSUMS) != Some(record.as_bytes()) {
        plan.record.add(CHECKSUMS, record);
    }
    Ok(plan)
}

/// Returns the checksums of the files as they were last derived, by path.
pub(super) fn recorded(current: &Files) -> Result<BTreeMap<String, String>, String> {
    serde_json::from_slice(current.get(CHECKSUMS).unwrap_or(b"{}"))
        .map_err(|error| format!("{CHECKSUMS}: {error}; delete it"))
}

/// Returns the contents of the file with which a later run recognizes edits.
pub(super) fn record(files: &Files) -> String {
    format!("{:#}\n", json!(files.checksums("")))
}

/// Returns the host of a path such as `nodes/HOST/config.yml`.
pub(super) fn node_of(path: &str) -> Option<&str> {
    Some(path.strip_prefix("nodes/")?.split_once('/')?.0)
}

fn is_of_former_node(path: &str, derived: &Derived) -> bool {
    node_of(path).is_some_and(|host| !derived.startup.contains_key(host))
}

/// Returns the keys in which two configurations differ, or `None` if one is not YAML.
pub(super) fn changed_keys(old: &[u8], new: &[u8]) -> Option<Vec<String>> {
    let [old, new] = [old, new].map(|contents| Settings::parse("", contents).ok());
    Some(old?.differences(&new?))
}

/// Describes a difference that has an effect on a running host. It quotes no value.
pub(super) fn difference(path: &str, old: &[u8], new: &[u8]) -> Option<String> {
    let is_same = match file_name(path) {
        "config.yml" => {
            let Some(mut keys) = changed_keys(old, new) else {
                return Some(path.to_owned());
            };
            keys.retain(|key| !FIRST_START_KEYS.contains(&key.as_str()));
            return (!keys.is_empty()).then(|| format!("{path} ({})", keys.join(", ")));
        }
        "haproxy.cfg" | "roadstead.service" | "environment" => statements(old).eq(statements(new)),
        _ => path == README || old == new,
    };
    (!is_same).then(|| path.to_owned())
}

fn statements(contents: &[u8]) -> impl Iterator<Item = &[u8]> {
    let lines = contents
        .split(|byte| *byte == b'\n')
        .map(<[u8]>::trim_ascii);
    lines.filter(|line| !line.is_empty() && !line.starts_with(b"#"))
}
