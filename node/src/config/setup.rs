//! `setup.yml`: the description of a deployment, from which `roadstead init` derives its files.

mod settings;

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use rustls::pki_types::ServerName;

use super::error::{ConfigError, Report};
use super::reader::{Expected, Section, expected};
use super::schema::{Key, Shape};
use super::tree::{Node, Origin, Value};
use super::{ADMINISTRATION_PORT, REMOTE_ADMIN_PORT};

pub(crate) use settings::Settings;

pub(crate) const FILE: &str = "setup.yml";
pub(crate) const CONFIG_DIR: &str = "/etc/roadstead";
pub(crate) const DATA_DIR: &str = "/var/lib/roadstead";
pub(crate) const DEBUG_PORT: u16 = 5001;

/// The ports that a node opens on loopback.
pub(crate) const LOCAL_PORTS: [u16; 2] = [DEBUG_PORT, ADMINISTRATION_PORT];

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

const KEYS: &[Key] = &[
    Key::string("host", "Name at which clients reach the registry."),
    Key::strings("proxies", "Addresses or networks of the HAProxy machines."),
    Key::strings("nodes", "Hosts of the nodes of a cluster."),
    Key::section(
        "ports",
        &[
            Key::integer("registry", "Port of each node for clients."),
            Key::integer("peer", "Port of each node for the other nodes."),
            Key::integer("admin", "Port of each node for administration."),
            Key::integer("metrics", "Port of each node for Prometheus."),
            Key::integer("proxy", "HTTPS port of HAProxy."),
        ],
    ),
    Key::string("configdir", "Directory of a node's files."),
    Key::string("datadir", "Directory of a node's data."),
    Key::new("config", Shape::Any, "Configuration that all nodes share."),
];

const HOST: Expected = expected("a host name or IP address", "registry.example.com");
const NODES: Expected = expected(
    "a list of different host names or IP addresses, without ports",
    "`- node1.example.com`",
);
const PROXIES: Expected = expected(
    "a list of different IP addresses or networks",
    "`- 10.0.0.10`",
);
const DIRECTORY: Expected = expected("an absolute path that needs no quoting", DATA_DIR);

/// The machines, ports and directories of a deployment.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    pub(crate) host: String,
    pub(crate) proxies: Vec<IpNet>,
    /// Empty for a single node.
    pub(crate) nodes: Vec<String>,
    pub(crate) ports: Ports,
    pub(crate) config_dir: String,
    pub(crate) data_dir: String,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Ports {
    pub(crate) registry: u16,
    pub(crate) peer: u16,
    pub(crate) admin: u16,
    pub(crate) metrics: u16,
    pub(crate) proxy: u16,
}

impl Layout {
    pub(crate) fn is_cluster(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// The hosts of the nodes. A single node has the registry's name.
    pub(crate) fn hosts(&self) -> &[String] {
        if self.is_cluster() {
            &self.nodes
        } else {
            std::slice::from_ref(&self.host)
        }
    }

    /// The proxies that are single machines, as opposed to networks.
    pub(crate) fn proxy_hosts(&self) -> Vec<String> {
        self.proxies.iter().filter_map(machine).collect()
    }
}

impl Ports {
    pub(crate) const DEFAULT: Self = Self {
        registry: 5000,
        peer: 7400,
        admin: REMOTE_ADMIN_PORT,
        metrics: 5002,
        proxy: 443,
    };

