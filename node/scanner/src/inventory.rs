//! The CycloneDX document that a full scan writes, and from which later databases rescan the image.

use std::collections::BTreeSet;

use roadstead_gate::vulnerabilities::REPORT_BYTES_MAX;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::layers::Contents;

/// The property of the document's metadata that holds its [`Stamp`].
const PROPERTY: &str = "roadstead:inventory";

/// The types of the URLs of an operating system's packages.
const SYSTEM_TYPES: [&str; 5] = ["alpm", "apk", "deb", "ebuild", "rpm"];

/// The IDs of `os-release` that Grype knows, but reports under another name.
const RENAMED_SYSTEMS: [&str; 6] = ["amzn", "arch", "ol", "opensuse-leap", "rhel", "rocky"];

/// The IDs of the systems whose advisories can be about an RPM module.
const MODULAR_SYSTEMS: [&str; 6] = ["almalinux", "centos", "fedora", "ol", "rhel", "rocky"];

/// Where an operating system's packages install files, and the exceptions.
const SYSTEM_PATHS: [&str; 4] = ["/bin/", "/lib", "/sbin/", "/usr/"];
const LOCAL_PATHS: [&str; 2] = ["/usr/local/", "/usr/src/"];

/// What decides which packages a full scan finds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Origin {
    /// The scanner and its version.
    pub(crate) scanner: String,
    /// When Trivy's Java database was built, by which it identifies archives.
    pub(crate) java_unix_ms: u64,
}

/// What the worker that wrote the document knew about it.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Stamp {
    #[serde(flatten)]
    pub(crate) origin: Origin,
    pub(crate) contents: Contents,
    /// Whether a scan of the document finds what a scan of the layers finds.
    pub(crate) is_complete: bool,
    /// The URLs of the packages that the scanner lists, but does not check.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) unchecked: BTreeSet<String>,
}

#[derive(Debug, Clone)]
pub(crate) struct Inventory(Value);

impl Inventory {
    /// Removes the findings, which become outdated.
    pub(crate) fn parse(content: &[u8]) -> Option<Self> {
        let mut document: Value = serde_json::from_slice(content).ok()?;
        document.pointer("/metadata/component/bom-ref")?;
        let fields = document.as_object_mut()?;
        fields.remove("vulnerabilities");
        fields.entry("components").or_insert_with(|| json!([]));
        Some(Self(document))
    }

    /// Returns the document as the SBOM of an image, or nothing if it is too large.
    pub(crate) fn named(mut self, name: &str) -> Vec<u8> {
        let image = &mut self.0["metadata"]["component"];
        *image = json!({ "bom-ref": image["bom-ref"], "type": "container", "name": name });
        let content = Some(self.0.to_string().into_bytes());
        let content = content.filter(|it| it.len() as u64 <= REPORT_BYTES_MAX);
        content.unwrap_or_default()
    }

    /// Removes what tells when another repository received the image.
    pub(crate) fn undated(mut self) -> Self {
        for (object, field) in [("", "serialNumber"), ("/metadata", "timestamp")] {
            if let Some(Value::Object(fields)) = self.0.pointer_mut(object) {
                fields.remove(field);
            }
        }
        self
    }

    /// Returns the stamp, unless a full scan by `current` could find other packages.
    pub(crate) fn stamp(&self, current: &Origin) -> Option<Stamp> {
        let text = property(&self.0["metadata"], PROPERTY)?;
        let stamp: Stamp = serde_json::from_str(text).ok()?;
        let has_java = stamp.contents.has_java || self.packages().any(|it| url_type(it) == "maven");
        let is_current = stamp.origin.scanner == current.scanner
            && (!has_java || stamp.origin.java_unix_ms >= current.java_unix_ms);
        is_current.then_some(stamp)
    }

    pub(crate) fn set_stamp(&mut self, stamp: &Stamp) {
        let value = json!(stamp).to_string();
        self.0["metadata"]["properties"] = json!([{ "name": PROPERTY, "value": value }]);
    }

