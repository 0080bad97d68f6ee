//! What an image is made of, for everything that copies one: its manifests in the order in which a
//! registry accepts them, and its signatures.

pub mod attachments;
pub mod limits;
mod signatures;
mod walk;

use serde::Deserialize;
use serde_json::Value;

use self::limits::PLATFORM_CHARS_MAX;
pub use self::signatures::{Rewritten, Signatures, Update};
pub use self::walk::{Link, Role, Step, TooDeep, Walk};

/// These fields have the same names in an index entry and in an image config.
#[derive(Debug, Deserialize)]
pub struct Platform {
    os: Option<String>,
    architecture: Option<String>,
    variant: Option<String>,
    /// A value of another type than text is ignored.
    #[serde(rename = "os.version", default)]
    os_version: Value,
}

impl Platform {
    /// Such as `linux/arm/v7` or `windows/amd64 (10.0.20348.2700)`.
    pub fn name(&self) -> Option<String> {
        let parts = [&self.os, &self.architecture, &self.variant];
        let parts = parts.into_iter().filter_map(|part| part.as_deref());
        let known: Vec<_> = parts
            .filter(|part| !matches!(*part, "" | "unknown"))
            .collect();
        let name = match self.os_version.as_str().unwrap_or_default() {
            "" => known.join("/"),
            version => format!("{} ({version})", known.join("/")),
        };
        let name = name.replace(char::is_control, "?");
        (!known.is_empty()).then(|| name.chars().take(PLATFORM_CHARS_MAX).collect())
    }
}
