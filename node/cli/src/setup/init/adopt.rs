//! Takes over what was set up or changed by hand: a directory without `setup.yml`, and the files
//! on the hosts.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_config::setup::{Layout, Ports, Settings};
use roadstead_config::{Address, setup};
use url::Url;

use super::certificates::{OF_NODE, OF_PROXY, can_sign};
use super::derive::is_generated;
use super::files::{Files, HISTORY, INVENTORY, file_name};
use super::plan::difference;
use super::{Fallible, templates};
use crate::operations::cluster::certs::Authority;

const LOST_PASSWORD: &str = "admin-password cannot be recovered; the hosts' passwords remain valid, \
    and shared/htpasswd changes them";
const LOST_HTTPS_CA: &str = "the key of the HTTPS CA cannot be recovered, so ca/https-ca.pem has a \
    new CA; the hosts keep their certificates. Before those expire, make clients trust the new CA \
    too, and delete haproxy/registry.pem and nodes/*/https.pem";
const LOST_HTTPS_TRUST: &str = "the certificate of the old HTTPS CA cannot be recovered from the \
    hosts, so ca/https-ca.pem does not verify the running registry. Append it to that file from any \
    client, such as Docker's /etc/docker/certs.d/HOST/ca.crt";
const LOST_CLUSTER_CA: &str = "the key of the peer CA cannot be recovered, so ca/cluster-ca.pem has a \
    new CA, to which site.yml moves the nodes. If a stranger may have the old key, then replace the \
    peer CA (docs/guides/ansible.md)";

/// Returns the files that people edit, for a directory that has only those of the hosts.
pub(super) fn describe(current: &Files) -> Fallible<Files> {
    let nodes = current.nodes();
    let first = nodes.first().ok_or(
        "found neither setup.yml nor nodes/HOST/config.yml; name a directory that `roadstead init \
         --host` wrote",
    )?;
    let path = format!("nodes/{first}/config.yml");
    let settings = Settings::parse(&path, current.require(&path)?)?;
    let layout = layout(&settings, &nodes).ok_or_else(|| {
        format!(
            "{path} lacks the http.host, http.tls or cluster.datadir that `roadstead init` writes; \
             write setup.yml by hand (docs/reference/setup.md)"
        )
    })?;
    let mut sources = Files::default();
    sources.add(setup::FILE, description(&layout, first, settings)?);
    let mut add =
        |path: &str, contents: &[u8]| sources.add(path, current.get(path).unwrap_or(contents));
    add(INVENTORY, templates::INVENTORY.as_bytes());
    for name in shared_names(current, &layout) {
        if let Some(contents) = copies(current, "nodes/", name).first() {
            add(&format!("shared/{name}"), contents);
        }
    }
    Ok(sources)
}

/// Returns the `setup.yml` from which the node `host` gets these settings.
fn description(layout: &Layout, host: &str, settings: Settings) -> Fallible<String> {
    let generated = Settings::parse("", templates::config(layout, host, "").as_bytes())?;
    Ok(templates::description(
        layout,
        &settings.beyond(&generated).to_yaml(),
    ))
}

fn layout(settings: &Settings, directories: &[&str]) -> Option<Layout> {
    let url = Url::parse(settings.text("http.host")?).ok()?;
    let port = |key, default| {
        settings
            .text(key)
            .and_then(Address::parse)
            .map_or(default, |address| address.port())
    };
    let mut ports = Ports {
        registry: port("http.addr", Ports::DEFAULT.registry),
        peer: port("cluster.listen", Ports::DEFAULT.peer),
        admin: port("cluster.admin.listen", Ports::DEFAULT.admin),
        metrics: port("metrics.addr", Ports::DEFAULT.metrics),
        ..Ports::DEFAULT
    };
    let mut nodes = Vec::new();
    if settings.text("cluster.listen").is_some() {
        ports.proxy = url.port_or_known_default()?;
        // HAProxy's servers are numbered in the order of `cluster.members`.
        let members = settings.texts("cluster.members");
        nodes.extend(directories.iter().map(ToString::to_string));
        nodes.sort_by_key(|host| {
            let address = templates::address(host, ports.peer);
            members
                .iter()
                .position(|member| *member == address)
                .unwrap_or(usize::MAX)
        });
    }
    let mut proxies = settings.texts("http.trustedproxies");
    proxies.retain(|proxy| *proxy != templates::LOOPBACK);
    Some(Layout {
        host: url.host_str()?.trim_matches(['[', ']']).to_owned(),
        proxies: proxies.into_iter().flat_map(setup::network).collect(),
        nodes,
        ports,
        config_dir: settings
            .text("http.tls.key")?
            .rsplit_once('/')?
            .0
            .to_owned(),
        data_dir: settings
            .text("cluster.datadir")?
            .strip_suffix("/metadata")?
            .to_owned(),
    })
}

/// Returns the names of the nodes' files that are in use and not generated.
fn shared_names<'a>(files: &'a Files, layout: &Layout) -> BTreeSet<&'a str> {
    let referrers =
        ["config.yml", "environment"].map(|name| copies(files, "nodes/", name).concat());
    let references = String::from_utf8_lossy(&referrers.concat()).into_owned();
    let is_used = |name: &str| {
        name == "environment" || references.contains(&format!("{}/{name}", layout.config_dir))
    };
    let names = files.below("nodes/").map(|(path, _)| file_name(path));
    names
        .filter(|name| is_used(name) && !is_generated(name))
        .collect()
}

