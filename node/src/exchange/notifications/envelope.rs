//! The JSON body of a webhook request, as Distribution defines it.

use bytes::Bytes;
use chrono::{DateTime, SecondsFormat};
use prost::Message;
use roadstead_cluster::{Metadata, RequestContext, read, unix_ms};
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Caller, Event};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::base::error::with_causes;

pub(super) const MEDIA_TYPE: &str = "application/vnd.docker.distribution.events.v2+json";

/// The action of an event that an operator sends to test an endpoint.
pub(super) const TEST: &str = "test";

/// The name of the action; `None` for events that only the audit log shows.
pub(super) fn action(event: &Event) -> Option<&str> {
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
pub(super) fn tag(event: &Event) -> &str {
    event.notice.as_ref().map_or(&event.tag, |it| &it.tag)
}

/// The media type of the target; empty for deletes.
pub(super) fn media_type(event: &Event) -> &str {
    match event.kind() {
        Kind::BlobPush | Kind::BlobPull | Kind::BlobMount => "application/octet-stream",
        _ => &event.media_type,
    }
}

#[derive(Debug, Clone)]
pub(super) struct Encoder {
    metadata: Metadata,
    includes_references: bool,
}

/// The descriptors in an image manifest or an index.
#[derive(Default, Deserialize)]
struct References {
    config: Option<Value>,
    layers: Option<Vec<Value>>,
    manifests: Option<Vec<Value>>,
}

impl Encoder {
    pub(super) fn new(metadata: Metadata, includes_references: bool) -> Self {
        Self {
            metadata,
            includes_references,
        }
    }

    pub(super) fn encode(&self, event: &Event) -> Result<Bytes, String> {
        let is_manifest = matches!(event.kind(), Kind::ManifestPush | Kind::ManifestPull);
        let references = if is_manifest && self.includes_references {
            self.references(event)
                .map_err(|error| with_causes(&error))?
        } else {
            Vec::new()
        };
        Ok(envelope(event, action(event).unwrap_or(TEST), references))
    }

    /// Empty if the manifest was deleted after the event.
    fn references(&self, event: &Event) -> Result<Vec<Value>, roadstead_cluster::Error> {
        let (repository, digest) = (&event.repository, &event.digest);
        let body = self.metadata.read_local(|view| {
            let manifest = read::manifest(view, repository, digest)?;
            manifest
                .map(|_| read::manifest_body(view, repository, digest))
                .transpose()
        })?;
        let found: References = body
            .and_then(|it| serde_json::from_slice(&it).ok())
            .unwrap_or_default();
        let lists = found.layers.into_iter().chain(found.manifests).flatten();
        Ok(found.config.into_iter().chain(lists).collect())
    }
}

/// An event without a kind or a target, which is sent with the action [`TEST`].
pub(super) fn test() -> Event {
    Event {
        at_unix_ms: unix_ms(),
        caller: RequestContext::current().caller.as_deref().cloned(),
        ..Event::default()
    }
}

/// A hash of the event, so every leader sends the same ID. The sequence number alone would repeat
/// after a restore and in other clusters.
fn id(event: &Event) -> Uuid {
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

fn envelope(event: &Event, action: &str, references: Vec<Value>) -> Bytes {
    let nobody = Caller::default();
    let caller = event.caller.as_ref().unwrap_or(&nobody);
    let time = DateTime::from_timestamp_millis(event.at_unix_ms.cast_signed()).unwrap_or_default();
    let mut body = json!({
        "id": id(event).to_string(),
        "timestamp": time.to_rfc3339_opts(SecondsFormat::Millis, true),
        "action": action,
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
            "method": caller.method,
            "useragent": caller.user_agent,
        })),
        "actor": omit_empty(json!({ "name": caller.user })),
        "source": omit_empty(json!({
            "addr": caller.node_address,
            "instanceID": caller.node_instance,
        })),
    });
    if let Some(notice) = &event.notice
        && notice.texts.len() + notice.numbers.len() > 0
    {
        let texts = notice.texts.iter().map(|(key, it)| (key, json!(it)));
        let numbers = notice.numbers.iter().map(|(key, it)| (key, json!(it)));
        body["details"] = texts.chain(numbers).collect();
    }
    format!(r#"{{"events":[{body}]}}"#).into()
}

/// Removes the fields that Go's `omitempty` would leave out.
fn omit_empty(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| *value != "" && *value != 0 && *value != json!([]));
    }
    object
}
