//! Typed configuration, read from Distribution's `config.yml` format and `REGISTRY_*` variables.
//!
//! All validation happens here, once, so the rest of the node never sees an out-of-range value.
//! This module does not open ports, create directories or resolve names.
//!
//! `yaml` parses the file into a `tree`, and `environment` overlays the variables using `schema`.
//! Each section then reads the tree through `reader`, which collects errors and warnings in the
//! report defined in `error`.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

mod access;
mod address;
mod administration;
mod archive;
mod audit;
mod auth;
mod azure;
pub(crate) mod blob_cache;
mod ca;
mod classes;
mod clients;
mod cluster;
mod collection;
mod destinations;
mod duration;
mod environment;
mod error;
pub(crate) mod flat_keys;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod gcs;
mod group;
mod headers;
mod health;
mod http;
mod import;
mod leniency;
pub(crate) mod limits;
mod log;
mod metrics;
mod middleware;
mod mistakes;
mod nearest;
mod notifications;
mod parameters;
pub(crate) mod pbkdf2;
mod policy;
pub(crate) mod policy_document;
pub(crate) mod projects;
mod proxy;
mod reader;
#[cfg(test)]
mod reference;
mod remote;
mod replication;
pub(crate) mod resources;
mod roles;
mod s3;
mod scanning;
mod schema;
mod scrub;
mod secrets;
pub(crate) mod setup;
pub(crate) mod sign_in;
pub(crate) mod signatures;
mod size;
mod storage;
mod swift;
pub(crate) mod text;
mod tls;
mod tree;
mod ui;
mod unsupported;
mod validation;
mod yaml;

#[cfg(test)]
mod tests;

pub(crate) use access::Access;
pub(crate) use access::{ADMIN_GROUP, Action, Grant, ROBOT_PREFIX, Rule, Rules};
pub(crate) use address::Address;
pub(crate) use administration::{AdminAccess, REMOTE_ADMIN_PORT};
pub(crate) use archive::Archive;
pub(crate) use audit::Audit;
pub(crate) use auth::{Auth, TokenServer};
pub(crate) use ca::Ca;
pub(crate) use clients::Clients;
pub(crate) use cluster::ClusterConfig;
pub(crate) use cluster::{ADMINISTRATION_PORT, Administration, DataDirectory};
pub(crate) use collection::Untagged;
pub(crate) use collection::{CollectionConfig, anchored_patterns};
pub(crate) use destinations::Destinations;
pub(crate) use error::ConfigError;
pub(crate) use group::{Group, Reads, Tls};
pub(crate) use headers::Header;
pub(crate) use health::{CheckSchedule, Health, HttpCheck, TcpCheck};
#[cfg(test)]
pub(crate) use health::{FileCheck, StorageDriver};
pub(crate) use http::{Debug, Http};
pub(crate) use import::ImportMode;
pub(crate) use leniency::UnknownKeys;
pub(crate) use log::{Formatter, Level, Log};
pub(crate) use notifications::Notifications;
pub(crate) use notifications::{Webhook, WebhookFormat};
pub(crate) use proxy::Proxy;
pub(crate) use proxy::{UPSTREAMS_MAX, Upstream};
#[cfg(test)]
pub(crate) use reference::reference;
pub(crate) use remote::{Login, Remote};
pub(crate) use replication::Replication;
pub(crate) use replication::{Direction, RULES_MAX, ReplicationRule};
pub(crate) use roles::Role;
pub(crate) use scanning::Scanning;
pub(crate) use scrub::Scrub;
pub(crate) use sign_in::SignIn;
pub(crate) use size::Reserve;
pub(crate) use size::bytes as parse_size;
pub(crate) use storage::StorageConfig;
pub(crate) use storage::{Driver, UploadPurging};
pub(crate) use tls::HttpTls;
pub(crate) use tls::{Acme, CertificateSource};
pub(crate) use ui::Ui;
pub(crate) use validation::{Platforms, Validation};

use error::Report;
use flat_keys::FlatKeys;
use limits::{CONFIG_BYTES_MAX, PAGE_SETTING_MAX};
use policy::PolicyConfig;
use reader::{Section, expected};
use resources::settings::Declared;
use schema::{Key, Shape};
use secrets::SecretsConfig;
use tree::{Kind, Node, Origin, Scalar, Value};