fn copies<'a>(files: &'a Files, prefix: &str, name: &str) -> Vec<&'a [u8]> {
    let named = files
        .below(prefix)
        .filter(|(path, _)| file_name(path) == name);
    named.map(|(_, contents)| contents).collect()
}

/// Returns a file if all hosts that have it agree. Otherwise nothing tells which one is current.
fn unanimous<'a>(hosts: &'a Files, prefix: &str, name: &str) -> Option<&'a [u8]> {
    let copies = copies(hosts, prefix, name);
    let first = *copies.first()?;
    copies
        .iter()
        .all(|other| difference(name, first, other).is_none())
        .then_some(first)
}

/// What a setup takes from its hosts.
#[derive(Default)]
pub(super) struct Adopted {
    pub(super) files: Files,
    /// Whether the directory is a new one that stands in for a lost one.
    pub(super) is_rebuilt: bool,
    /// What no host has, each with its remedy.
    pub(super) losses: Vec<String>,
}

pub(super) fn take(current: &Files, hosts: &Files) -> Fallible<Adopted> {
    if hosts.nodes().is_empty() && hosts.below("proxies/").next().is_none() {
        return Err("the directory of --adopt has no nodes/HOST/config.yml".into());
    }
    let written = current.get(setup::FILE);
    let (layout, shared) =
        setup::parse(written.ok_or("setup.yml is missing; first run this without --adopt")?)?;
    let files = credentials(hosts, &layout);
    let is_unused = current.get(HISTORY) == Some(templates::HISTORY.as_bytes());
    let shares_key = files
        .iter()
        .any(|(path, theirs)| path.ends_with(".key") && current.get(path) == Some(theirs));
    let mut adopted = Adopted {
        is_rebuilt: is_unused && !shares_key && !hosts.nodes().is_empty(),
        files,
        losses: Vec::new(),
    };
    if adopted.is_rebuilt
        && let Some(first) = hosts.nodes().first()
    {
        let path = format!("nodes/{first}/config.yml");
        let settings = Settings::parse(&path, hosts.require(&path)?)?;
        let own = shared.over(&templates::config(&layout, first, ""))?;
        if difference(&path, own.to_yaml().as_bytes(), hosts.require(&path)?).is_some() {
            adopted
                .files
                .add(setup::FILE, description(&layout, first, settings)?);
        }
        adopted.losses.push(LOST_PASSWORD.to_owned());
        if layout.proxies.is_empty() {
            adopted.losses.push(LOST_HTTPS_CA.to_owned());
            adopted.losses.push(LOST_HTTPS_TRUST.to_owned());
        }
    }
    if let Some(trusted) = unanimous(hosts, "proxies/", "https-ca.pem")
        && adopted.succeed(current, "HTTPS", trusted)?
    {
        adopted.files.add("haproxy/https-ca.pem", trusted);
        adopted.losses.push(LOST_HTTPS_CA.to_owned());
    }
    if let Some(trusted) = unanimous(hosts, "nodes/", "cluster-ca.pem")
        && adopted.succeed(current, "cluster", trusted)?
    {
        for host in &layout.nodes {
            adopted
                .files
                .add(format!("nodes/{host}/cluster-ca.pem"), trusted);
        }
        adopted.losses.push(LOST_CLUSTER_CA.to_owned());
    }
    Ok(adopted)
}

impl Adopted {
    /// Adds a new CA to those that the hosts trust, unless the setup has the key of one. Returns
    /// whether it did. The setup's own CA is not used, because the hosts may have retired it.
    fn succeed(&mut self, current: &Files, purpose: &str, trusted: &[u8]) -> Fallible<bool> {
        let stem = format!("ca/{}-ca", purpose.to_lowercase());
        if current
            .get(&format!("{stem}.key"))
            .is_some_and(|key| can_sign(trusted, key))
        {
            return Ok(false);
        }
        let (_, mut issued) = Authority::generate(purpose)?;
        issued.certificate += &String::from_utf8_lossy(trusted);
        self.files.add_pair(&stem, &issued);
        Ok(true)
    }
}

/// Returns the passwords, keys and certificates of the hosts, by their paths in the setup.
fn credentials(hosts: &Files, layout: &Layout) -> Files {
    let mut taken = Files::default();
    for name in shared_names(hosts, layout) {
        if let Some(contents) = unanimous(hosts, "nodes/", name) {
            taken.add(format!("shared/{name}"), contents);
        }
    }
    for path in layout
        .hosts()
        .iter()
        .flat_map(|host| OF_NODE.map(|name| format!("nodes/{host}/{name}")))
    {
        if let Some(contents) = hosts.get(&path) {
            taken.add(path, contents);
        }
    }
    if let Some(contents) = unanimous(hosts, "proxies/", OF_PROXY) {
        taken.add(format!("haproxy/{OF_PROXY}"), contents);
    }
    taken
}

/// Describes, by path, each file of a host that would lose something if `wanted` replaced it.
pub(super) fn differences(
    hosts: &Files,
    taken: &Files,
    wanted: &Files,
) -> BTreeMap<String, String> {
    let compare = |(path, contents): (&str, &[u8])| {
        let in_setup = if path.starts_with("proxies/") {
            format!("haproxy/{}", file_name(path))
        } else {
            path.to_owned()
        };
        // A certificate that was taken may have been renewed since.
        let known = taken.get(&in_setup).or_else(|| wanted.get(&in_setup))?;
        Some((path.to_owned(), difference(path, contents, known)?))
    };
    hosts.iter().filter_map(compare).collect()
}
