//! The top level of the configuration file, and the settings that depend on other sections.

pub(crate) mod auth;
pub(crate) mod cluster;
pub(crate) mod exchange;
pub(crate) mod serving;
pub(crate) mod storage;
pub(crate) mod upkeep;

use schemars::JsonSchema;
use serde::Deserialize;

use self::auth::AuthKeys;
use self::cluster::ClusterKeys;
use self::exchange::SecretsConfig;
use self::exchange::notifications::NotificationKeys;
use self::exchange::proxy::ProxyKeys;
use self::serving::http::HttpKeys;
use self::serving::validation::ValidationKeys;
use self::storage::StorageKeys;
use self::storage::middleware::MiddlewareKeys;
use self::upkeep::{Import, PolicyKeys};
use crate::distribution::leniency;
use crate::flat_keys::FlatKeys;
use crate::reading::schema::Key;
use crate::reading::tree::Node;
use crate::reading::{As, Place, Report, schema, text_form, typed};
use crate::resources::settings::Declared;
use crate::values::HostAndPort;
use crate::{
    Access, Address, Archive, Audit, Catalog, CertificateSource, CollectionConfig, Health,
    ImportMode, Level, Log, NodeConfig, Replication, ResourcesConfig, Scanning, Scrub, Tags, Ui,
};

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("ignored" = {
    "redis": "every node has a local copy of the metadata",
    "compatibility": "schema 1 manifests are not supported",
    "reporting": "use metrics and OpenTelemetry traces instead",
}))]
struct Sections {
    /// Configuration format version. A file must set it to `0.1`.
    #[serde(with = "As::<Option<Version>>")]
    version: Option<()>,
    log: Log,
    /// Deprecated; use `log.level`.
    loglevel: Option<Level>,
    storage: StorageKeys,
    http: HttpKeys,
    auth: AuthKeys,
    access: Option<Access>,
    cluster: ClusterKeys,
    archive: Archive,
    middleware: MiddlewareKeys,
    gc: CollectionConfig,
    scanning: Scanning,
    /// Listen address that serves only `/metrics`, without TLS or authentication.
    #[serde(rename = "metrics.addr", with = "As::<Option<HostAndPort>>")]
    #[schemars(extend("unset" = "blank"))]
    metrics_address: Option<Address>,
    scrub: Scrub,
    notifications: NotificationKeys,
    audit: Audit,
    /// `in-place` imports the store's Distribution data once, at startup. `manual` leaves that to
    /// `roadstead import`.
    #[serde(rename = "import.mode", with = "As::<Option<Import>>")]
    #[schemars(extend("otherwise" = "`manual`; in the container image, `in-place` if the registry is empty"))]
    import: Option<ImportMode>,
    ui: Ui,
    health: Health,
    proxy: ProxyKeys,
    replication: Replication,
    secrets: SecretsConfig,
    validation: ValidationKeys,
    catalog: Catalog,
    tags: Tags,
    policy: PolicyKeys,
}

text_form!(Version => (), "0.1", |text| (text == "0.1").then_some(()));

/// Returns the keys of the whole configuration.
pub(crate) fn keys() -> &'static Key {
    schema::of::<Sections>()
}

/// Reads the tree. A file has Distribution's defaults, so that it keeps its meaning. Without one,
/// the defaults are for trying Roadstead on a laptop.
pub(crate) fn read(tree: &Node, has_file: bool, report: &Report) -> Option<NodeConfig> {
    let simplified = leniency::simplify(tree);
    let root = Place::root(&simplified, report);
    let mut file: Sections = typed::read(&root)?;
    if has_file && file.version.is_none() {
        root.refuse("version", "is missing; write `version: 0.1`");
    }
    if let Some(level) = file.loglevel {
        root.note("loglevel", "is deprecated; use log.level");
        if !root.has("log.level") {
            file.log.level = level;
        }
    }
    let http = file.http.finish(&root.at("http"), has_file);
    let (auth, sign_in) = file.auth.finish(&root.at("auth"), file.access.is_some());
    if let Some(access) = &file.access {
        access.check(&root.at("access"), &auth, &sign_in, &http);
    }
    let mut storage = file.storage.finish(&root.at("storage"), has_file)?;
    storage.middleware = file
        .middleware
        .finish(&root.at("middleware"), &storage.driver);
    file.gc.check(&root.at("gc"), &storage);
    let checks_store = !has_file || storage.driver.is_object_store();
    file.health
        .storage_driver
        .finish(&root.at("health.storagedriver"), checks_store);
    let cluster = file.cluster.finish(&root, &storage.driver, &http);
    let source = http.tls.as_ref().map(|tls| &tls.certificate);
    if cluster.group.is_some() && matches!(source, Some(CertificateSource::Acme(_))) {
        let problem = "is not supported in a cluster, because a challenge can reach any node; use \
            http.tls.certificate and http.tls.key, which are reloaded when a tool such as \
            cert-manager or certbot renews them";
        root.refuse("http.tls.letsencrypt", problem);
    }
    for class in file
        .policy
        .classes
        .iter()
        .filter(|it| *it != "image" && *it != "plugin")
    {
        let problem = format!("has {class:?}, which matches nothing; expected image or plugin");
        root.note("policy.repository.classes", problem);
    }
    file.ui.is_explicit = root.has("ui.enabled");
    Some(NodeConfig {
        log: file.log,
        archive: file.archive.finish(&root.at("archive"), &storage, &cluster),
        storage,
        http,
        auth,
        sign_in,
        access: file.access,
        health: file.health,
        validation: file.validation.finish(&root.at("validation")),
        catalog: file.catalog,
        tags: file.tags,
        cluster,
        collection: file.gc,
        notifications: file.notifications.finish(&root.at("notifications")),
        audit: file.audit,
        proxy: file.proxy.finish(&root.at("proxy")),
        replication: file.replication.finish(&root.at("replication")),
        ui: file.ui,
        import: file.import.unwrap_or(ImportMode::Unset),
        classes: file.policy.classes,
        policies: file.policy.policies,
        scanning: file.scanning,
        metrics_address: file.metrics_address,
        scrub: file.scrub,
        secrets: file.secrets,
        resources: ResourcesConfig {
            declared: Declared::of(tree),
            is_isolated: false,
        },
        keys: FlatKeys::of(tree),
        is_maintenance: false,
    })
}
