//! Derives the files of every host from `setup.yml`, `shared/` and `ca/`.

use std::collections::BTreeMap;
use std::time::SystemTime;

use roadstead_config::setup::{Layout, Settings};
use roadstead_config::{FileKind, setup, text};

use super::certificates::{self, Certificates};
use super::files::{Files, README, SCHEMA, TARGETS, checksum};
use super::{Fallible, environment, haproxy, templates};

/// What a setup should contain.
pub(super) struct Derived {
    pub(super) layout: Layout,
    /// Files that follow from others, and must not be edited.
    pub(super) files: Files,
    /// Files that an operator may replace.
    pub(super) certificates: Certificates,
    /// For each node, a digest of everything that it reads only when it starts.
    pub(super) startup: BTreeMap<String, String>,
    /// The address of a node's local admin port.
    pub(super) local_admin: String,
    /// What `config check` would report about the shared settings.
    pub(super) warnings: Vec<String>,
}

pub(super) fn derive(current: &Files, now: SystemTime) -> Fallible<Derived> {
    let (layout, shared) = setup::parse(current.require(setup::FILE)?)?;
    check_nodes(&layout, current)?;
    check_store(&layout, &shared, current)?;
    let mut derived = Derived {
        certificates: Certificates::of(&layout, &shared, current, now)?,
        layout: layout.clone(),
        files: Files::default(),
        startup: BTreeMap::new(),
        local_admin: String::new(),
        warnings: Vec::new(),
    };
    for host in layout.hosts() {
        derived.add_node(host, &shared, current)?;
    }
    let users = String::from_utf8_lossy(current.get("shared/htpasswd").unwrap_or_default());
    let admin = users
        .lines()
        .find_map(|line| line.split_once(':'))
        .map_or("admin", |(name, _)| name);
    let files = &mut derived.files;
    files.add(
        "haproxy/https-ca.pem",
        derived.certificates.files.require("ca/https-ca.pem")?,
    );
    files.add("haproxy/haproxy.cfg", haproxy::config(&layout));
    files.add(TARGETS, templates::targets(&layout));
    files.add(README, templates::steps(&layout, &shared, admin));
    Ok(derived)
}

impl Derived {
    pub(super) fn all_files(&self) -> Files {
        let mut all = self.files.clone();
        all.extend(&self.certificates.files);
        all
    }

    pub(super) fn all_warnings(&self) -> Vec<String> {
        [self.certificates.warnings.as_slice(), &self.warnings].concat()
    }

    fn add_node(&mut self, host: &str, shared: &Settings, current: &Files) -> Fallible<()> {
        let layout = &self.layout;
        let path = |name: &str| format!("nodes/{host}/{name}");
        let variables = environment::parse(current.get("shared/environment").unwrap_or_default())?;
        let settings = shared.over(&templates::config(layout, host, ""))?;
        let (config, warnings) = settings.validate(&variables)?;
        self.warnings = warnings;
        let yaml = settings.to_yaml();
        for (name, _) in current.below(&path("")) {
            if !is_generated(name) && yaml.contains(&format!("\"{}/{name}\"", layout.config_dir)) {
                current.require(&format!("shared/{name}"))?;
            }
        }
        for (name, contents) in current.below("shared/") {
            if name.starts_with('.') {
                continue;
            }
            if is_generated(name) || setup::directory(&format!("/{name}")).is_err() {
                return Err(format!(
                    "shared/{name}: the name is that of a generated file, or has characters other \
                     than letters, digits and . _ - +; rename it"
                )
                .into());
            }
            self.files.add(path(name), contents);
        }
        // A file with the same settings keeps its comments and layout.
        let is_same = |contents: &&[u8]| {
            Settings::parse("", contents).is_ok_and(|old| old.differences(&settings).is_empty())
        };
        let rendered = format!("{}{}{yaml}", templates::GENERATED, templates::NODE_SCHEMA);
        let existing = current.get(&path("config.yml")).filter(is_same);
        self.files
            .add(path("config.yml"), existing.unwrap_or(rendered.as_bytes()));
        let unit = templates::unit(layout, shared);
        self.files.add(path("roadstead.service"), &unit);
        if layout.is_cluster() {
            let ca = self.certificates.files.require("ca/cluster-ca.pem")?;
            self.files.add(path("cluster-ca.pem"), ca);
        }
        let startup = serde_json::json!([
            config.keys.needing_restart(),
            config.access.is_some(),
            variables,
            unit
        ]);
        self.startup
            .insert(host.to_owned(), checksum(startup.to_string().as_bytes()));
        self.local_admin = config.cluster.administration.addr.to_string();
        Ok(())
    }
}

/// Returns the schema of `setup.yml`, if that file refers to it and it is missing or outdated.
pub(super) fn schema(current: &Files) -> Files {
    let description = text::decode(current.get(setup::FILE).unwrap_or_default());
    let schema = format!("{:#}\n", FileKind::Setup.json_schema());
    let mut files = Files::default();
    if description.contains(&format!("={SCHEMA}")) && current.get(SCHEMA) != Some(schema.as_bytes())
    {
        files.add(SCHEMA, schema);
    }
    files
}

/// Returns whether a node's file of this name comes from elsewhere than `shared/`.
pub(super) fn is_generated(name: &str) -> bool {
    ["config.yml", "roadstead.service", "cluster-ca.pem"].contains(&name)
        || certificates::OF_NODE.contains(&name)
}

/// New nodes bootstrap a cluster only if all of `cluster.members` are new, so one must remain.
/// A single node has no members, and may change its name.
fn check_nodes(layout: &Layout, current: &Files) -> Result<(), String> {
    let before = current.nodes();
    let had_peers = current.get("ca/cluster-ca.pem").is_some();
    if before.is_empty()
        || !(had_peers || layout.is_cluster())
        || layout
            .hosts()
            .iter()
            .any(|host| before.contains(&host.as_str()))
    {
        return Ok(());
    }
    Err(format!(
        "{} keeps none of the nodes {}; add the new nodes before you remove these, or run \
         `roadstead init` with another directory for a new registry",
        setup::FILE,
        before.join(", ")
    ))
}

/// Refuses to add nodes to a single one that has its blobs on its own disk.
fn check_store(layout: &Layout, shared: &Settings, current: &Files) -> Result<(), String> {
    let own = format!("{}/blobs", layout.data_dir);
    let grows = current.nodes().len() == 1 && layout.nodes.len() > 1;
    if grows && shared.text(templates::BLOBS) == Some(own.as_str()) {
        return Err(format!(
            "the nodes of a cluster share one store, but {own} is on one node's disk; move the \
             blobs first (docs/guides/storage/moving.md)"
        ));
    }
    Ok(())
}
