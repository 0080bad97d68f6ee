//! Distribution settings that Roadstead refuses.
//!
//! They are errors rather than warnings: a registry must not silently drop a protection that its
//! operator configured.

use super::reader::Section;
use super::schema::{Key, Shape};
use super::tree::Value;

/// Those of Distribution's storage drivers that are not built yet.
pub(super) const DRIVERS: [&str; 4] = ["gcs", "azure", "swift", "oss"];

/// Why a storage driver must not be ignored.
pub(super) const DRIVER_REASON: &str = "blobs would be stored in the wrong location";

/// Says that a setting is not built, and what would be wrong with ignoring it.
pub(super) fn refusal(path: &str, reason: &str) -> String {
    format!("{path} is not supported; if it were ignored, {reason}. Remove it to start without it")
}

pub(super) const MIDDLEWARE: Key =
    Key::unsupported("middleware", "content would bypass it").shape(Shape::Section(&[
        Key::list("registry", &Shape::Any),
        Key::list("repository", &Shape::Any),
        Key::list("storage", &Shape::Any),
    ]));

pub(super) const NOTIFICATIONS: Key = Key::section(
    "notifications",
    &[
        Key::ignored("events", "no events are sent").field("eventconfig"),
        Key::unsupported("endpoints", "events would not be delivered"),
    ],
);

pub(super) const PROXY: Key = Key::unsupported("proxy", "nothing would be fetched from upstream")
    .shape(Shape::Section(&[Key::string("remoteurl", "")]));

pub(super) const AUTH: Key =
    Key::unsupported("auth", "anyone could pull and push").shape(Shape::Section(&[
        Key::new("none", Shape::Any, ""),
        Key::new("silly", Shape::Any, ""),
        Key::new("token", Shape::Any, ""),
        Key::new("htpasswd", Shape::Any, ""),
    ]));

/// Refuses every `auth` backend except `none`.
pub(super) fn refuse_auth(root: &mut Section<'_>) {
    let Some(entry) = root.entry("auth") else {
        return;
    };
    // Distribution takes the backend `none` to mean that there is none.
    let is_none = match &entry.node.value {
        Value::Map(map) => map
            .iter()
            .all(|(name, _)| name.eq_ignore_ascii_case("none")),
        Value::Null => true,
        Value::Scalar(_) | Value::List(_) => false,
    };
    if !is_none {
        let reason = AUTH.description;
        root.report().error(&entry.origin, refusal("auth", reason));
    }
}
