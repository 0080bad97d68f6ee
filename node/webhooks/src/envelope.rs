//! The JSON body of a webhook request, as Distribution defines it.

use bytes::Bytes;
use chrono::{DateTime, SecondsFormat};
use prost::Message;
use roadstead_cluster::{RequestContext, unix_ms};
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Caller, Event};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use uuid::Uuid;

pub(crate) const MEDIA_TYPE: &str = "application/vnd.docker.distribution.events.v2+json";

/// The action of an event that an operator sends to test an endpoint.
pub(crate) const TEST: &str = "test";

/// The name of the action; `None` for events that only the audit log shows.
pub(crate) fn action(event: &Event) -> Option<&str> {
    match event.kind() {
        Kind::BlobPush | Kind::ManifestPush => Some("push"),
        Kind::BlobPull | Kind::ManifestPull => Some("pull"),
        Kind::BlobMount => Some("mount"),
        Kind::BlobDelete | Kind::ManifestDelete | Kind::TagDelete | Kind::RepositoryDelete => {
            Some("delete")
        }
        Kind::Notice => event.notice.as_ref().map(|it| it.action.as_str()),
        Kind::AdminCall | Kind::Unspecified => None,
    }
}

/// The tag of the target; empty if there is none.
pub(crate) fn tag(event: &Event) -> &str {
    event.notice.as_ref().map_or(&event.tag, |it| &it.tag)
}

/// The media type of the target; empty for deletes.
pub(crate) fn media_type(event: &Event) -> &str {
    match event.kind() {
        Kind::BlobPush | Kind::BlobPull | Kind::BlobMount => "application/octet-stream",
        _ => &event.media_type,
    }
}

/// An event without a kind or a target, which is sent with the action [`TEST`].
pub(crate) fn test() -> Event {
    Event {
        at_unix_ms: unix_ms(),
        caller: RequestContext::current().caller.as_deref().cloned(),
        ..Event::default()
    }
}

/// A hash of the event, so every leader sends the same ID. The sequence number alone would repeat
/// after a restore and in other clusters.
pub(crate) fn id(event: &Event) -> Uuid {
    let hash = <[u8; 32]>::from(Sha256::digest(event.encode_to_vec()));
    uuid::Builder::from_custom_bytes(std::array::from_fn(|index| hash[index])).into_uuid()
}

fn url(event: &Event, caller: &Caller) -> String {
    let collection = match event.kind() {
        _ if caller.base_url.is_empty() => return String::new(),
        Kind::BlobPush | Kind::BlobPull | Kind::BlobMount => "blobs",
        Kind::ManifestPush | Kind::ManifestPull => "manifests",
        _ => return String::new(),
    };
    format!(
        "{}v2/{}/{collection}/{}",
        caller.base_url, event.repository, event.digest
    )
}

pub(crate) fn body(event: &Event, references: Vec<Value>) -> Bytes {
    let nobody = Caller::default();
    let caller = event.caller.as_ref().unwrap_or(&nobody);
    let mut body = json!({
        "id": id(event).to_string(),
        "timestamp": timestamp(event),
        "action": action(event).unwrap_or(TEST),
        "target": omit_empty(json!({
            "mediaType": media_type(event),
            "digest": event.digest,
            "size": event.size,
            "length": event.size,
            "repository": event.repository,
            "fromRepository": event.from_repository,
            "url": url(event, caller),
            "tag": tag(event),
            "references": references,
        })),
        "request": omit_empty(json!({
            "id": caller.request_id,
            "addr": caller.address,
            "host": caller.host,
            "method": roadstead_registry::audit::http_method(caller),
            "useragent": caller.user_agent,
        })),
        "actor": omit_empty(json!({ "name": caller.user })),
        "source": omit_empty(json!({
            "addr": caller.node_address,
            "instanceID": roadstead_base::net::agent::instance_id(&caller.node_instance),
        })),
    });
    if let Some(details) = details(event) {
        body["details"] = details;
    }
    format!(r#"{{"events":[{body}]}}"#).into()
}

pub(crate) fn timestamp(event: &Event) -> String {
    let time = DateTime::from_timestamp_millis(event.at_unix_ms.cast_signed()).unwrap_or_default();
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// The details of a notice, if it has any.
pub(crate) fn details(event: &Event) -> Option<Value> {
    let notice = event.notice.as_ref()?;
    let texts = notice.texts.iter().map(|(key, it)| (key, json!(it)));
    let numbers = notice.numbers.iter().map(|(key, it)| (key, json!(it)));
    (notice.texts.len() + notice.numbers.len() > 0).then(|| texts.chain(numbers).collect())
}

/// Removes the fields that Go's `omitempty` would leave out.
pub(crate) fn omit_empty(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| *value != "" && *value != 0 && *value != json!([]));
    }
    object
}
