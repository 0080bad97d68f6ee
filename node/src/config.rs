//! Typed configuration, read from Distribution's `config.yml` format and `REGISTRY_*` variables, and
//! the other files that users write: policies, resources and `setup.yml`.
//!
//! All validation happens here, once, so the rest of the node never sees an out-of-range value.
//! This module does not open ports, create directories or resolve names. [`reading`] explains how
//! to add a key.

use std::path::{Path, PathBuf};

mod auth;
mod cluster;
mod distribution;
mod exchange;
pub(crate) mod flat_keys;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
pub(crate) mod limits;
pub(crate) mod policy_document;
mod reading;
pub(crate) mod resources;
mod sections;
mod serving;
pub(crate) mod setup;
mod storage;
mod upkeep;
mod values;

#[cfg(test)]
mod tests;

pub(crate) use auth::access::{ADMIN_GROUP, Access, Action, Grant, ROBOT_PREFIX, Rule, Rules};
#[cfg(test)]
pub(crate) use auth::projects;
pub(crate) use auth::roles::Role;
pub(crate) use auth::sign_in::{self, SignIn};
pub(crate) use auth::{Auth, TokenServer, pbkdf2};
pub(crate) use cluster::administration::{
    ADMINISTRATION_PORT, AdminAccess, Administration, REMOTE_ADMIN_PORT,
};
pub(crate) use cluster::group::{Group, Reads, Tls};
pub(crate) use cluster::{ClusterConfig, DataDirectory};
pub(crate) use distribution::unknown::UnknownKeys;
pub(crate) use exchange::destinations::Destinations;
pub(crate) use exchange::notifications::{Notifications, Webhook, WebhookFormat};
pub(crate) use exchange::proxy::{Proxy, UPSTREAMS_MAX, Upstream};
pub(crate) use exchange::remote::{Login, Remote};
pub(crate) use exchange::replication::{Direction, RULES_MAX, Replication, ReplicationRule};
pub(crate) use policy_document::signatures;
pub(crate) use reading::error::ConfigError;
#[cfg(test)]
pub(crate) use reading::reference::reference;
pub(crate) use reading::text;
pub(crate) use serving::clients::Clients;
pub(crate) use serving::health::{CheckSchedule, Health, HttpCheck, TcpCheck};
#[cfg(test)]
pub(crate) use serving::health::{FileCheck, StorageDriver};
pub(crate) use serving::http::{Debug, Http};
pub(crate) use serving::log::{Formatter, Level, Log};
pub(crate) use serving::tls::{Acme, CertificateSource, HttpTls};
pub(crate) use serving::validation::{Platforms, Validation};
pub(crate) use serving::{Catalog, Tags, Ui};
pub(crate) use storage::{Driver, StorageConfig, UploadPurging, blob_cache};
pub(crate) use upkeep::archive::Archive;
pub(crate) use upkeep::collection::{CollectionConfig, Untagged, anchored_patterns};
pub(crate) use upkeep::{Audit, ImportMode, Scanning, Scrub};
pub(crate) use values::address::Address;
pub(crate) use values::ca::Ca;
pub(crate) use values::headers::Header;
pub(crate) use values::size::{Reserve, bytes as parse_size};

use distribution::{environment, leniency, unknown};
use exchange::SecretsConfig;
use flat_keys::FlatKeys;
use reading::tree::Node;
use reading::{Report, json_schema, mistakes, schema, yaml};
use resources::settings::Declared;
use sections::keys;
use upkeep::PolicyConfig;

/// The kinds of file that users write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum FileKind {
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
    pub(crate) fn json_schema(self) -> serde_json::Value {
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
            && http.addr == Address::loopback(serving::http::PORT)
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

impl NodeConfig {
    /// Reads the file, if one is given, and overlays the environment on it.
    ///
    /// Only variables that begin with `REGISTRY_` are used. The caller handles
    /// `REGISTRY_CONFIGURATION_PATH`.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or if any setting in the file or the environment is
    /// invalid, unknown or unsupported. The error names each with its location.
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
    pub(crate) fn isolate(&mut self) {
        self.notifications.endpoints.clear();
        self.replication.rules.clear();
        self.proxy.upstreams.clear();
        self.resources.is_isolated = true;
    }
}
