//! The packages in an SBOM: CycloneDX, SPDX or Syft, in JSON format.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::folding::{Fold, Folded, Text};
use super::limits::PACKAGES_MAX;
use crate::config::text::decode;

/// The software in an image.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct Packages {
    /// The first packages, sorted by name.
    pub(crate) items: Vec<Package>,
    pub(crate) total: u64,
}

impl Packages {
    pub(crate) fn is_truncated(&self) -> bool {
        self.total > self.items.len() as u64
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
pub(crate) struct Package {
    pub(crate) name: String,
    pub(crate) version: String,
    /// The package URL, or empty.
    pub(crate) purl: String,
}

#[derive(Deserialize)]
struct Document {
    #[serde(alias = "packages", alias = "artifacts")]
    components: Folded<Component>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Component {
    r#type: Text,
    name: Text,
    #[serde(alias = "versionInfo")]
    version: Text,
    purl: Text,
    external_refs: Folded<Locator>,
}

/// An external reference of an SPDX package.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Locator {
    reference_locator: Text,
}

impl Fold for Locator {
    type Total = String;

    fn add_to(self, purl: &mut String) {
        if self.reference_locator.0.starts_with("pkg:") {
            *purl = self.reference_locator.0;
        }
    }
}

impl Fold for Component {
    type Total = Packages;

    fn add_to(self, packages: &mut Packages) {
        if self.r#type.0 == "file" {
            return;
        }
        packages.total += 1;
        if packages.items.len() < PACKAGES_MAX {
            packages.items.push(Package {
                name: self.name.0,
                version: self.version.0,
                purl: self.purl.0.max(self.external_refs.0),
            });
        }
    }
}

/// Returns `None` for another format.
pub(super) fn parse(bytes: &[u8]) -> Option<Packages> {
    let document: Document = serde_json::from_str(&decode(bytes)).ok()?;
    let mut packages = document.components.0;
    packages.items.sort();
    Some(packages)
}
