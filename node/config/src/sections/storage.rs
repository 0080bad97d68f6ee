//! The `storage` section: where blobs are stored and which operations are allowed.

mod azure;
pub mod blob_cache;
mod gcs;
pub(crate) mod middleware;
mod parameters;
mod s3;
mod swift;

use std::path::PathBuf;
use std::time::Duration;

use roadstead_storage::middleware::Middleware;
use roadstead_storage::s3::Options;
use schemars::JsonSchema;
use serde::Deserialize;

use self::blob_cache::BlobCache;
use crate::reading::tree::Origin;
use crate::reading::typed::unsupported;
use crate::reading::{As, Place, form};
use crate::values::size::{Reserve, SizeOrShare};

/// Why a storage driver must not be ignored.
const WRONG_LOCATION: &str = "blobs would be stored in the wrong location";

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct StorageConfig {
    #[serde(skip)]
    pub driver: Driver,
    /// Allow clients to delete manifests, tags and blobs.
    #[serde(rename = "delete.enabled")]
    #[schemars(extend("otherwise" = "`true` without a file"))]
    pub is_delete_enabled: bool,
    /// Serve blobs through the node instead of redirecting.
    #[serde(rename = "redirect.disable")]
    pub(crate) is_redirect_disabled: bool,
    /// Free disk space below which pushes are refused. Also accepts a percentage.
    #[serde(with = "As::<OrUsual>")]
    #[schemars(extend("otherwise" = "the smaller of `512MiB` and `2%`"))]
    pub reserve: Reserve,
    #[serde(rename = "maintenance.uploadpurging")]
    pub upload_purging: UploadPurging,
    /// Refuse pushes and deletes.
    #[serde(rename = "maintenance.readonly.enabled")]
    pub is_read_only: bool,
    /// `middleware.storage`, innermost first.
    #[serde(skip)]
    pub middleware: Vec<Middleware>,
    // `NodeConfig::blob_cache` decides whether the node has one.
    #[serde(rename = "blobcache")]
    pub(crate) blob_cache: BlobCache,
    /// The store to move to.
    #[serde(skip)]
    pub next: Option<Driver>,
}

form!(OrUsual: Option<As<SizeOrShare>> => Reserve, |it| Ok(it.map(|it| it.0).unwrap_or_default()));

#[derive(Deserialize, JsonSchema)]
#[schemars(extend(
    "has_short_form" = true,
    "ignored" = {
        "cache": "every node has a local copy of the metadata",
        "tag": "tag lookups use an index",
    },
    "unsupported" = {"oss": WRONG_LOCATION},
))]
pub(crate) struct StorageKeys {
    #[serde(rename = "..storage")]
    storage: StorageConfig,
    #[serde(rename = "..drivers")]
    drivers: Drivers,
    /// Store blobs in memory. They are lost when the process exits.
    #[serde(rename = "inmemory")]
    _in_memory: NoKeys,
    /// The store to [move to](../guides/storage/moving.md): one of `filesystem`, `s3`, `gcs`,
    /// `azure` and `swift`, with the same keys as under `storage`.
    #[schemars(extend("is_brief" = true))]
    next: Option<Drivers>,
}

#[derive(Deserialize, JsonSchema)]
struct NoKeys {}

#[derive(Deserialize, JsonSchema)]
struct Drivers {
    filesystem: Filesystem,
    s3: Option<s3::Keys>,
    /// Alias of `storage.s3`.
    #[schemars(extend("is_brief" = true))]
    s3aws: Option<s3::Keys>,
    gcs: Option<gcs::Keys>,
    azure: Option<azure::Keys>,
    swift: Option<swift::Keys>,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("ignored" = {"maxthreads": "the thread count is chosen automatically"}))]
pub(crate) struct Filesystem {
    /// Directory for blobs.
    #[schemars(extend("default" = "/var/lib/registry", "otherwise" = "`./data` without a file"))]
    rootdirectory: PathBuf,
}

/// A storage driver and its options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Driver {
    Filesystem {
        root: PathBuf,
    },
    #[default]
    InMemory,
    S3(Box<Options>),
    Gcs(Box<roadstead_storage::gcs::Options>),
    Azure(Box<roadstead_storage::azure::Options>),
    Swift(Box<roadstead_storage::swift::Options>),
}

impl Driver {
    /// Returns the driver's key under `storage`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Filesystem { .. } => "filesystem",
            Self::InMemory => "inmemory",
            Self::S3(_) => "s3",
            Self::Gcs(_) => "gcs",
            Self::Azure(_) => "azure",
            Self::Swift(_) => "swift",
        }
    }

    /// Returns whether blobs are stored in a service, which can fail independently of this machine
    /// and can serve clients directly.
    pub fn is_object_store(&self) -> bool {
        match self {
            Self::Filesystem { .. } | Self::InMemory => false,
            Self::S3(_) | Self::Gcs(_) | Self::Azure(_) | Self::Swift(_) => true,
        }
    }

    /// Returns whether the driver, or this middleware in front of it, has URLs for clients.
    pub(crate) fn issues_urls(&self, middleware: &[Middleware]) -> bool {
        let issues_urls = |one: &Middleware| !matches!(one, Middleware::Rewrite(_));
        self.is_object_store() || middleware.iter().any(issues_urls)
    }
}

