//! The `health` section: the checks that must pass for the node to report itself healthy.

use std::path::PathBuf;
use std::time::Duration;

use schemars::JsonSchema;
use serde::Deserialize;
use url::Url;

use crate::limits::HEALTH_THRESHOLD_MAX;
use crate::reading::{As, Place, form, text_form};
use crate::values::{Address, Header, Headers, http_url};

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Health {
    #[serde(rename = "storagedriver")]
    pub storage_driver: StorageDriver,
    #[serde(rename = "file")]
    #[schemars(extend("variable" = "filecheckers"))]
    pub files: Vec<FileCheck>,
    #[schemars(extend("variable" = "httpcheckers"))]
    pub http: Vec<HttpCheck>,
    #[schemars(extend("variable" = "tcpcheckers"))]
    pub tcp: Vec<TcpCheck>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct CheckSchedule {
    /// Time between checks.
    #[schemars(extend("default" = "10s"))]
    pub interval: Duration,
    /// Consecutive failures that make the node unhealthy.
    #[schemars(range(min = 1, max = HEALTH_THRESHOLD_MAX), extend("default" = 1))]
    pub threshold: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct StorageDriver {
    /// Take the node out of service while the store is unreachable. Without this section, failures
    /// are only reported.
    #[serde(rename = "enabled")]
    #[schemars(extend("otherwise" = "`true` with object storage or without a file"))]
    pub is_enabled: bool,
    /// Whether a failure is only reported.
    #[serde(skip)]
    pub is_advisory: bool,
    #[serde(rename = "..pace", with = "As::<StoragePace>")]
    pub pace: CheckSchedule,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct StorageSchedule {
    /// Time between checks.
    #[schemars(extend("default" = "10s"))]
    interval: Duration,
    /// Consecutive failures that make the node unhealthy.
    #[schemars(range(min = 1, max = HEALTH_THRESHOLD_MAX))]
    #[schemars(extend("default" = 1, "otherwise" = "`3` with object storage or without a file"))]
    threshold: u32,
}

form!(StoragePace: StorageSchedule => CheckSchedule, |StorageSchedule { interval, threshold }| {
    Ok(CheckSchedule { interval, threshold })
});

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct FileCheck {
    /// The node is unhealthy while this file exists.
    pub file: PathBuf,
    #[serde(rename = "..pace")]
    pub pace: CheckSchedule,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct HttpCheck {
    /// `http` or `https` URL to check.
    #[serde(with = "As::<Checked>")]
    pub uri: Url,
    /// Request headers.
    #[serde(with = "As::<Headers>")]
    pub headers: Vec<Header>,
    /// Expected response status.
    #[serde(rename = "statuscode")]
    #[schemars(range(min = 100, max = 599), extend("default" = 200))]
    pub status_code: u16,
    /// Timeout of one check.
    #[schemars(extend("default" = "3s", "unset" = "zero"))]
    pub timeout: Duration,
    #[serde(rename = "..pace")]
    pub pace: CheckSchedule,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct TcpCheck {
    /// `host:port` to connect to.
    #[serde(with = "As::<Target>")]
    pub addr: Address,
    /// Timeout of one check.
    #[schemars(extend("default" = "3s", "unset" = "zero"))]
    pub timeout: Duration,
    #[serde(rename = "..pace")]
    pub pace: CheckSchedule,
}

text_form!(Checked => Url, "an http or https URL", http_url);

text_form!(Target => Address, "host:port (IPv6 addresses in brackets)", |text| {
    Address::parse(text).filter(|address| address.port() > 0)
});

impl StorageDriver {
    pub(crate) fn finish(&mut self, at: &Place<'_>, is_on_by_default: bool) {
        self.is_advisory = !at.has("");
        self.is_enabled |= is_on_by_default && !at.has("enabled");
        if is_on_by_default && !at.has("threshold") {
            self.pace.threshold = 3;
        }
    }
}