/// The top-level keys.
const KEYS: &[Key] = &[
    Key::string(
        "version",
        "Configuration format version. A file must set it to `0.1`.",
    ),
    Key::section("log", log::KEYS),
    Key::string("loglevel", "Deprecated; use `log.level`."),
    Key::section("storage", storage::KEYS),
    Key::section("http", http::KEYS),
    Key::section("auth", auth::KEYS),
    Key::section("access", access::KEYS),
    Key::section("cluster", cluster::KEYS),
    Key::section("archive", archive::KEYS),
    Key::section("middleware", middleware::KEYS),
    Key::section("gc", collection::KEYS),
    Key::section("scanning", scanning::KEYS),
    Key::section("metrics", metrics::KEYS),
    Key::section("scrub", scrub::KEYS),
    Key::section("notifications", notifications::KEYS),
    Key::section("audit", audit::KEYS),
    Key::section("import", import::KEYS),
    Key::section("ui", ui::KEYS),
    Key::section("health", health::KEYS),
    Key::section("proxy", proxy::KEYS),
    Key::section("replication", replication::KEYS),
    Key::section("secrets", secrets::KEYS),
    Key::section("validation", validation::KEYS),
    Key::section(
        "catalog",
        &[Key::integer(
            "maxentries",
            "Maximum repositories per page, up to 1000000.",
        )
        .default("1000")],
    ),
    Key::section(
        "tags",
        &[Key::integer("maxtags", "Maximum tags per page, up to 1000000.").default("1000")],
    ),
    Key::ignored("redis", "every node has a local copy of the metadata"),
    Key::ignored("compatibility", "schema 1 manifests are not supported"),
    Key::ignored("reporting", "use metrics and OpenTelemetry traces instead"),
    Key::section("policy", policy::KEYS),
];

/// The schema of the whole configuration.
const ROOT: Shape = Shape::Section(KEYS);

/// The complete, validated configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeConfig {
    /// `log`: the log level and format.
    pub(crate) log: Log,
    /// `storage`: the storage driver and the operations allowed on it.
    pub(crate) storage: StorageConfig,
    /// `http`: where and how the registry is served.
    pub(crate) http: Http,
    /// `auth`: how clients authenticate.
    pub(crate) auth: Auth,
    /// The rest of `auth`: LDAP, OpenID Connect and sessions.
    pub(crate) sign_in: SignIn,
    /// `access`: the access rules.
    pub(crate) access: Option<Access>,
    /// `health`: the checks that must pass for the node to report itself healthy.
    pub(crate) health: Health,
    /// `validation`: the requirements for pushed manifests.
    pub(crate) validation: Validation,
    /// `catalog`: the list of repositories.
    pub(crate) catalog: Catalog,
    /// `tags`: the list of tags.
    pub(crate) tags: Tags,
    /// `cluster`: this node's cluster settings.
    pub(crate) cluster: ClusterConfig,
    /// `archive`: the copy of the metadata in the object store.
    pub(crate) archive: Archive,
    /// `gc`: garbage collection.
    pub(crate) collection: CollectionConfig,
    /// `notifications`: webhooks.
    pub(crate) notifications: Notifications,
    /// `audit`: retention of the event log.
    pub(crate) audit: Audit,
    /// `proxy`: the pull-through cache.
    pub(crate) proxy: Proxy,
    /// `replication`: copies to and from other registries.
    pub(crate) replication: Replication,
    /// `ui`: the web UI.
    pub(crate) ui: Ui,
    /// `import.mode`: when to adopt Distribution's data.
    pub(crate) import: ImportMode,
    /// `policy.repository.classes`: the kinds of manifest that clients may push. Empty allows all.
    pub(crate) classes: Vec<String>,
    /// `policy.file` and `policy.retentioninterval`.
    pub(crate) policies: PolicyConfig,
    /// `scanning`: the scan queue and its workers.
    pub(crate) scanning: Scanning,
    /// `metrics.addr`: the listener for metrics alone.
    pub(crate) metrics_address: Option<Address>,
    /// `scrub`: the background check of stored blobs.
    pub(crate) scrub: Scrub,
    /// `secrets`: the encryption of credentials in resources.
    pub(crate) secrets: SecretsConfig,
    /// How the sections `notifications`, `proxy` and `replication` combine with resources.
    pub(crate) resources: ResourcesConfig,
    /// Every key that is set.
    pub(crate) keys: FlatKeys,
    /// Whether the node runs inside a command such as `garbage-collect`, and has no clients.
    pub(crate) is_maintenance: bool,
}

