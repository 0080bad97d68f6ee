//! The sections that decide how the registry is served and observed.

pub(super) mod clients;
pub(super) mod health;
pub(super) mod http;
pub(super) mod log;
pub(super) mod tls;
pub(super) mod validation;

use schemars::JsonSchema;
use serde::Deserialize;

use super::limits::PAGE_SETTING_MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) struct Catalog {
    /// Maximum repositories per page, up to 1000000.
    #[serde(rename = "maxentries")]
    #[schemars(range(min = 1, max = PAGE_SETTING_MAX), extend("default" = 1000))]
    pub(crate) entries_per_page_max: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) struct Tags {
    /// Maximum tags per page, up to 1000000.
    #[serde(rename = "maxtags")]
    #[schemars(range(min = 1, max = PAGE_SETTING_MAX), extend("default" = 1000))]
    pub(crate) tags_per_page_max: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) struct Ui {
    /// Serve the web UI at `/ui/` and the JSON API at `/api/v1/`.
    #[serde(rename = "enabled")]
    #[schemars(extend("default" = true, "otherwise" = "not through a proxy if the registry has no login"))]
    pub(crate) is_enabled: bool,
    /// Whether `ui.enabled` is written out.
    #[serde(skip)]
    pub(crate) is_explicit: bool,
}
