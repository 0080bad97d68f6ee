//! The packages in an SBOM: CycloneDX, SPDX or Syft, in JSON format.

use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use super::folding::{Fold, Folded, Text};
use super::limits::PACKAGES_MAX;

/// The software in an image.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct Packages {
    /// The first packages, sorted by name.
    pub items: Vec<Package>,
    pub total: u64,
}

impl Packages {
    pub fn is_truncated(&self) -> bool {
        self.total > self.items.len() as u64
    }

    fn append(&mut self, other: Self) {
        self.total += other.total;
        let free = PACKAGES_MAX - self.items.len();
        self.items.extend(other.items.into_iter().take(free));
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
pub struct Package {
    pub name: String,
    pub version: String,
    /// The package URL, or empty.
    pub purl: String,
}

#[derive(Deserialize)]
struct Document {
    #[serde(alias = "packages", alias = "artifacts")]
    #[serde(default, deserialize_with = "some")]
    components: Option<Folded<Component>>,
    metadata: Option<Metadata>,
}

/// Tells null, which is how Go encodes an empty list, from a missing field.
fn some<'de, D: Deserializer<'de>>(list: D) -> Result<Option<Folded<Component>>, D::Error> {
    Folded::deserialize(list).map(Some)
}

#[derive(Deserialize)]
struct Metadata {
    /// What a CycloneDX document describes. It is no package, but its parts are.
    component: Option<Component>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Component {
    r#type: Text,
    group: Text,
    name: Text,
    #[serde(alias = "versionInfo")]
    version: Text,
    purl: Text,
    external_refs: Folded<Locator>,
    components: Folded<Component>,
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
        if self.r#type.0 != "file" {
            packages.total += 1;
            if packages.items.len() < PACKAGES_MAX {
                let purl = self.purl.0.max(self.external_refs.0);
                packages.items.push(Package {
                    name: full_name(&self.group.0, self.name.0, &purl),
                    version: self.version.0,
                    purl,
                });
            }
        }
        packages.append(self.components.0);
    }
}

/// Joins a name to its group as its ecosystem does, unless it already contains the group.
fn full_name(group: &str, name: String, purl: &str) -> String {
    let rest = name.strip_prefix(group);
    if group.is_empty() || rest.is_some_and(|rest| rest.starts_with(['/', ':'])) {
        return name;
    }
    let is_maven = purl.starts_with("pkg:maven/");
    let separator = if is_maven { ':' } else { '/' };
    format!("{group}{separator}{name}")
}

/// Returns `None` for another format.
pub(super) fn parse(bytes: &[u8]) -> Option<Packages> {
    // This also reads the UTF-16 of Windows PowerShell, and does not copy UTF-8.
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    let document: Document = serde_json::from_str(&text).ok()?;
    let described = document.metadata.and_then(|it| it.component);
    let lists = [document.components, described.map(|it| it.components)];
    let lists = lists.into_iter().flatten().map(|list| list.0);
    let mut packages = lists.reduce(|mut all, list| {
        all.append(list);
        all
    })?;
    packages.items.sort();
    Some(packages)
}
