//! The `storage` section: where blobs are stored and which operations are allowed.

use std::path::PathBuf;
use std::time::Duration;

use roadstead_storage::middleware::Middleware;
use roadstead_storage::s3::Options;

use super::Defaults;
use super::blob_cache::{self, BlobCache};
use super::limits::UPLOAD_PURGING_TIME_MIN;
use super::reader::{Section, expected};
use super::schema::{Key, Shape};
use super::size::Reserve;
use super::tree::{Entry, Origin, Value};
use super::unsupported;
use super::{azure, gcs, middleware, s3, swift};

/// The keys of `storage`.
pub(super) const KEYS: &[Key] = &[
    Key::section("filesystem", FILESYSTEM),
    Key::new(
        "inmemory",
        Shape::Section(&[]),
        "Store blobs in memory. They are lost when the process exits.",
    ),
    Key::section("s3", s3::KEYS),
    Key::new("s3aws", Shape::Section(s3::KEYS), "Alias of `storage.s3`."),
    Key::section("gcs", gcs::KEYS),
    Key::section("azure", azure::KEYS),
    Key::section("swift", swift::KEYS),
    Key::unsupported("oss", unsupported::DRIVER_REASON),
    Key::new(
        "next",
        Shape::Section(NEXT),
        "The store to [move to](../guides/storage/moving.md): one of `filesystem`, `s3`, `gcs`, `azure` \
         and `swift`, with the same keys as under `storage`.",
    ),
    Key::size(
        "reserve",
        "Free disk space below which pushes are refused. Also accepts a percentage.",
    )
    .default("the smaller of `512MiB` and `2%`"),
    Key::section(
        "delete",
        &[Key::boolean(
            "enabled",
            "Allow clients to delete manifests, tags and blobs.",
        )
        .default("`false`; `true` without a file")],
    ),
    Key::section(
        "redirect",
        &[Key::boolean(
            "disable",
            "Serve blobs through the node instead of redirecting.",
        )
        .default("false")],
    ),
    Key::section("blobcache", blob_cache::KEYS),
    Key::section("maintenance", MAINTENANCE),
    Key::ignored("cache", "every node has a local copy of the metadata"),
    Key::ignored("tag", "tag lookups use an index"),
];

/// The keys of `storage.next`.
const NEXT: &[Key] = &[
    Key::section("filesystem", FILESYSTEM),
    Key::section("s3", s3::KEYS),
    Key::section("s3aws", s3::KEYS),
    Key::section("gcs", gcs::KEYS),
    Key::section("azure", azure::KEYS),
    Key::section("swift", swift::KEYS),
];

/// The keys of `storage.filesystem`.
const FILESYSTEM: &[Key] = &[
    Key::string("rootdirectory", "Directory for blobs.")
        .default("`/var/lib/registry`; `./data` without a file"),
    Key::ignored("maxthreads", "the thread count is chosen automatically"),
];

/// The keys of `storage.maintenance`.
const MAINTENANCE: &[Key] = &[
    Key::section(
        "uploadpurging",
        &[
            Key::boolean("enabled", "Delete abandoned uploads.").default("true"),
            Key::duration(
                "age",
                "Idle time after which an upload is abandoned. Cluster-wide.",
            )
            .default("168h"),
            Key::duration("interval", "Time between purges.").default("24h"),
            Key::boolean("dryrun", "Log abandoned uploads without deleting them.").default("false"),
        ],
    ),
    Key::section(
        "readonly",
        &[Key::boolean("enabled", "Refuse pushes and deletes.").default("false")],
    ),
];

/// The storage driver and the operations allowed on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StorageConfig {
    /// The storage driver. Exactly one must be configured.
    pub(crate) driver: Driver,
    /// `storage.delete.enabled`: whether manifests, tags and blobs can be deleted over HTTP.
    /// Default false with a file, as in Distribution; true without one.
    pub(crate) is_delete_enabled: bool,
    /// `storage.redirect.disable`: whether blobs always pass through the node, even if the store
    /// could serve clients itself. Default false, as in Distribution.
    pub(crate) is_redirect_disabled: bool,
    /// `storage.reserve`: the free space below which pushes are rejected, as a size or a percentage
    /// of the file system. Defaults to the smaller of 512 MiB and 2%. Distribution has no such key.
    pub(crate) reserve: Reserve,
    /// `storage.maintenance.uploadpurging`: the removal of abandoned uploads.
    pub(crate) upload_purging: UploadPurging,
    /// `storage.maintenance.readonly.enabled`: whether all requests that would change the registry
    /// are rejected. Default false, as in Distribution.
    pub(crate) is_read_only: bool,
    /// `middleware.storage`, innermost first.
    pub(crate) middleware: Vec<Middleware>,
    /// `storage.blobcache`. [`super::NodeConfig::blob_cache`] decides whether the node has one.
    pub(crate) blob_cache: BlobCache,
    /// `storage.next`: the store to move to.
    pub(crate) next: Option<Driver>,
}