// Distribution requires all four keys if the section is present.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct UploadPurging {
    /// Delete abandoned uploads.
    #[serde(rename = "enabled")]
    #[schemars(extend("default" = true))]
    pub is_enabled: bool,
    /// Idle time after which an upload is abandoned. Cluster-wide.
    #[schemars(extend("default" = "168h", "shortest" = "1s"))]
    pub age: Duration,
    /// Time between purges.
    #[schemars(extend("default" = "24h", "shortest" = "1s"))]
    pub interval: Duration,
    /// Log abandoned uploads without deleting them.
    #[serde(rename = "dryrun")]
    pub is_dry_run: bool,
    /// Whether the section is present. If so, its age becomes the cluster's setting when the node
    /// starts.
    #[serde(skip)]
    pub is_given: bool,
}

impl StorageConfig {
    /// Returns whether clients may be redirected to the store for blob content.
    pub(crate) fn may_redirect(&self) -> bool {
        self.driver.issues_urls(&self.middleware) && !self.is_redirect_disabled
    }

    /// Returns whether clients may be redirected to the main store or the next one.
    pub fn may_redirect_to_either(&self) -> bool {
        let is_object_store = self.next.as_ref().is_some_and(Driver::is_object_store);
        self.may_redirect() || (is_object_store && !self.is_redirect_disabled)
    }

    /// Makes `storage.next` the main driver, and returns the former one. The middleware is dropped,
    /// because its URLs lead to the former store.
    pub fn promote_next(&mut self) -> Option<Driver> {
        let next = self.next.take()?;
        self.middleware.clear();
        Some(std::mem::replace(&mut self.driver, next))
    }
}

impl StorageKeys {
    pub(crate) fn finish(self, at: &Place<'_>, has_file: bool) -> Option<StorageConfig> {
        let mut storage = self.storage;
        storage.driver = self.drivers.choose(at, has_file)?;
        storage.is_delete_enabled |= !has_file && !at.has("delete.enabled");
        storage.upload_purging.is_given = at.has("maintenance.uploadpurging");
        storage.next = self.next.and_then(|it| it.choose(&at.at("next"), true));
        // Tools that merge settings, such as Helm, keep it after a move.
        if storage
            .next
            .take_if(|next| *next == storage.driver)
            .is_some()
        {
            at.note(
                "next",
                "is ignored: it is the same store as the main driver",
            );
        }
        Some(storage)
    }
}

impl Drivers {
    /// Returns the one driver that is written.
    fn choose(self, at: &Place<'_>, has_file: bool) -> Option<Driver> {
        let names = [
            "filesystem",
            "inmemory",
            "s3",
            "s3aws",
            "gcs",
            "azure",
            "swift",
            "oss",
        ];
        let mut written = Vec::from(names.map(|name| (name, at.at(name))));
        written.retain(|(_, place)| place.node.is_some());
        // The later of two drivers is more likely the mistake.
        written.sort_by_key(|(_, place)| place.origin);
        let (name, at) = match written.as_slice() {
            [] if has_file => {
                let problem = format!("has no driver; expected one, for example {at}.filesystem");
                return at.check("", Err(problem));
            }
            [] => ("filesystem", at.at("filesystem")),
            [only] => only.clone(),
            [(_, first), (_, second), ..] => {
                let location = match first.origin {
                    Origin::Whole => "by default".to_owned(),
                    Origin::Line(line) => format!("on line {line} of the file"),
                    Origin::Variable(name) => format!("by {name}"),
                };
                let problem = format!(
                    "is a second storage driver; {first} is already set {location}, expected \
                     exactly one"
                );
                return second.check("", Err(problem));
            }
        };
        Some(match name {
            "filesystem" if !has_file && !at.has("rootdirectory") => Driver::Filesystem {
                root: "./data".into(),
            },
            "filesystem" => Driver::Filesystem {
                root: self.filesystem.rootdirectory,
            },
            "inmemory" => {
                at.note("", "loses all blobs when the process exits");
                Driver::InMemory
            }
            "s3" | "s3aws" => Driver::S3(self.s3.or(self.s3aws)?.finish(&at)?.into()),
            "gcs" => Driver::Gcs(self.gcs?.finish(&at)?.into()),
            "azure" => Driver::Azure(self.azure?.finish(&at)?.into()),
            "swift" => Driver::Swift(self.swift?.finish(&at)?.into()),
            _ => return at.check("", Err(unsupported(WRONG_LOCATION))),
        })
    }
}