    fn read(section: &mut Section<'_>) -> Self {
        let unprivileged = expected("a port from 1024 to 65535", "5000");
        let any = expected("a port from 1 to 65535", "443");
        let mut port = |key, lowest, wanted, default: u16| {
            let port = section.integer(key, lowest..=65_535, default.into(), wanted);
            u16::try_from(port).unwrap_or(default)
        };
        let ports = Self {
            registry: port("registry", 1024, unprivileged, Self::DEFAULT.registry),
            peer: port("peer", 1024, unprivileged, Self::DEFAULT.peer),
            admin: port("admin", 1024, unprivileged, Self::DEFAULT.admin),
            metrics: port("metrics", 1024, unprivileged, Self::DEFAULT.metrics),
            proxy: port("proxy", 1, any, Self::DEFAULT.proxy),
        };
        let mut taken = BTreeSet::from(LOCAL_PORTS);
        let of_node = [ports.registry, ports.peer, ports.admin, ports.metrics];
        if !of_node.into_iter().all(|port| taken.insert(port)) {
            let message = "the ports of a node must differ, and 5001 and 5055 are in use";
            section.report().error(section.origin(), message);
        }
        ports
    }
}

/// Reads a description. Its shared settings are validated later, as part of a node's.
pub(crate) fn parse(contents: &[u8]) -> Result<(Layout, Settings), ConfigError> {
    let report = Report::new(Some(FILE.to_owned()));
    let Some(tree) = super::parse_bytes(contents.to_vec(), &report) else {
        return Err(report.into_error());
    };
    let description = read(&mut Section::root(&tree, KEYS, &report));
    report.close().map(|_| description)
}

fn read(root: &mut Section<'_>) -> (Layout, Settings) {
    if root.node("host").is_none() {
        root.missing("host", HOST);
    }
    let name = root.parsed("host", HOST, |text| host(text).ok());
    let config_dir = root.parsed("configdir", DIRECTORY, |text| directory(text).ok());
    let data_dir = root.parsed("datadir", DIRECTORY, |text| directory(text).ok());
    let layout = Layout {
        host: name.unwrap_or_default(),
        proxies: distinct(root, "proxies", PROXIES, network),
        nodes: distinct(root, "nodes", NODES, host),
        ports: Ports::read(&mut root.section("ports")),
        config_dir: config_dir.unwrap_or_else(|| CONFIG_DIR.to_owned()),
        data_dir: data_dir.unwrap_or_else(|| DATA_DIR.to_owned()),
    };
    (layout, shared(root))
}

fn shared(root: &mut Section<'_>) -> Settings {
    let wanted = expected("the sections of a node's configuration", "`storage:`");
    let mut shared = Settings(Node::empty_map(Origin::Whole));
    match root.node("config") {
        Some(node) if matches!(node.value, Value::Map(_)) => shared = Settings(node.clone()),
        Some(node) => root.refuse(node, "config", wanted),
        None => root.missing("config", wanted),
    }
    for (key, source) in DERIVED {
        if let Some(node) = shared.node(key) {
            let message = format!("config.{key} is derived from `{source}`; remove it");
            root.report().error(&node.origin, message);
        }
    }
    shared
}

/// Reads a list without duplicates, and reports each invalid item at its own line.
fn distinct<T: PartialEq>(
    root: &mut Section<'_>,
    key: &'static str,
    wanted: Expected,
    parse: fn(&str) -> Result<T, &'static str>,
) -> Vec<T> {
    let mut values = Vec::new();
    for (index, item) in root.items(key, wanted).iter().enumerate() {
        match settings::text(item).map(parse) {
            Some(Ok(value)) if !values.contains(&value) => values.push(value),
            _ => root.refuse(item, &format!("{key}[{index}]"), wanted),
        }
    }
    values
}

/// Returns the address of a network that has only one.
pub(crate) fn machine(network: &IpNet) -> Option<String> {
    (network.prefix_len() == network.max_prefix_len()).then(|| network.addr().to_string())
}

pub(crate) fn host(text: &str) -> Result<String, &'static str> {
    match ServerName::try_from(text) {
        Ok(_) => Ok(text.trim_end_matches('.').to_ascii_lowercase()),
        Err(_) => Err("expected a host name or IP address, without a scheme or port"),
    }
}

/// Accepts paths that need no quoting in a systemd unit or a shell.
pub(crate) fn directory(text: &str) -> Result<String, &'static str> {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+".contains(c);
    let text = text.trim_end_matches('/');
    if text.starts_with('/') && text.chars().all(is_plain) {
        return Ok(text.to_owned());
    }
    Err("expected an absolute path of letters, digits and the characters . _ - +")
}

pub(crate) fn network(text: &str) -> Result<IpNet, &'static str> {
    let network = text
        .parse()
        .or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    network.map_err(|_| "expected an IP address or a network, such as 10.0.0.0/24")
}
