//! The `ui` section.

use super::reader::Section;
use super::schema::Key;

pub(super) const KEYS: &[Key] = &[Key::boolean(
    "enabled",
    "Serve the web UI at `/ui/` and the JSON API at `/api/v1/`.",
)
.default("true")];

/// The web UI and its JSON API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ui {
    pub(crate) is_enabled: bool,
}

impl Ui {
    pub(super) fn read(root: &mut Section<'_>) -> Self {
        Self {
            is_enabled: root.section("ui").boolean("enabled", true),
        }
    }
}
