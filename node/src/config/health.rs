//! The `health` section: the checks that must pass for the node to report itself healthy.

use std::path::PathBuf;
use std::time::Duration;

use url::Url;

use super::Defaults;
use super::address::Address;
use super::headers::{self, Header};
use super::limits::HEALTH_THRESHOLD_MAX;
use super::reader::{Expected, Section, expected};
use super::schema::{Key, Shape};
use super::storage::Driver;

/// The keys of `health`.
pub(super) const KEYS: &[Key] = &[
    Key::section("storagedriver", STORAGE_DRIVER),
    Key::list("file", &Shape::Section(FILE)).field("filecheckers"),
    Key::list("http", &Shape::Section(HTTP)).field("httpcheckers"),
    Key::list("tcp", &Shape::Section(TCP)).field("tcpcheckers"),
];

/// The keys of `health.storagedriver`.
const STORAGE_DRIVER: &[Key] = &[
    Key::boolean("enabled", "Take the node out of service while the store is unreachable. Without this section, failures are only reported.")
        .default("`false`; `true` with object storage or without a file"),
    INTERVAL_KEY,
    THRESHOLD_KEY.default("`1`; `3` with object storage or without a file"),
];

/// The keys of a file check.
const FILE: &[Key] = &[
    Key::string(
        "file",
        "The node is unhealthy while this file exists. Required.",
    ),
    INTERVAL_KEY,
    THRESHOLD_KEY,
];

/// The keys of an HTTP check.
const HTTP: &[Key] = &[
    Key::string("uri", "`http` or `https` URL to check. Required."),
    Key::headers("headers", "Request headers."),
    Key::integer("statuscode", "Expected response status.").default("200"),
    TIMEOUT_KEY,
    INTERVAL_KEY,
    THRESHOLD_KEY,
];

/// The keys of a TCP check.
const TCP: &[Key] = &[
    Key::string("addr", "`host:port` to connect to. Required."),
    TIMEOUT_KEY,
    INTERVAL_KEY,
    THRESHOLD_KEY,
];

const INTERVAL_KEY: Key = Key::duration("interval", "Time between checks.").default("10s");
const TIMEOUT_KEY: Key = Key::duration("timeout", "Timeout of one check.").default("3s");
const THRESHOLD_KEY: Key = Key::integer(
    "threshold",
    "Consecutive failures that make the node unhealthy.",
)
.default("1");

/// The check interval if it is unset or zero, as in Distribution.
const INTERVAL: Duration = Duration::from_secs(10);

/// The check timeout if it is unset or zero. Distribution would wait forever.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The checks that must pass for the node to report itself healthy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Health {
    /// `health.storagedriver`: the check that the store is reachable.
    pub(crate) storage_driver: StorageDriver,
    /// `health.file`: files that must not exist. Default none, as in Distribution.
    pub(crate) files: Vec<FileCheck>,
    /// `health.http`: URLs that must respond. Default none, as in Distribution.
    pub(crate) http: Vec<HttpCheck>,
    /// `health.tcp`: ports that must accept connections. Default none, as in Distribution.
    pub(crate) tcp: Vec<TcpCheck>,
}

/// The interval and failure threshold of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CheckSchedule {
    /// `interval`: the time between two checks. Default 10 s, as in Distribution.
    pub(crate) interval: Duration,
    /// `threshold`: the number of consecutive failures that make the node unhealthy. At least 1.
    /// Default 1, as in Distribution.
    pub(crate) threshold: u32,
}

/// The check that the store is reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StorageDriver {
    /// `health.storagedriver.enabled`: whether the check runs. Defaults to true with object storage
    /// or without a configuration file, and otherwise to false, as in Distribution.
    pub(crate) is_enabled: bool,
    /// Whether a failure is only reported, which is the case unless the section is present. The
    /// node then keeps serving requests that do not need the store.
    pub(crate) is_advisory: bool,
    /// The interval and threshold. If the check is on by default, the threshold defaults to 3, as
    /// in Distribution's examples.
    pub(crate) pace: CheckSchedule,
}

/// A file whose existence takes the node out of service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FileCheck {
    /// `file`: the path. Required.
    pub(crate) file: PathBuf,
    /// The interval and threshold. Distribution has no threshold for file checks.
    pub(crate) pace: CheckSchedule,
}

