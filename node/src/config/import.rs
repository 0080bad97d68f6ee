//! The `import` section: whether a node adopts a Distribution store at startup.

use super::reader::{Section, expected};
use super::schema::Key;

pub(super) const KEYS: &[Key] = &[Key::string(
    "mode",
    "`in-place` imports the store's Distribution data once, at startup. `manual` leaves that to `roadstead import`.",
)
.default("`manual`; in the container image, `in-place` if the registry is empty")];

/// When the first import starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ImportMode {
    /// No mode is configured: only on request.
    Unset,
    /// Only on request.
    Manual,
    /// At startup.
    InPlace,
    /// At startup, unless the registry has content. Its operator may then have copied the images
    /// and intend to delete the tree.
    InPlaceIfEmpty,
}

impl ImportMode {
    pub(super) fn read(root: &mut Section<'_>) -> Self {
        let parse = |text: &str| match text {
            "in-place" => Some(Self::InPlace),
            "manual" => Some(Self::Manual),
            _ => None,
        };
        let wanted = expected("in-place or manual", "in-place");
        root.section("import")
            .parsed("mode", wanted, parse)
            .unwrap_or(Self::Unset)
    }

    /// Applies the container image's default, which unlike a `REGISTRY_` variable yields to the file.
    pub(super) fn or_default(self, environment: &[(String, String)]) -> Self {
        let is_default = environment
            .iter()
            .any(|(name, value)| name == "ROADSTEAD_DEFAULT_IMPORT_MODE" && value == "in-place");
        match self {
            Self::Unset if is_default => Self::InPlaceIfEmpty,
            mode => mode,
        }
    }
}
