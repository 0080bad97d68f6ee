//! The `log` section.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;

use crate::reading::{As, form};

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[schemars(extend("ignored" = {"hooks": "no mail is sent; alert on metrics instead"}))]
pub struct Log {
    /// `error`, `warn`, `info` or `debug`.
    #[schemars(extend("default" = "info"))]
    pub level: Level,
    /// `text`, `json` or `logstash`.
    #[schemars(extend("default" = "text"))]
    pub formatter: Formatter,
    /// Fields added to every log line.
    #[serde(with = "As::<Fields>")]
    pub fields: BTreeMap<String, String>,
    /// Disable the access log.
    #[serde(rename = "accesslog.disabled")]
    pub is_access_log_disabled: bool,
    /// Log the source file and line.
    #[serde(rename = "reportcaller")]
    pub reports_caller: bool,
}

/// The minimum severity of logged events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("ignores_case" = true))]
pub enum Level {
    Error,
    Warn,
    Info,
    Debug,
}

/// The format of a log line. Logstash's is JSON with its field names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Formatter {
    Text,
    Json,
    Logstash,
}

form!(Fields: BTreeMap<String, Option<String>> => BTreeMap<String, String>, |fields| {
    Ok(fields.into_iter().map(|(name, value)| (name, value.unwrap_or_default())).collect())
});
