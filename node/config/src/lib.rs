//! Typed configuration, read from Distribution's `config.yml` format and `REGISTRY_*` variables, and
//! the other files that users write: policies, resources and `setup.yml`.
//!
//! All validation happens here, once, so the rest of the node never sees an out-of-range value.
//! This crate does not open ports, create directories or resolve names. [`reading`] explains how
//! to add a key.

use std::path::{Path, PathBuf};

use self::sections::serving;

mod distribution;
pub mod flat_keys;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzing;
pub mod limits;
pub mod policy_document;
mod reading;
pub mod resources;
mod sections;
pub mod setup;
mod values;

#[cfg(test)]
mod tests;

pub use distribution::unknown::UnknownKeys;
use distribution::{environment, leniency, unknown};
use flat_keys::FlatKeys;
pub use policy_document::signatures;
pub use reading::error::ConfigError;
#[cfg(any(test, feature = "testing"))]
pub use reading::reference::reference;
pub use reading::text;
use reading::tree::Node;
use reading::{Report, json_schema, mistakes, schema, yaml};
use resources::settings::Declared;
pub use sections::auth::access::{ADMIN_GROUP, Access, Action, Grant, ROBOT_PREFIX, Rule, Rules};
pub use sections::auth::roles::Role;
pub(crate) use sections::auth::sign_in::SignIn;
pub use sections::auth::{Auth, TokenServer, pbkdf2, projects, sign_in};
pub(crate) use sections::cluster::ClusterConfig;
pub use sections::cluster::DataDirectory;
pub use sections::cluster::administration::{
    ADMINISTRATION_PORT, AdminAccess, Administration, REMOTE_ADMIN_PORT,
};
pub use sections::cluster::group::{Group, Reads, Tls};
use sections::exchange::SecretsConfig;
pub use sections::exchange::destinations::Destinations;
pub use sections::exchange::notifications::{Notifications, Webhook, WebhookFormat};
pub use sections::exchange::proxy::{Proxy, UPSTREAMS_MAX, Upstream};
pub use sections::exchange::remote::{Login, Remote};
pub use sections::exchange::replication::{Direction, RULES_MAX, Replication, ReplicationRule};
use sections::keys;
pub use sections::serving::clients::Clients;
pub use sections::serving::health::{
    CheckSchedule, FileCheck, Health, HttpCheck, StorageDriver, TcpCheck,
};
pub use sections::serving::http::{Debug, Http};
pub use sections::serving::log::{Formatter, Level, Log};
pub use sections::serving::tls::{Acme, CertificateSource, HttpTls};
pub use sections::serving::validation::{Platforms, Validation};
pub(crate) use sections::serving::{Catalog, Tags, Ui};
pub(crate) use sections::storage::StorageConfig;
pub use sections::storage::{Driver, UploadPurging, blob_cache};
use sections::upkeep::PolicyConfig;
pub(crate) use sections::upkeep::archive::Archive;
pub use sections::upkeep::collection::{CollectionConfig, Untagged, anchored_patterns};
pub use sections::upkeep::{Audit, ImportMode, Scanning, Scrub};
pub use values::address::Address;
pub use values::ca::Ca;
pub use values::headers::Header;
pub use values::size::{Reserve, bytes as parse_size};

/// The kinds of file that users write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum FileKind {
    /// The configuration of a node
    Config,
    /// The policy document
    Policy,
    /// Projects, users, robots, webhooks and other resources
    Resources,
    /// The description of a deployment, setup.yml
    Setup,
}

impl FileKind {
    /// Returns the JSON Schema with which an editor completes and checks the file.
    pub fn json_schema(self) -> serde_json::Value {
        let mut schema = match self {
            Self::Config => json_schema::for_editors(keys()),
            Self::Policy => json_schema::for_editors(schema::of::<policy_document::File>()),
            Self::Resources => resources::schema_for_editors(),
            Self::Setup => setup::schema_for_editors(),
        };
        schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
        schema
    }
}

