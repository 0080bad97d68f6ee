//! One event in the structured JSON mode of CloudEvents 1.0.

use roadstead_proto::rpc::state::event::Kind;
use serde_json::{Value, json};

use super::Report;
use crate::envelope::{details, id, omit_empty, timestamp};

pub(crate) fn body(report: &Report<'_>) -> Value {
    let (event, registry) = (report.event, report.registry());
    // Argo CD Image Updater takes every type that contains `image` for a push, and rejects others.
    let kind = match event.kind() {
        Kind::ManifestPush => "image.pushed",
        Kind::ManifestPull => "tag.pulled",
        Kind::TagDelete => "tag.deleted",
        Kind::Notice => report.action(),
        _ => "image.test",
    };
    let is_moved = event.kind() == Kind::ManifestPush;
    let mut data = omit_empty(json!({
        "registry": registry,
        "repository": report.repository,
        "tag": report.tag,
        "digest": report.digest,
        "previous_digest": if is_moved { event.previous_digest.as_str() } else { "" },
        "media_type": event.media_type,
        "actor": report.user,
        "url": report.link().unwrap_or_default(),
    }));
    if let Some(details) = details(event) {
        data["details"] = details;
    }
    omit_empty(json!({
        "specversion": "1.0",
        "id": id(event).to_string(),
        "type": format!("roadstead.{kind}"),
        "source": format!("//{registry}"),
        "subject": report.reference(),
        "time": timestamp(event),
        "datacontenttype": "application/json",
        "data": data,
    }))
}
