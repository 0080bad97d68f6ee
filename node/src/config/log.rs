//! The `log` section and its deprecated predecessor, `loglevel`.

use std::collections::BTreeMap;

use super::reader::{Section, expected};
use super::schema::{Key, Shape};
use super::tree::{Scalar, Value};

/// The keys of `log`.
pub(super) const KEYS: &[Key] = &[
    Key::string("level", "`error`, `warn`, `info` or `debug`.").default("info"),
    Key::string("formatter", "`text`, `json` or `logstash`.").default("text"),
    Key::new(
        "fields",
        Shape::Names(&Shape::Value("string")),
        "Fields added to every log line.",
    ),
    Key::section(
        "accesslog",
        &[Key::boolean("disabled", "Disable the access log.").default("false")],
    ),
    Key::boolean("reportcaller", "Log the source file and line.").default("false"),
    Key::ignored("hooks", "no mail is sent; alert on metrics instead")
        .shape(Shape::List(&Shape::Any)),
];

/// Logging settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Log {
    /// `log.level`: the minimum severity that is logged. Default `info`, as in Distribution.
    pub(crate) level: Level,
    /// `log.formatter`: the log format. Default `text`, as in Distribution.
    pub(crate) formatter: Formatter,
    /// `log.fields`: fields added to every line. Default none, as in Distribution.
    pub(crate) fields: BTreeMap<String, String>,
    /// `log.accesslog.disabled`: whether the access log is off. Default false, as in Distribution.
    pub(crate) is_access_log_disabled: bool,
    /// `log.reportcaller`: whether each line includes its source location. Default false, as in
    /// Distribution.
    pub(crate) reports_caller: bool,
}

/// The minimum severity of logged events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Level {
    /// Only errors, which need an operator's attention.
    Error,
    /// Errors and warnings.
    Warn,
    /// Errors, warnings and events of normal operation.
    #[default]
    Info,
    /// All of the above, and debug events.
    Debug,
}

/// The format of a log line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Formatter {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
    /// One JSON object per line, with Logstash's field names.
    Logstash,
}

impl Level {
    fn parse(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_str() {
            "error" => Some(Self::Error),
            "warn" => Some(Self::Warn),
            "info" => Some(Self::Info),
            "debug" => Some(Self::Debug),
            _ => None,
        }
    }
}

impl Formatter {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "text" => Some(Self::Text),
            "json" => Some(Self::Json),
            "logstash" => Some(Self::Logstash),
            _ => None,
        }
    }
}

impl Log {
    /// Reads `log` and `loglevel` from the root section.
    pub(super) fn read(root: &mut Section<'_>) -> Self {
        let level_wanted = expected("error, warn, info or debug", "info");
        let old_level = root.parsed("loglevel", level_wanted, Level::parse);
        if let Some(node) = root.node("loglevel") {
            root.report()
                .warn(&node.origin, "loglevel is deprecated; use log.level");
        }
        let mut section = root.section("log");
        let level = section.parsed("level", level_wanted, Level::parse);
        let formatter_wanted = expected("text, json or logstash", "json");
        Self {
            level: level.or(old_level).unwrap_or_default(),
            formatter: section
                .parsed("formatter", formatter_wanted, Formatter::parse)
                .unwrap_or_default(),
            fields: fields(&mut section),
            is_access_log_disabled: section.section("accesslog").boolean("disabled", false),
            reports_caller: section.boolean("reportcaller", false),
        }
    }
}

fn fields(section: &mut Section<'_>) -> BTreeMap<String, String> {
    let mut fields = BTreeMap::new();
    for (name, entry) in section.names("fields") {
        match &entry.node.value {
            Value::Scalar(Scalar { text, .. }) => {
                fields.insert(name.to_owned(), text.clone());
            }
            Value::Null => {
                fields.insert(name.to_owned(), String::new());
            }
            Value::List(_) | Value::Map(_) => {
                let wanted = expected("a string, number or boolean", "production");
                section.refuse(&entry.node, &format!("fields.{name}"), wanted);
            }
        }
    }
    fields
}