/// How the webhooks, upstreams and replication rules of the file combine with those in the metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ResourcesConfig {
    /// Those of the file, as resources.
    pub(crate) declared: Declared,
    /// Whether those in the metadata have no effect.
    pub(crate) is_isolated: bool,
}

/// The settings of `catalog`, the repository listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Catalog {
    /// `catalog.maxentries`: the maximum number of repositories on a page, from 1 to 1,000,000.
    /// Defaults to 1000, as in Distribution.
    pub(crate) entries_per_page_max: u32,
}

/// The settings of `tags`, the tag listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tags {
    /// `tags.maxtags`: the maximum number of tags on a page, from 1 to 1,000,000. Defaults to 1000,
    /// as in Distribution.
    pub(crate) tags_per_page_max: u32,
}

/// A loaded configuration with its warnings and source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LoadedConfig {
    /// The configuration.
    pub(crate) config: NodeConfig,
    /// Warnings for the operator, one line each, including the location.
    pub(crate) warnings: Vec<String>,
    /// Where the configuration came from.
    pub(crate) source: Source,
}

impl LoadedConfig {
    /// Returns whether the registry listens on loopback only because it has no file.
    pub(crate) fn has_default_listener(&self) -> bool {
        let http = &self.config.http;
        self.source.file.is_none()
            && http.unix_socket.is_none()
            && http.addr == Address::loopback(http::PORT)
    }
}

/// Where a configuration came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    /// The file, if there was one.
    pub(crate) file: Option<PathBuf>,
    /// The names of the environment variables that were applied, in order.
    pub(crate) variables: Vec<String>,
}

/// The set of defaults for keys that are not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Defaults {
    /// With a file: Distribution's defaults, so that its files keep their meaning.
    OfDistribution,
    /// Without a file: defaults for trying Roadstead on a laptop.
    WithoutFile,
}

