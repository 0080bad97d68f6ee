//! Describes an update: its changes for people, and the hosts with their files for the playbooks.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::derive::Derived;
use super::files::{Files, TARGETS, file_name};
use super::plan::{Plan, changed_keys, node_of};
use super::templates::address;

/// Returns a line for each changed file. It names settings, but never their values.
pub(super) fn changes(current: &Files, plan: &Plan) -> Vec<String> {
    let written = plan
        .written
        .iter()
        .map(|(path, new)| match current.get(path) {
            None => format!("create  {path}"),
            Some(old) if file_name(path) == "config.yml" => {
                format!(
                    "update  {path} ({})",
                    changed_keys(old, new).unwrap_or_default().join(", ")
                )
            }
            Some(_) => format!("update  {path}"),
        });
    let removed = plan.removed.iter().map(|path| format!("remove  {path}"));
    written.chain(removed).collect()
}

pub(super) fn text(current: &Files, plan: &Plan, derived: &Derived) -> String {
    let mut lines = changes(current, plan);
    if lines.is_empty() {
        return "The setup is up to date.".to_owned();
    }
    let written = plan.written.iter().map(|(path, _)| path);
    let paths = written.chain(plan.removed.iter().map(String::as_str));
    let hosts = BTreeSet::from_iter(paths.filter_map(|path| match path {
        TARGETS => Some("the Prometheus server"),
        _ if path.starts_with("haproxy/") => Some("the proxies"),
        _ => node_of(path).filter(|host| derived.startup.contains_key(*host)),
    }));
    if !hosts.is_empty() {
        lines.push(format!(
            "\nInstall the changes on: {}",
            Vec::from_iter(hosts).join(", ")
        ));
    }
    if plan.preserved.iter().next().is_some() {
        lines.push("Files that cannot be derived again are kept in replaced/.".to_owned());
    }
    lines.join("\n")
}

pub(super) fn document(
    current: &Files,
    plan: &Plan,
    derived: &Derived,
    differences: &BTreeMap<String, String>,
    warnings: &[String],
) -> Value {
    let layout = &derived.layout;
    let ports = layout.ports;
    let files = derived.all_files();
    let nodes = layout.hosts().iter().map(|host| {
        json!({
            "host": host,
            "address": address(host, ports.peer),
            "files": files.checksums(&format!("nodes/{host}/")),
            "startup": derived.startup.get(host),
        })
    });
    json!({
        "changes": changes(current, plan),
        "differences": differences,
        "warnings": warnings,
        "is_cluster": layout.is_cluster(),
        "config_dir": layout.config_dir,
        "data_dir": layout.data_dir,
        "local_admin": derived.local_admin,
        "ports": {
            "registry": ports.registry,
            "peer": ports.peer,
            "admin": ports.admin,
            "metrics": ports.metrics,
            "proxy": ports.proxy,
        },
        "nodes": Value::from_iter(nodes),
        "proxies": layout.proxy_hosts(),
        "proxy_files": files.checksums("haproxy/"),
    })
}
