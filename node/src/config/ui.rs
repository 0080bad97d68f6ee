//! The `ui` section.

use super::reader::Section;
use super::schema::Key;

pub(super) const KEYS: &[Key] = &[Key::boolean(
    "enabled",
    "Serve the web UI at `/ui/` and the JSON API at `/api/v1/`.",
)
.default("`true`, but not through a proxy if the registry has no login")];

/// The web UI and its JSON API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ui {
    pub(crate) is_enabled: bool,
    /// Whether `ui.enabled` is written out.
    pub(crate) is_explicit: bool,
}

impl Ui {
    pub(super) fn read(root: &mut Section<'_>) -> Self {
        let mut section = root.section("ui");
        Self {
            is_enabled: section.boolean("enabled", true),
            is_explicit: section.node("enabled").is_some(),
        }
    }
}