impl NodeConfig {
    /// Reads the file, if one is given, and overlays the environment on it.
    ///
    /// Only variables that begin with `REGISTRY_` are used. The caller handles
    /// `REGISTRY_CONFIGURATION_PATH`.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or if any setting in the file or the environment is
    /// invalid, unknown or unsupported. The error lists every problem found.
    pub(crate) fn load(
        path: Option<&Path>,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<LoadedConfig, ConfigError> {
        Self::load_with(UnknownKeys::Refuse, path, environment)
    }

    /// Like [`Self::load`], but `unknown` selects how unknown keys are handled.
    pub(crate) fn load_with(
        unknown: UnknownKeys,
        path: Option<&Path>,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<LoadedConfig, ConfigError> {
        let report = Report::new(path.map(|path| path.display().to_string()));
        let Some(mut root) = path.map_or_else(empty_tree, |path| parse_file(path, &report)) else {
            return Err(report.into_error());
        };
        environment::expand_names(&mut root);
        let environment: Vec<_> = environment.collect();
        let variables = environment::overlay(&mut root, environment.iter().cloned(), &report);
        let written = root.clone();
        leniency::normalize(&mut root, &report);
        if unknown == UnknownKeys::IgnoreHarmless {
            leniency::remove_unknown(&mut root, &report);
        }
        let defaults = if path.is_some() {
            Defaults::OfDistribution
        } else {
            Defaults::WithoutFile
        };
        let mut config = Self::read(&root, defaults, &report);
        config.import = config.import.or_default(&environment);
        if let Some(access) = &mut config.access {
            access.keep_variables(environment, &variables);
        }
        if let (Some(tls), Some(_)) = (&config.http.tls, &config.cluster.group) {
            tls.check_clustered(&report);
        }
        mistakes::warn(&written, KEYS, &report);
        let warnings = report.close()?;
        let source = Source {
            file: path.map(Path::to_path_buf),
            variables,
        };
        Ok(LoadedConfig {
            config,
            warnings,
            source,
        })
    }

    /// Turns off all webhooks, upstreams and replication rules, including those that are resources.
    pub(crate) fn isolate(&mut self) {
        self.notifications.endpoints.clear();
        self.replication.rules.clear();
        self.proxy.upstreams.clear();
        self.resources.is_isolated = true;
    }

    fn read(tree: &Node, defaults: Defaults, report: &Report) -> Self {
        let mut root = Section::root(tree, KEYS, report);
        check_version(&mut root, defaults);
        let (auth, sign_in) = Auth::read(&mut root);
        let page_wanted = expected("an integer from 1 to 1000000", "1000");
        let mut page = |section, key| {
            root.section(section)
                .integer(key, 1..=PAGE_SETTING_MAX, 1000, page_wanted)
        };
        let catalog = Catalog {
            entries_per_page_max: page("catalog", "maxentries"),
        };
        let tags = Tags {
            tags_per_page_max: page("tags", "maxtags"),
        };
        let storage = StorageConfig::read(&mut root, defaults);
        let mut policy = root.section("policy");
        let http = Http::read(&mut root, defaults);
        let cluster = ClusterConfig::read(&mut root, &storage.driver, &http);
        let scanning = Scanning::read(&mut root);
        let scrub = Scrub::read(&mut root);
        let secrets = SecretsConfig::read(&mut root);
        Self {
            log: Log::read(&mut root),
            access: Access::read(&mut root, &auth, &sign_in, &http),
            sign_in,
            auth,
            http,
            health: Health::read(&mut root, &storage.driver, defaults),
            validation: Validation::read(&mut root),
            catalog,
            tags,
            archive: Archive::read(&mut root, &storage, &cluster),
            cluster,
            collection: CollectionConfig::read(&mut root, &storage),
            notifications: Notifications::read(&mut root),
            audit: Audit::read(&mut root),
            proxy: Proxy::read(&mut root),
            replication: Replication::read(&mut root),
            ui: Ui::read(&mut root),
            import: ImportMode::read(&mut root),
            classes: classes::read(&mut policy),
            policies: PolicyConfig::read(&mut policy),
            storage,
            scanning,
            metrics_address: metrics::address(&mut root),
            scrub,
            secrets,
            resources: ResourcesConfig {
                declared: Declared::of(tree),
                is_isolated: false,
            },
            keys: FlatKeys::of(tree),
            is_maintenance: false,
        }
    }
}

fn empty_tree() -> Option<Node> {
    Some(Node::empty_map(Origin::Whole))
}

/// Parses a file into a tree. On failure, adds the error to the report and returns `None`.
fn parse_file(path: &Path, report: &Report) -> Option<Node> {
    let bytes = match read_file(path) {
        Ok(bytes) => bytes,
        Err(error) => {
            report.error(&Origin::Whole, format!("cannot be read: {error}"));
            return None;
        }
    };
    parse_bytes(bytes, report)
}

fn parse_bytes(bytes: Vec<u8>, report: &Report) -> Option<Node> {
    if bytes.len() as u64 > CONFIG_BYTES_MAX {
        report.error(
            &Origin::Whole,
            format!("is larger than {CONFIG_BYTES_MAX} bytes"),
        );
        return None;
    }
    match String::from_utf8(bytes) {
        Ok(text) => yaml::parse(&text, &Origin::Line, report),
        Err(error) => {
            let valid = error
                .as_bytes()
                .iter()
                .take(error.utf8_error().valid_up_to());
            let line = 1 + valid.filter(|byte| **byte == b'\n').count();
            report.error(
                &Origin::Line(line),
                "contains invalid UTF-8; save the file as UTF-8",
            );
            None
        }
    }
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(CONFIG_BYTES_MAX + 1)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Checks the format version, which determines the valid keys. Only one version has ever existed.
fn check_version(root: &mut Section<'_>, defaults: Defaults) {
    const VERSION: &str = "0.1";
    let wanted = expected("0.1", "version: 0.1");
    match root.node("version").map(|node| (node, &node.value)) {
        None if defaults == Defaults::OfDistribution => root.missing("version", wanted),
        None => {}
        Some((
            _,
            Value::Scalar(Scalar {
                text,
                kind: Kind::Float | Kind::String,
            }),
        )) if text == VERSION => {}
        Some((node, _)) => root.refuse(node, "version", wanted),
    }
}