/// A storage driver and its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Driver {
    /// `storage.filesystem`: files under a root directory.
    Filesystem {
        /// `storage.filesystem.rootdirectory`. Default `/var/lib/registry` with a file, as in
        /// Distribution; `./data` without one.
        root: PathBuf,
    },
    /// `storage.inmemory`: process memory. Blobs are lost when the process exits.
    InMemory,
    /// `storage.s3`, or `storage.s3aws`: a bucket of an S3 store.
    S3(Box<Options>),
    /// `storage.gcs`: a Google Cloud Storage bucket.
    Gcs(Box<roadstead_storage::gcs::Options>),
    /// `storage.azure`: an Azure Blob Storage container.
    Azure(Box<roadstead_storage::azure::Options>),
    /// `storage.swift`: an OpenStack Swift container.
    Swift(Box<roadstead_storage::swift::Options>),
}

impl Driver {
    /// Returns the driver's key under `storage`.
    pub(crate) fn name(&self) -> &'static str {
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
    pub(crate) fn is_object_store(&self) -> bool {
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

/// The settings for purging abandoned uploads.
///
/// Distribution requires all four keys if the section is present; here each has a default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UploadPurging {
    /// `enabled`: whether abandoned uploads are removed. Default true, as in Distribution.
    pub(crate) is_enabled: bool,
    /// `age`: the time since an upload's last request ended after which it is abandoned. At least
    /// one second. Defaults to one week, as in Distribution.
    pub(crate) age: Duration,
    /// `interval`: the time between purges. At least one second. Defaults to one day, as in
    /// Distribution.
    pub(crate) interval: Duration,
    /// `dryrun`: whether abandoned uploads are only logged. Default false, as in Distribution.
    pub(crate) is_dry_run: bool,
    /// Whether the section is present. If so, its age becomes the cluster's setting when the node
    /// starts.
    pub(crate) is_given: bool,
}

impl StorageConfig {
    /// Returns whether clients may be redirected to the store for blob content.
    pub(crate) fn may_redirect(&self) -> bool {
        self.driver.issues_urls(&self.middleware) && !self.is_redirect_disabled
    }

    /// Returns whether clients may be redirected to the main store or the next one.
    pub(crate) fn may_redirect_to_either(&self) -> bool {
        let is_object_store = self.next.as_ref().is_some_and(Driver::is_object_store);
        self.may_redirect() || (is_object_store && !self.is_redirect_disabled)
    }

    /// Makes `storage.next` the main driver, and returns the former one. The middleware is dropped,
    /// because its URLs lead to the former store.
    pub(crate) fn promote_next(&mut self) -> Option<Driver> {
        let next = self.next.take()?;
        self.middleware.clear();
        Some(std::mem::replace(&mut self.driver, next))
    }