/// The complete, validated configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeConfig {
    /// `log`: the log level and format.
    pub log: Log,
    /// `storage`: the storage driver and the operations allowed on it.
    pub storage: StorageConfig,
    /// `http`: where and how the registry is served.
    pub http: Http,
    /// `auth`: how clients authenticate.
    pub auth: Auth,
    /// The rest of `auth`: LDAP, OpenID Connect and sessions.
    pub sign_in: SignIn,
    /// `access`: the access rules.
    pub access: Option<Access>,
    /// `health`: the checks that must pass for the node to report itself healthy.
    pub health: Health,
    /// `validation`: the requirements for pushed manifests.
    pub validation: Validation,
    /// `catalog`: the list of repositories.
    pub catalog: Catalog,
    /// `tags`: the list of tags.
    pub tags: Tags,
    /// `cluster`: this node's cluster settings.
    pub cluster: ClusterConfig,
    /// `archive`: the copy of the metadata in the object store.
    pub archive: Archive,
    /// `gc`: garbage collection.
    pub collection: CollectionConfig,
    /// `notifications`: webhooks.
    pub notifications: Notifications,
    /// `audit`: retention of the event log.
    pub audit: Audit,
    /// `proxy`: the pull-through cache.
    pub proxy: Proxy,
    /// `replication`: copies to and from other registries.
    pub replication: Replication,
    /// `ui`: the web UI.
    pub ui: Ui,
    /// `import.mode`: when to adopt Distribution's data.
    pub import: ImportMode,
    /// `policy.repository.classes`: the kinds of manifest that clients may push. Empty allows all.
    pub classes: Vec<String>,
    /// `policy.file` and `policy.retentioninterval`.
    pub policies: PolicyConfig,
    /// `scanning`: the scan queue and its workers.
    pub scanning: Scanning,
    /// `metrics.addr`: the listener for metrics alone.
    pub metrics_address: Option<Address>,
    /// `scrub`: the background check of stored blobs.
    pub scrub: Scrub,
    /// `secrets`: the encryption of credentials in resources.
    pub secrets: SecretsConfig,
    /// How the sections `notifications`, `proxy` and `replication` combine with resources.
    pub resources: ResourcesConfig,
    /// Every key that is set.
    pub keys: FlatKeys,
    /// Whether the node runs inside a command such as `garbage-collect`, and has no clients.
    pub is_maintenance: bool,
}

/// How the webhooks, upstreams and replication rules of the file combine with those in the metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourcesConfig {
    /// Those of the file, as resources.
    pub declared: Declared,
    /// Whether those in the metadata have no effect.
    pub is_isolated: bool,
}

/// A loaded configuration with its warnings and source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadedConfig {
    /// The configuration.
    pub config: NodeConfig,
    /// Warnings for the operator, one line each, including the location.
    pub warnings: Vec<String>,
    /// Where the configuration came from.
    pub source: Source,
}

impl LoadedConfig {
    /// Returns whether the registry listens on loopback only because it has no file.
    pub fn has_default_listener(&self) -> bool {
        let http = &self.config.http;
        self.source.file.is_none()
            && http.unix_socket.is_none()
            && http.addr == Address::loopback(serving::http::PORT)
    }
}

/// Where a configuration came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The file, if there was one.
    pub file: Option<PathBuf>,
    /// The names of the environment variables that were applied, in order.
    pub(crate) variables: Vec<String>,
}

impl NodeConfig {
    /// Reads the file, if one is given, and overlays the environment on it.
    ///
    /// Only variables that begin with `REGISTRY_` are used. The caller handles
    /// `REGISTRY_CONFIGURATION_PATH`.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or if any setting in the file or the environment is
    /// invalid, unknown or unsupported. The error names each with its location.
    pub fn load(
        path: Option<&Path>,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<LoadedConfig, ConfigError> {
        Self::load_with(UnknownKeys::Refuse, path, environment)
    }

    /// Like [`Self::load`], but `unknown` selects how unknown keys are handled.
    pub fn load_with(
        unknown: UnknownKeys,
        path: Option<&Path>,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<LoadedConfig, ConfigError> {
        let report = Report::new(path.map(|path| path.display().to_string()));
        let root = path.map_or(Some(Node::empty_map()), |path| yaml::load(path, &report));
        let environment: Vec<_> = environment.collect();
        let read =
            root.and_then(|root| Self::read(root, path.is_some(), unknown, &environment, &report));
        let ((config, variables), warnings) = report.close_with(read)?;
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

    /// Returns the configuration, and the names of the variables that were applied.
    fn read(
        mut root: Node,
        has_file: bool,
        unknown: UnknownKeys,
        environment: &[(String, String)],
        report: &Report,
    ) -> Option<(Self, Vec<String>)> {
        environment::expand_names(&mut root);
        let variables = environment::overlay(&mut root, environment.iter().cloned(), report);
        let written = root.clone();
        leniency::normalize(&mut root, report);
        if unknown == UnknownKeys::IgnoreHarmless {
            unknown::remove(&mut root, report);
        }
        let mut config = sections::read(&root, has_file, report)?;
        config.import = config.import.or_default(environment);
        if let Some(access) = &mut config.access {
            access.keep_variables(environment.to_vec(), &variables);
        }
        mistakes::warn(&written, keys(), report);
        Some((config, variables))
    }

    /// Turns off all webhooks, upstreams and replication rules, including those that are resources.
    pub fn isolate(&mut self) {
        self.notifications.endpoints.clear();
        self.replication.rules.clear();
        self.proxy.upstreams.clear();
        self.resources.is_isolated = true;
    }
}
