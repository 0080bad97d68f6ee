//! Turns an event into the body of a request, in the format of its endpoint.

use bytes::Bytes;
use roadstead_base::error::with_causes;
use roadstead_cluster::{Metadata, read};
use roadstead_config::WebhookFormat;
use roadstead_proto::rpc::state::Event;
use roadstead_proto::rpc::state::event::Kind;
use serde::Deserialize;
use serde_json::Value;

use crate::endpoint::Endpoint;
use crate::envelope;
use crate::formats::{Report, Site, chat, cloudevents, harbor};

#[derive(Debug, Clone)]
pub(crate) struct Encoder {
    pub(crate) metadata: Metadata,
    pub(crate) includes_references: bool,
    pub(crate) site: Site,
}

/// The descriptors in an image manifest or an index.
#[derive(Default, Deserialize)]
struct References {
    config: Option<Value>,
    layers: Option<Vec<Value>>,
    manifests: Option<Vec<Value>>,
}

impl Encoder {
    /// Encodes what the endpoint may see of an event.
    pub(crate) fn encode(&self, endpoint: &Endpoint, event: &Event) -> Result<Bytes, String> {
        let event = endpoint.view(event);
        let body = match endpoint.format() {
            WebhookFormat::Distribution => {
                let references = self.references(&event).map_err(|it| with_causes(&it))?;
                return Ok(envelope::body(&event, references));
            }
            WebhookFormat::Harbor => harbor::body,
            WebhookFormat::Slack => chat::slack,
            WebhookFormat::Teams => chat::teams,
            WebhookFormat::CloudEvents => cloudevents::body,
        };
        let report = Report::new(&event, &self.site, endpoint.project.as_deref());
        Ok(body(&report).to_string().into())
    }

    /// Empty unless they are configured, or if the manifest was deleted after the event.
    fn references(&self, event: &Event) -> Result<Vec<Value>, roadstead_cluster::Error> {
        let is_manifest = matches!(event.kind(), Kind::ManifestPush | Kind::ManifestPull);
        if !is_manifest || !self.includes_references {
            return Ok(Vec::new());
        }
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
