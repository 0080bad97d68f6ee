//! `setup.yml`: the description of a deployment, from which `roadstead init` derives its files.

mod settings;

use std::collections::BTreeSet;

use ipnet::IpNet;
use rustls::pki_types::ServerName;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value as Json;
pub use settings::Settings;

use crate::reading::json_schema::for_editors;
use crate::reading::{As, Place, Report, form, schema, typed, yaml};
use crate::{ADMINISTRATION_PORT, ConfigError, REMOTE_ADMIN_PORT, values};

pub const FILE: &str = "setup.yml";
pub const CONFIG_DIR: &str = "/etc/roadstead";
pub const DATA_DIR: &str = "/var/lib/roadstead";
pub const DEBUG_PORT: u16 = 5001;

/// The ports that a node opens on loopback.
pub const LOCAL_PORTS: [u16; 2] = [DEBUG_PORT, ADMINISTRATION_PORT];

/// The keys that `config` cannot set, each with the key of the description that determines it.
pub(crate) const DERIVED: [(&str, &str); 9] = [
    ("cluster.admin.listen", "ports.admin"),
    ("cluster.advertise", "nodes"),
    ("cluster.datadir", "datadir"),
    ("cluster.join", "nodes"),
    ("cluster.listen", "ports.peer"),
    ("cluster.members", "nodes"),
    ("cluster.tls", "configdir"),
    ("http.addr", "ports.registry"),
    ("metrics.addr", "ports.metrics"),
];

#[derive(Deserialize, JsonSchema)]
struct Description {
    #[serde(rename = "..layout")]
    layout: Layout,
    /// Configuration that all nodes share.
    #[serde(rename = "config")]
    #[schemars(extend("need" = "given"))]
    _config: Json,
}

/// The machines, ports and directories of a deployment.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
pub struct Layout {
    /// Name at which clients reach the registry.
    #[serde(with = "As::<Host>")]
    pub host: String,
    /// Addresses or networks of the HAProxy machines.
    #[serde(with = "As::<Vec<Network>>")]
    pub proxies: Vec<IpNet>,
    /// Hosts of the nodes of a cluster. A single node has none.
    #[serde(with = "As::<Vec<Host>>")]
    #[schemars(extend("verbatim" = true))]
    pub nodes: Vec<String>,
    pub ports: Ports,
    /// Directory of a node's files.
    #[serde(rename = "configdir", with = "As::<Directory>")]
    #[schemars(extend("default" = CONFIG_DIR))]
    pub config_dir: String,
    /// Directory of a node's data.
    #[serde(rename = "datadir", with = "As::<Directory>")]
    #[schemars(extend("default" = DATA_DIR))]
    pub data_dir: String,
}

#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
pub struct Ports {
    /// Port of each node for clients.
    #[schemars(range(min = 1024), extend("default" = Ports::DEFAULT.registry))]
    pub registry: u16,
    /// Port of each node for the other nodes.
    #[schemars(range(min = 1024), extend("default" = Ports::DEFAULT.peer))]
    pub peer: u16,
    /// Port of each node for administration.
    #[schemars(range(min = 1024), extend("default" = Ports::DEFAULT.admin))]
    pub admin: u16,
    /// Port of each node for Prometheus.
    #[schemars(range(min = 1024), extend("default" = Ports::DEFAULT.metrics))]
    pub metrics: u16,
    /// HTTPS port of HAProxy.
    #[schemars(range(min = 1), extend("default" = Ports::DEFAULT.proxy))]
    pub proxy: u16,
}

form!(Host: String => String, |text| Ok(host(&text)?));
form!(Network: String => IpNet, |text| Ok(network(&text)?));
form!(Directory: String => String, |text| Ok(directory(&text)?));

impl Layout {
    pub fn is_cluster(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// The hosts of the nodes. A single node has the registry's name.
    pub fn hosts(&self) -> &[String] {
        if self.is_cluster() {
            &self.nodes
        } else {
            std::slice::from_ref(&self.host)
        }
    }

    /// The proxies that are single machines, as opposed to networks.
    pub fn proxy_hosts(&self) -> Vec<String> {
        self.proxies.iter().filter_map(machine).collect()
    }
}

impl Ports {
    pub const DEFAULT: Self = Self {
        registry: 5000,
        peer: 7400,
        admin: REMOTE_ADMIN_PORT,
        metrics: 5002,
        proxy: 443,
    };
}

pub(crate) fn schema_for_editors() -> Json {
    let mut schema = for_editors(schema::of::<Description>());
    schema["properties"]["config"] = for_editors(crate::keys());
    schema
}

/// Reads a description. Its shared settings are validated later, as part of a node's.
pub fn parse(contents: &[u8]) -> Result<(Layout, Settings), ConfigError> {
    let report = Report::new(Some(FILE.to_owned()));
    let tree = yaml::parse_bytes(contents, &report);
    let description = tree.and_then(|tree| read(&Place::root(&tree, &report)));
    report
        .close_with(description)
        .map(|(description, _)| description)
}

fn read(root: &Place<'_>) -> Option<(Layout, Settings)> {
    let Description { layout, .. } = typed::read(root)?;
    refuse_repeats(&root.at("nodes"), &layout.nodes);
    refuse_repeats(&root.at("proxies"), &layout.proxies);
    let (ports, mut taken) = (layout.ports, BTreeSet::from(LOCAL_PORTS));
    let of_node = [ports.registry, ports.peer, ports.admin, ports.metrics];
    if !of_node.into_iter().all(|port| taken.insert(port)) {
        let message = "the ports of a node must differ, and 5001 and 5055 are in use";
        root.at("ports").error(message);
    }
    let config = root.at("config");
    for (key, source) in DERIVED
        .into_iter()
        .filter(|(key, _)| config.is_written(key))
    {
        config.refuse(key, format!("is derived from `{source}`; remove it"));
    }
    let wanted = "expected the sections of a node's configuration, for example `storage:`";
    let shared = config.node.filter(|node| node.map().is_some());
    let shared = config.check("", shared.ok_or(wanted.to_owned()))?;
    Some((layout, Settings(shared.clone())))
}

fn refuse_repeats<T: PartialEq>(list: &Place<'_>, values: &[T]) {
    for index in (0..values.len()).filter(|it| values[..*it].contains(&values[*it])) {
        list.item(index)
            .refuse("", "expected one that differs from those before it");
    }
}

/// Returns the address of a network that has only one.
pub fn machine(network: &IpNet) -> Option<String> {
    (network.prefix_len() == network.max_prefix_len()).then(|| network.addr().to_string())
}

pub fn host(text: &str) -> Result<String, &'static str> {
    match ServerName::try_from(text) {
        Ok(_) => Ok(text.trim_end_matches('.').to_ascii_lowercase()),
        Err(_) => Err("expected a host name or IP address, without a scheme or port"),
    }
}

/// Accepts paths that need no quoting in a systemd unit or a shell.
pub fn directory(text: &str) -> Result<String, &'static str> {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+".contains(c);
    let text = text.trim_end_matches('/');
    if text.starts_with('/') && text.chars().all(is_plain) {
        return Ok(text.to_owned());
    }
    Err("expected an absolute path of letters, digits and the characters . _ - +")
}

pub fn network(text: &str) -> Result<IpNet, &'static str> {
    values::network(text).ok_or("expected an IP address or a network, such as 10.0.0.0/24")
}
