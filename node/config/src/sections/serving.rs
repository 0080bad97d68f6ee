//! The sections that decide how the registry is served and observed.

pub(crate) mod clients;
pub(crate) mod health;
pub(crate) mod http;
pub(crate) mod log;
pub(crate) mod tls;
pub(crate) mod validation;

use schemars::JsonSchema;
use serde::Deserialize;

use crate::limits::PAGE_SETTING_MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Catalog {
    /// Maximum repositories per page, up to 1000000.
    #[serde(rename = "maxentries")]
    #[schemars(range(min = 1, max = PAGE_SETTING_MAX), extend("default" = 1000))]
    pub entries_per_page_max: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Tags {
    /// Maximum tags per page, up to 1000000.
    #[serde(rename = "maxtags")]
    #[schemars(range(min = 1, max = PAGE_SETTING_MAX), extend("default" = 1000))]
    pub tags_per_page_max: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Ui {
    /// Serve the web UI at `/ui/` and the JSON API at `/api/v1/`.
    #[serde(rename = "enabled")]
    #[schemars(extend("default" = true, "otherwise" = "not through a proxy if the registry has no login"))]
    pub is_enabled: bool,
    /// Whether `ui.enabled` is written out.
    #[serde(skip)]
    pub is_explicit: bool,
}