    /// Reads `storage` from the root section.
    pub(super) fn read(root: &mut Section<'_>, defaults: Defaults) -> Self {
        let mut section = root.section("storage");
        let driver = driver(&mut section, defaults);
        let next = next(&mut section, &driver);
        let reserve = section.parsed(
            "reserve",
            expected("a size or a percentage below 100", "512MiB"),
            Reserve::parse,
        );
        let blob_cache = BlobCache::read(&mut section.section("blobcache"));
        let mut maintenance = section.section("maintenance");
        Self {
            middleware: middleware::read(root, &driver),
            driver,
            is_delete_enabled: section
                .section("delete")
                .boolean("enabled", defaults == Defaults::WithoutFile),
            is_redirect_disabled: section.section("redirect").boolean("disable", false),
            reserve: reserve.unwrap_or(Reserve::Usual),
            upload_purging: upload_purging(&mut maintenance),
            is_read_only: maintenance.section("readonly").boolean("enabled", false),
            blob_cache,
            next,
        }
    }
}

fn next(storage: &mut Section<'_>, main: &Driver) -> Option<Driver> {
    let node = storage.node("next")?;
    // A template may render an empty map.
    if matches!(&node.value, Value::Map(map) if map.iter().next().is_none()) {
        return None;
    }
    let next = driver(&mut storage.section("next"), Defaults::OfDistribution);
    if next == *main {
        // Tools that merge settings, such as Helm, keep it after a move.
        let message = "storage.next is ignored: it is the same store as the main driver";
        storage.report().warn(&node.origin, message);
        return None;
    }
    Some(next)
}

fn driver(section: &mut Section<'_>, defaults: Defaults) -> Driver {
    let mut chosen: Vec<(&'static str, &Entry)> = Vec::new();
    for name in [
        "filesystem",
        "inmemory",
        "s3",
        "s3aws",
        "gcs",
        "azure",
        "swift",
    ]
    .into_iter()
    .chain(unsupported::DRIVERS)
    {
        if let Some(entry) = section.entry(name) {
            chosen.push((name, entry));
        }
    }
    let report = section.report();
    if chosen.is_empty() && defaults == Defaults::OfDistribution && !section.is_broken() {
        let example = section.name("filesystem");
        let path = example.trim_end_matches(".filesystem");
        let message = format!("{path} has no driver; expected one, for example {example}");
        report.error(section.origin(), message);
    }
    reject_multiple_drivers(&chosen, section);
    for (name, entry) in &chosen {
        if unsupported::DRIVERS.contains(name) {
            let path = section.name(name);
            report.error(
                &entry.origin,
                unsupported::refusal(&path, unsupported::DRIVER_REASON),
            );
        }
    }
    // These sections are always read, so that their errors are reported even if another driver is
    // selected.
    let root = filesystem_root(&mut section.section("filesystem"), defaults);
    drop(section.section("inmemory"));
    let mut service = None;
    for (name, _) in &chosen {
        service = match *name {
            "s3" | "s3aws" => Some(Driver::S3(s3::read(&mut section.section(name)).into())),
            "gcs" => Some(Driver::Gcs(gcs::read(&mut section.section(name)).into())),
            "azure" => azure::read(&mut section.section(name))
                .map(Box::new)
                .map(Driver::Azure),
            "swift" => swift::read(&mut section.section(name))
                .map(Box::new)
                .map(Driver::Swift),
            _ => None,
        };
    }
    match (chosen.as_slice(), service) {
        ([("inmemory", entry)], _) => {
            let message = "storage.inmemory loses all blobs when the process exits";
            report.warn(&entry.origin, message);
            Driver::InMemory
        }
        ([_], Some(driver)) => driver,
        _ => Driver::Filesystem { root },
    }
}

fn reject_multiple_drivers(chosen: &[(&'static str, &Entry)], section: &Section<'_>) {
    let Some(((first, first_entry), rest)) = chosen.split_first() else {
        return;
    };
    for (name, entry) in rest {
        // Report the error at the later of the two, which is more likely the mistake.
        let mut pair = [(first, &first_entry.origin), (name, &entry.origin)];
        pair.sort_by_key(|(_, origin)| *origin);
        let [(earlier, earlier_origin), (later, later_origin)] = pair;
        let location = match earlier_origin {
            Origin::Whole => "by default".to_owned(),
            Origin::Line(line) => format!("on line {line} of the file"),
            Origin::Variable(name) => format!("by {name}"),
        };
        let (earlier, later) = (section.name(earlier), section.name(later));
        let message = format!(
            "{later} is a second storage driver; {earlier} is already set {location}, expected \
             exactly one"
        );
        section.report().error(later_origin, message);
    }
}

fn filesystem_root(section: &mut Section<'_>, defaults: Defaults) -> PathBuf {
    let default = match defaults {
        Defaults::OfDistribution => "/var/lib/registry",
        Defaults::WithoutFile => "./data",
    };
    section
        .string(
            "rootdirectory",
            expected("a directory", "/var/lib/registry"),
        )
        .map_or_else(|| PathBuf::from(default), PathBuf::from)
}

fn upload_purging(maintenance: &mut Section<'_>) -> UploadPurging {
    const AGE: Duration = Duration::from_secs(7 * 24 * 60 * 60);
    const INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
    let is_given = maintenance.node("uploadpurging").is_some();
    let section = &mut maintenance.section("uploadpurging");
    let is_enabled = section.boolean("enabled", true);
    UploadPurging {
        is_enabled,
        age: section.duration("age", UPLOAD_PURGING_TIME_MIN, AGE),
        interval: section.duration("interval", UPLOAD_PURGING_TIME_MIN, INTERVAL),
        is_dry_run: section.boolean("dryrun", false),
        is_given,
    }
}