    /// Returns the document that the scanner reads.
    pub(crate) fn input(&self, stamp: &Stamp) -> Vec<u8> {
        let mut input = self.clone();
        if let Value::Array(components) = &mut input.0["components"] {
            components.retain(|it| !stamp.unchecked.contains(text(it, "purl")));
        }
        input.named(crate::image::NAME)
    }

    fn components(&self) -> impl Iterator<Item = &Value> {
        self.0["components"].as_array().into_iter().flatten()
    }

    fn packages(&self) -> impl Iterator<Item = &Value> {
        self.components().filter(|it| match text(it, "type") {
            "file" | "operating-system" => false,
            // Trivy lists each program and lock file as the parent of its packages.
            "application" => it["purl"].is_string(),
            _ => true,
        })
    }

    pub(crate) fn is_alpine(&self) -> bool {
        let mut components = self.components();
        components.any(|it| it["type"] == "operating-system" && it["name"] == "alpine")
    }

    /// Returns whether there is no package, or an operating system without any.
    pub(crate) fn lacks_packages(&self) -> bool {
        let has_system = self.components().any(|it| it["type"] == "operating-system");
        !self.packages().any(|it| !has_system || is_of_system(it))
    }

    /// Returns whether the scanner lists a package without checking it: one of `unchecked`, or Conda's.
    pub(crate) fn has_unchecked_packages(&self, unchecked: &BTreeSet<String>) -> bool {
        // RPM lists each trusted key as a package without a vendor.
        unchecked.iter().any(|url| !url.contains("/gpg-pubkey@"))
            || self.packages().any(|package| url_type(package) == "conda")
    }

    /// Returns whether a system package has no URL, without which a rescan skips it.
    pub(crate) fn has_nameless_packages(&self) -> bool {
        self.packages()
            .any(|it| is_of_system(it) && !it["purl"].is_string())
    }

    /// Returns whether Grype has taken the system for the one that it is derived from. In a rescan it
    /// goes by the packages' URLs, which name the derived one.
    pub(crate) fn has_derived_system(&self, report: &[u8]) -> bool {
        let report: Value = serde_json::from_slice(report).unwrap_or_default();
        let taken_for = text(&report["distro"], "name");
        let mut ids = self
            .components()
            .filter_map(|it| property(it, "syft:distro:id"));
        !taken_for.is_empty() && ids.any(|it| it != taken_for && !RENAMED_SYSTEMS.contains(&it))
    }

    /// Returns whether Grype needs to know that a package is in no RPM module. Its document omits the
    /// empty label that says so, and a package without a label matches the advisories of every module.
    pub(crate) fn may_have_modules(&self) -> bool {
        let mut ids = self
            .components()
            .filter_map(|it| property(it, "syft:distro:id"));
        ids.any(|it| MODULAR_SYSTEMS.contains(&it))
    }

    /// Returns whether Grype has listed a library that a system package may have installed. It leaves
    /// those to the distribution's advisories, but its document does not say which they are.
    pub(crate) fn may_have_owned_libraries(&self) -> bool {
        let is_below = |path: &str, all: &[&str]| all.iter().any(|it| path.starts_with(it));
        let libraries = self.packages().filter(|it| !is_of_system(it));
        let mut paths = libraries.filter_map(|it| property(it, "syft:location:0:path"));
        self.packages().any(is_of_system)
            && paths.any(|it| is_below(it, &SYSTEM_PATHS) && !is_below(it, &LOCAL_PATHS))
    }
}

/// Returns the packages that Trivy does not check, because they are not the distribution's own. Only
/// its report says so.
pub(crate) fn unchecked(report: &[u8]) -> BTreeSet<String> {
    let report: Value = serde_json::from_slice(report).unwrap_or_default();
    let results = report["Results"].as_array().into_iter().flatten();
    let packages = results.filter_map(|it| it["Packages"].as_array()).flatten();
    let foreign = packages.filter(|it| it["Repository"]["Class"] == "third-party");
    let urls = foreign.filter_map(|it| it["Identifier"]["PURL"].as_str());
    urls.map(str::to_owned).collect()
}

