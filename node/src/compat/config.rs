//! The released configuration types, which are a view of the private [`NodeConfig`].
//!
//! Their fields are all public, so another field would break programs that build or destructure
//! them. A new key therefore goes into the private types only.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use roadstead_cluster::Metadata;
use roadstead_storage::middleware::Middleware;

use crate::config::{
    Access, Administration, Archive, Audit, Auth, Catalog, ClusterConfig, CollectionConfig,
    ConfigError, DataDirectory, Driver, Group, Health, Http, ImportMode, LoadedConfig, Log,
    NodeConfig, Notifications, Proxy, Replication, Reserve, SignIn, Source, StorageConfig, Tags,
    Ui, Untagged, UploadPurging, Validation,
};
use crate::content::registry::Policy;
use crate::maintenance::gc::{self, CollectionError};
use crate::server::{self, Stopped};

/// Declares a released section as a subset of the fields of a private one.
macro_rules! view {
    ($(#[$doc:meta])* pub struct $name:ident of $whole:ident {
        $($(#[$field_doc:meta])* pub $field:ident: $type:ty,)*
    }) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $type,)*
        }

        impl $name {
            fn of(whole: $whole) -> Self {
                Self { $($field: whole.$field,)* }
            }

            /// Returns these fields, and the others from `whole`.
            fn over(self, whole: $whole) -> $whole {
                $whole { $($field: self.$field,)* ..whole }
            }
        }
    };
}

view! {
    /// The storage driver and the operations allowed on it.
    pub struct Storage of StorageConfig {
        /// The storage driver. Exactly one must be configured.
        pub driver: Driver,
        /// `storage.delete.enabled`: whether manifests, tags and blobs can be deleted over HTTP.
        /// Default false with a file, as in Distribution; true without one.
        pub is_delete_enabled: bool,
        /// `storage.redirect.disable`: whether blobs always pass through the node, even if the
        /// store could serve clients itself. Default false, as in Distribution.
        pub is_redirect_disabled: bool,
        /// `storage.reserve`: the free space below which pushes are rejected, as a size or a
        /// percentage of the file system. Defaults to the smaller of 512 MiB and 2%. Distribution
        /// has no such key.
        pub reserve: Reserve,
        /// `storage.maintenance.uploadpurging`: the removal of abandoned uploads.
        pub upload_purging: UploadPurging,
        /// `storage.maintenance.readonly.enabled`: whether all requests that would change the
        /// registry are rejected. Default false, as in Distribution.
        pub is_read_only: bool,
        /// `middleware.storage`, innermost first.
        pub middleware: Vec<Middleware>,
    }
}

view! {
    /// This node's cluster settings.
    pub struct Cluster of ClusterConfig {
        /// `cluster.datadir`: the directory for the node's metadata, which must be on a local disk.
        /// Defaults to `roadstead/metadata` under the root of the filesystem driver; other drivers
        /// use a temporary directory. Required in a cluster.
        pub data: DataDirectory,
        /// The settings for replicating metadata with peers, or `None` for a standalone node.
        pub group: Option<Group>,
        /// `cluster.admin`: the admin API listener.
        pub administration: Administration,
    }
}

view! {
    /// Garbage collection settings.
    ///
    /// The ages are cluster-wide. A configured value becomes the cluster's setting when the node
    /// starts, and an absent key leaves that setting unchanged.
    pub struct Collection of CollectionConfig {
        /// `gc.grace`: the minimum time that content stays usable after a client has seen it. At
        /// least one second. A new cluster starts with one day.
        pub grace: Option<Duration>,
        /// `gc.readingdelay`: how long a collected object stays in the store so that downloads can
        /// finish. If clients are redirected to the store, this or `backup_retention` is at least
        /// the lifetime of a redirect URL. A new cluster starts with one hour.
        pub reading_delay: Option<Duration>,
        /// `gc.backupretention`: how long a collected object stays in the store so that metadata
        /// backups remain restorable. The longer of this and `reading_delay` applies. A new cluster
        /// starts with zero.
        pub backup_retention: Option<Duration>,
        /// `gc.untagged`: the policy for manifests that no tag, index or subject holds. A new
        /// cluster keeps them.
        pub untagged: Option<Untagged>,
        /// `gc.rate`: the maximum number of objects collected per second, from 1 to 100,000.
        /// Defaults to 500.
        pub rate: u32,
        /// `gc.dutycycle`: the largest share of time, in percent, that each worker spends working.
        pub duty_cycle: u32,
        /// `gc.sweep`: the interval between orphan sweeps. At least one second. Defaults to one
        /// day.
        pub sweep: Duration,
    }
}

/// The complete, validated configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// `log`: the log level and format.
    pub log: Log,
    /// `storage`: the storage driver and the operations allowed on it.
    pub storage: Storage,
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
    pub cluster: Cluster,
    /// `archive`: the copy of the metadata in the object store.
    pub archive: Archive,
    /// `gc`: garbage collection.
    pub collection: Collection,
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
    pub policies: Policies,
}

/// Settings for repository policies. The leader's values apply.
#[derive(Clone, PartialEq, Eq)]
pub struct Policies {
    /// The configuration that the view shows. This is the view's only opaque type, and a node that
    /// starts from a view must still get the settings that the view omits.
    whole: Arc<NodeConfig>,
}

