//! The default payload of Harbor's webhooks.

use roadstead_proto::rpc::state::event::Kind;
use serde_json::{Value, json};

use super::Report;

pub(crate) fn body(report: &Report<'_>) -> Value {
    let kind = match report.event.kind() {
        Kind::ManifestPull => "PULL_ARTIFACT",
        Kind::TagDelete => "DELETE_ARTIFACT",
        // A test is a push, because some receivers reject every other type.
        _ => "PUSH_ARTIFACT",
    };
    let full_name = report.repository.as_str();
    let (namespace, name) = full_name.split_once('/').unwrap_or(("", full_name));
    json!({
        "type": kind,
        "occur_at": report.event.at_unix_ms / 1_000,
        "operator": report.user,
        "event_data": {
            "resources": [{
                "digest": report.digest,
                "tag": report.tag,
                "resource_url": format!("{}/{}", report.registry(), report.reference()),
            }],
            "repository": { "name": name, "namespace": namespace, "repo_full_name": full_name },
        },
    })
}