/// Returns whether the scanner has used the advisories of an extended support program: Trivy those
/// of Ubuntu ESM, or Grype those of RHEL EUS. Neither uses them for an SBOM.
pub(crate) fn has_extended_support(report: &[u8]) -> bool {
    let report: Value = serde_json::from_slice(report).unwrap_or_default();
    report["Metadata"]["OS"]["extended"] == true || report["distro"]["channels"][0].is_string()
}

fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object[field].as_str().unwrap_or_default()
}

fn property<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    let mut properties = object["properties"].as_array()?.iter();
    properties.find(|it| it["name"] == name)?["value"].as_str()
}

fn url_type(package: &Value) -> &str {
    let url = text(package, "purl").trim_start_matches("pkg:");
    url.split('/').next().unwrap_or_default()
}

fn is_of_system(package: &Value) -> bool {
    SYSTEM_TYPES.contains(&url_type(package))
        || property(package, "aquasecurity:trivy:PkgType") == Some("alpine")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(components: &Value) -> Inventory {
        let document =
            json!({ "metadata": { "component": { "bom-ref": "r" } }, "components": components });
        Inventory::parse(document.to_string().as_bytes()).unwrap()
    }

    #[test]
    fn a_system_needs_its_own_packages() {
        let system = json!({ "type": "operating-system" });
        let [deb, npm] = ["pkg:deb/a", "pkg:npm/a"].map(|it| json!({ "purl": it }));
        for (components, lacks_packages) in [
            (json!([]), true),
            (json!([{ "type": "file" }, { "type": "application" }]), true),
            (json!([system, npm]), true),
            (json!([system, deb]), false),
            (json!([npm]), false),
        ] {
            assert_eq!(
                of(&components).lacks_packages(),
                lacks_packages,
                "{components}"
            );
        }
    }

    #[test]
    fn conda_packages_are_unchecked_and_keys_are_no_packages() {
        let keys = BTreeSet::from(["pkg:rpm/redhat/gpg-pubkey@1".to_owned()]);
        assert!(!of(&json!([{ "purl": "pkg:rpm/a" }])).has_unchecked_packages(&keys));
        assert!(of(&json!([{ "purl": "pkg:conda/a" }])).has_unchecked_packages(&keys));
    }

    #[test]
    fn a_system_package_without_a_url_cannot_be_rescanned() {
        let source = json!([{ "name": "aquasecurity:trivy:PkgType", "value": "alpine" }]);
        let system = json!({ "type": "operating-system" });
        let nameless = of(&json!([system, { "type": "library", "properties": source }]));
        assert!(nameless.has_nameless_packages() && !nameless.lacks_packages());
        let named = json!([{ "purl": "pkg:apk/a", "properties": source }, { "type": "library" }]);
        assert!(!of(&named).has_nameless_packages());
    }

    #[test]
    fn a_stamp_ends_with_its_scanner_or_a_java_database_that_matters() {
        let origin = |scanner: &str, java_unix_ms| Origin {
            scanner: scanner.to_owned(),
            java_unix_ms,
        };
        for (url, current, is_valid) in [
            ("pkg:maven/a", origin("1", 5), true),
            ("pkg:maven/a", origin("1", 4), true),
            ("pkg:maven/a", origin("1", 6), false),
            ("pkg:npm/a", origin("1", 6), true),
            ("pkg:npm/a", origin("2", 5), false),
        ] {
            let mut inventory = of(&json!([{ "purl": url }]));
            assert!(inventory.stamp(&current).is_none());
            inventory.set_stamp(&Stamp {
                origin: origin("1", 5),
                ..Stamp::default()
            });
            assert_eq!(inventory.stamp(&current).is_some(), is_valid, "{url}");
        }
    }
}