/// A URL that must respond with the expected status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HttpCheck {
    /// `uri`: the URL to request. Required.
    pub(crate) uri: Url,
    /// `headers`: the request headers. Default none, as in Distribution.
    pub(crate) headers: Vec<Header>,
    /// `statuscode`: the expected status, from 100 to 599. Default 200, as in Distribution.
    pub(crate) status_code: u16,
    /// `timeout`: the request timeout. Default 3 s; Distribution waits forever.
    pub(crate) timeout: Duration,
    /// The interval and threshold.
    pub(crate) pace: CheckSchedule,
}

/// A port that must accept connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TcpCheck {
    /// `addr`: the host and port. Required.
    pub(crate) addr: Address,
    /// `timeout`: the connection timeout. Default 3 s; Distribution waits forever.
    pub(crate) timeout: Duration,
    /// The interval and threshold.
    pub(crate) pace: CheckSchedule,
}

impl Health {
    /// Reads `health` from the root section.
    pub(super) fn read(root: &mut Section<'_>, driver: &Driver, defaults: Defaults) -> Self {
        const STORAGE_THRESHOLD: u32 = 3;
        let mut section = root.section("health");
        let is_enabled_by_default = defaults == Defaults::WithoutFile || driver.is_object_store();
        let threshold = if is_enabled_by_default {
            STORAGE_THRESHOLD
        } else {
            1
        };
        let is_advisory = section.node("storagedriver").is_none();
        let mut storage = section.section("storagedriver");
        Self {
            storage_driver: StorageDriver {
                is_enabled: storage.boolean("enabled", is_enabled_by_default),
                is_advisory,
                pace: schedule(&mut storage, threshold),
            },
            files: section
                .sections("file")
                .into_iter()
                .filter_map(file)
                .collect(),
            http: section
                .sections("http")
                .into_iter()
                .filter_map(http)
                .collect(),
            tcp: section
                .sections("tcp")
                .into_iter()
                .filter_map(tcp)
                .collect(),
        }
    }
}

fn schedule(section: &mut Section<'_>, threshold: u32) -> CheckSchedule {
    let wanted = expected("a positive integer up to 1000000", "3");
    CheckSchedule {
        interval: section.interval("interval", INTERVAL),
        threshold: section.integer("threshold", 1..=HEALTH_THRESHOLD_MAX, threshold, wanted),
    }
}

fn file(mut section: Section<'_>) -> Option<FileCheck> {
    let wanted = expected("a path", "/etc/roadstead/offline");
    let file = required(&mut section, "file", wanted, |text| {
        Some(PathBuf::from(text))
    });
    let schedule = schedule(&mut section, 1);
    Some(FileCheck {
        file: file?,
        pace: schedule,
    })
}

fn http(mut section: Section<'_>) -> Option<HttpCheck> {
    const STATUS_OK: u16 = 200;
    let wanted = expected("an http or https URL", "http://other.example.com/health");
    let parse = |text: &str| Url::parse(text).ok().filter(is_checkable);
    let uri = required(&mut section, "uri", wanted, parse);
    let wanted = expected("an HTTP status from 100 to 599", "200");
    let status = section.integer("statuscode", 100..=599, u32::from(STATUS_OK), wanted);
    let headers = headers::read(&mut section, "headers");
    let timeout = section.interval("timeout", TIMEOUT);
    let schedule = schedule(&mut section, 1);
    let status_code = u16::try_from(status).unwrap_or(STATUS_OK);
    Some(HttpCheck {
        uri: uri?,
        headers,
        status_code,
        timeout,
        pace: schedule,
    })
}

fn is_checkable(uri: &Url) -> bool {
    matches!(uri.scheme(), "http" | "https") && uri.has_host()
}

fn tcp(mut section: Section<'_>) -> Option<TcpCheck> {
    let wanted = expected(
        "host:port (IPv6 addresses in brackets)",
        "db.example.com:5432",
    );
    let parse = |text: &str| Address::parse(text).filter(|address| address.port() > 0);
    let addr = required(&mut section, "addr", wanted, parse);
    let timeout = section.interval("timeout", TIMEOUT);
    let schedule = schedule(&mut section, 1);
    Some(TcpCheck {
        addr: addr?,
        timeout,
        pace: schedule,
    })
}

fn required<T>(
    section: &mut Section<'_>,
    key: &'static str,
    wanted: Expected,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Option<T> {
    if section.node(key).is_none() {
        section.missing(key, wanted);
    }
    section.parsed(key, wanted, parse)
}