impl fmt::Debug for Policies {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.whole.policies.fmt(formatter)
    }
}

/// A loaded configuration with its warnings and source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loaded {
    /// The configuration.
    pub config: Config,
    /// Warnings for the operator, one line each, including the location.
    pub warnings: Vec<String>,
    /// Where the configuration came from.
    pub source: Source,
}

impl Config {
    /// Reads the file, if one is given, and overlays the environment on it.
    ///
    /// Only variables that begin with `REGISTRY_` are used. The caller handles
    /// `REGISTRY_CONFIGURATION_PATH`.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or if any setting in the file or the environment is
    /// invalid, unknown or unsupported. The error lists every problem found.
    pub fn load(
        path: Option<&Path>,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<Loaded, ConfigError> {
        NodeConfig::load(path, environment).map(|loaded| Loaded {
            config: Self::of(loaded.config),
            warnings: loaded.warnings,
            source: loaded.source,
        })
    }

    fn of(whole: NodeConfig) -> Self {
        Self {
            policies: Policies {
                whole: Arc::new(whole.clone()),
            },
            storage: Storage::of(whole.storage),
            cluster: Cluster::of(whole.cluster),
            collection: Collection::of(whole.collection),
            log: whole.log,
            http: whole.http,
            auth: whole.auth,
            sign_in: whole.sign_in,
            access: whole.access,
            health: whole.health,
            validation: whole.validation,
            catalog: whole.catalog,
            tags: whole.tags,
            archive: whole.archive,
            notifications: whole.notifications,
            audit: whole.audit,
            proxy: whole.proxy,
            replication: whole.replication,
            ui: whole.ui,
            import: whole.import,
            classes: whole.classes,
        }
    }

    /// Returns the whole configuration, with the changes that were made to this view.
    pub(crate) fn into_whole(self) -> NodeConfig {
        let whole = Arc::unwrap_or_clone(self.policies.whole);
        NodeConfig {
            storage: self.storage.over(whole.storage),
            cluster: self.cluster.over(whole.cluster),
            collection: self.collection.over(whole.collection),
            log: self.log,
            http: self.http,
            auth: self.auth,
            sign_in: self.sign_in,
            access: self.access,
            health: self.health,
            validation: self.validation,
            catalog: self.catalog,
            tags: self.tags,
            archive: self.archive,
            notifications: self.notifications,
            audit: self.audit,
            proxy: self.proxy,
            replication: self.replication,
            ui: self.ui,
            import: self.import,
            classes: self.classes,
            ..whole
        }
    }
}

impl Storage {
    /// Returns whether clients may be redirected to the store for blob content.
    pub fn may_redirect(&self) -> bool {
        self.driver.issues_urls(&self.middleware) && !self.is_redirect_disabled
    }
}

impl Policy {
    /// Builds the policy from the configuration.
    ///
    /// # Errors
    /// Returns a message that names the key whose regular expression is invalid.
    pub fn new(config: &Config) -> Result<Self, String> {
        Self::of(&config.clone().into_whole())
    }
}

/// Runs a node until it is told to stop or fails.
///
/// # Errors
/// Returns [`Stopped`] with a message for the operator.
pub fn run(loaded: Loaded) -> Result<(), Stopped> {
    server::run_node(
        roadstead_cluster::conditions::PROCESS.clone(),
        LoadedConfig {
            config: loaded.config.into_whole(),
            warnings: loaded.warnings,
            source: loaded.source,
        },
    )
}

/// Applies the configured values to the cluster settings, and the defaults to settings that were
/// never set.
///
/// # Errors
/// [`CollectionError`] if the settings cannot be read or changed.
pub async fn sync_settings(
    metadata: &Metadata,
    collection: &Collection,
    purging: &UploadPurging,
) -> Result<(), CollectionError> {
    let collection = collection.clone().over(CollectionConfig::default());
    gc::sync_ages(metadata, &collection, purging).await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sets keys that the view has no field for.
    const FILE: &str = "\
version: 0.1
storage:
  filesystem: {rootdirectory: /old}
  next: {filesystem: {rootdirectory: /new}}
  blobcache: {size: 1GiB}
auth: {htpasswd: {realm: registry, path: /htpasswd}}
access: {rules: []}
cluster: {admin: {requireauth: true}}
gc: {trash: 3h}
scrub: {period: 48h}
secrets: {keyfile: /secrets.key}
policy: {file: /policy.yml}
";

    #[test]
    fn a_changed_view_keeps_the_settings_that_it_omits() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), FILE).unwrap();
        let path = Some(file.path());
        let mut whole = NodeConfig::load(path, std::iter::empty()).unwrap().config;
        let mut view = Config::load(path, std::iter::empty()).unwrap().config;
        assert!(whole.cluster.admin_access.requires_auth && whole.storage.next.is_some());
        assert_eq!(view.clone().into_whole(), whole);

        (view.storage.is_read_only, whole.storage.is_read_only) = (true, true);
        view.cluster.data = DataDirectory::Temporary;
        whole.cluster.data = DataDirectory::Temporary;
        (view.collection.rate, whole.collection.rate) = (7, 7);
        (view.classes, whole.classes) = (vec!["image".into()], vec!["image".into()]);
        assert_eq!(view.into_whole(), whole);
    }
}
