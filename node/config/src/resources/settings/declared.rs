//! The webhooks, upstreams and replication rules of the configuration file, as read-only resources.

use std::fmt;

use roadstead_cluster::resources::kind_of;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Resource, Settings};
use url::Url;

use super::{ENDPOINT, PREFIXED, RULE, Setting, json, secrets, settings};
use crate::reading::tree::Node;

/// The name of the upstream without a prefix.
const FALLBACK: &str = "*";

/// Each resource, without its secrets, and the key that defines it.
#[derive(Clone, Default)]
pub struct Declared(Vec<(Resource, String)>);

impl Declared {
    pub(crate) fn of(root: &Node) -> Self {
        let mut declared = Self::default();
        declared.add_list(root, "notifications.endpoints", &ENDPOINT, Spec::Webhook);
        declared.add_list(root, "proxy.upstreams", &PREFIXED, Spec::Upstream);
        declared.add_list(root, "replication.rules", &RULE, Spec::ReplicationRule);
        if let Some(proxy) = root.get("proxy")
            && proxy.get("remoteurl").is_some_and(Node::takes_effect)
        {
            let spec = Spec::Upstream(visible(proxy, &PREFIXED));
            declared.add(FALLBACK, spec, "proxy.remoteurl".to_owned());
        }
        declared
    }

    fn add_list(&mut self, root: &Node, path: &str, setting: &Setting, spec: fn(Settings) -> Spec) {
        let items = root.get(path).into_iter().flat_map(Node::items);
        for (index, item) in items.enumerate().filter(|it| it.1.takes_effect()) {
            if let Some(name) = item.get(setting.name_key).and_then(Node::text) {
                let spec = spec(visible(item, setting));
                self.add(name.trim_end_matches('/'), spec, format!("{path}[{index}]"));
            }
        }
    }

    fn add(&mut self, name: &str, spec: Spec, source: String) {
        let resource = Resource {
            name: name.to_owned(),
            spec: Some(spec),
        };
        self.0.push((resource, source));
    }

    /// Returns the resources of one kind.
    pub fn all(&self, kind: Kind) -> Vec<(Resource, String)> {
        let all = self.0.iter().filter(|(it, _)| kind_of(it) == kind);
        all.cloned().collect()
    }
}

/// Returns the keys that the API may show. The file promises to keep a webhook's whole URL secret.
fn visible(node: &Node, setting: &Setting) -> Settings {
    let mut keys = json::of(
        &node.filtered(|key| key != setting.name_key),
        setting.in_file,
    );
    secrets::take(&mut keys, secrets::Paths::OfChats);
    let is_webhook = keys.get("direction").is_none();
    if let Some(url) = keys.get_mut("url").filter(|_| is_webhook) {
        let origin = Url::parse(url.as_str().unwrap_or_default()).map(|it| it.origin());
        let origin = origin.map(|it| it.ascii_serialization());
        *url = format!("{}/{}", origin.unwrap_or_default(), secrets::STORED).into();
    }
    settings(keys.to_string())
}

/// It repeats other parts of the configuration, however their keys were spelled.
impl PartialEq for Declared {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

impl Eq for Declared {}

impl fmt::Debug for Declared {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Declared").finish_non_exhaustive()
    }
}
