//! The output of `trivy --format json` and `grype --output json`.
//!
//! Lists are folded while they are parsed, so memory does not grow with their length.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use chrono::{DateTime, SecondsFormat};
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use url::Url;

use super::limits::{ALIASES_MAX, FIELD_CHARS_MAX, URL_BYTES_MAX};
use super::{Finding, Notice, Report, Severity};
use crate::config::text::decode;

/// Operating systems that Trivy recognizes, but for which it has no vulnerability data.
const TRIVY_UNSUPPORTED: [&str; 6] = [
    "bottlerocket",
    "centos-stream",
    "coreos",
    "fedora",
    "none",
    "opensuse",
];

/// Parses a report of either scanner.
pub(super) fn parse(bytes: &[u8]) -> Result<Report, Notice> {
    let parsed = if bytes.starts_with(b"{") {
        serde_json::from_slice::<Document>(bytes)
    } else {
        serde_json::from_str(&decode(bytes))
    };
    let document = parsed.map_err(|error| Notice::Malformed {
        line: error.line(),
        column: error.column(),
    })?;
    let unsupported_os = document.unsupported_os();
    let (name, version, time, mut report) = match document {
        // Trivy omits `Results` if it finds no packages.
        Document {
            schema_version: Some(2),
            artifact_name: Some(_),
            trivy,
            created_at,
            results,
            ..
        } => ("Trivy", trivy.version, created_at, results.0),
        Document {
            matches: Some(matches),
            descriptor: Some(tool),
            ..
        } => ("Grype", tool.version, tool.timestamp, matches.0),
        _ => return Err(Notice::UnknownFormat),
    };
    report.keep_most_severe();
    report.unsupported_os = unsupported_os;
    report.scanner = format!("{name} {}", version.0).trim_end().to_owned();
    if let Ok(time) = DateTime::parse_from_rfc3339(&time.0) {
        report.scanned_at = time.to_utc().to_rfc3339_opts(SecondsFormat::Secs, true);
    }
    Ok(report)
}

/// The top-level fields of both formats.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Document {
    schema_version: Option<u64>,
    artifact_name: Option<Text>,
    trivy: Tool,
    created_at: Text,
    results: Folded<TrivyResult>,
    #[serde(rename = "matches")]
    matches: Option<Folded<GrypeMatch>>,
    #[serde(rename = "descriptor")]
    descriptor: Option<Tool>,
    metadata: Option<TrivyMetadata>,
    #[serde(rename = "distro")]
    distro: Option<System>,
    #[serde(rename = "alertsByPackage")]
    alerts: Folded<GrypeAlerts>,
}

impl Document {
    fn unsupported_os(&self) -> Option<String> {
        let trivy = self.metadata.as_ref().and_then(|it| it.os.as_ref());
        let trivy = trivy.filter(|it| it.is_expired || TRIVY_UNSUPPORTED.contains(&&*it.name.0));
        let system = trivy.or(self.distro.as_ref().filter(|_| self.alerts.0))?;
        Some(match system.name.0.as_str() {
            "" | "none" => "unknown".to_owned(),
            name => format!("{name} {}", system.version.0).trim_end().to_owned(),
        })
    }
}

#[derive(Deserialize)]
struct TrivyMetadata {
    #[serde(rename = "OS")]
    os: Option<System>,
}

/// An operating system. The aliases are Trivy's names.
#[derive(Default, Deserialize)]
#[serde(default)]
struct System {
    #[serde(alias = "Family")]
    name: Text,
    #[serde(alias = "Name")]
    version: Text,
    #[serde(rename = "EOSL")]
    is_expired: bool,
}

/// The alerts of a package, or one of them. Their total is whether a distribution has expired.
#[derive(Default, Deserialize)]
#[serde(default)]
struct GrypeAlerts {
    r#type: Text,
    alerts: Folded<GrypeAlerts>,
}

impl Fold for GrypeAlerts {
    type Total = bool;

    fn add_to(self, is_expired: &mut bool) {
        *is_expired |= self.alerts.0 || self.r#type.0 == "distro-eol";
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Tool {
    #[serde(alias = "Version")]
    version: Text,
    timestamp: Text,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct TrivyResult {
    target: Text,
    vulnerabilities: Folded<TrivyVulnerability>,
}

impl Fold for TrivyResult {
    type Total = Report;

    fn add_to(self, total: &mut Report) {
        let mut report = self.vulnerabilities.0;
        for finding in &mut report.findings {
            finding.target.clone_from(&self.target.0);
        }
        total.merge(report);
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TrivyVulnerability {
    #[serde(rename = "VulnerabilityID")]
    id: String,
    severity: Text,
    pkg_name: Text,
    installed_version: Text,
    fixed_version: Text,
    title: Text,
    #[serde(rename = "PrimaryURL")]
    url: Option<String>,
    #[serde(rename = "VendorIDs", default)]
    aliases: Folded<Alias>,
}

/// Another ID of a vulnerability. Trivy writes only the ID, and Grype an object.
#[derive(Deserialize)]
#[serde(untagged)]
enum Alias {
    Id(String),
    Rated { id: Text, severity: Text },
}

impl Fold for Alias {
    type Total = BTreeMap<String, Severity>;

    fn add_to(self, aliases: &mut Self::Total) {
        let (id, severity) = match self {
            Self::Id(id) => (shorten(&id), Severity::Unknown),
            Self::Rated { id, severity } => (id.0, Severity::parse(&severity.0)),
        };
        if !id.is_empty() && (is_cve(&id) || aliases.len() < ALIASES_MAX) {
            let known = aliases.entry(id).or_insert(severity);
            *known = severity.min(*known);
        }
    }
}

fn is_cve(id: &str) -> bool {
    id.starts_with("CVE-")
}

impl Fold for TrivyVulnerability {
    type Total = Report;

    fn add_to(self, total: &mut Report) {
        total.merge(Report::from(Finding {
            severity: Severity::parse(&self.severity.0),
            id: shorten(&self.id),
            package: self.pkg_name.0,
            installed: self.installed_version.0,
            fixed: self.fixed_version.0,
            title: self.title.0,
            target: String::new(),
            url: link(self.url),
            aliases: self.aliases.0.into_keys().take(ALIASES_MAX).collect(),
        }));
    }
}

#[derive(Deserialize)]
struct GrypeMatch {
    vulnerability: GrypeVulnerability,
    artifact: GrypePackage,
    #[serde(rename = "relatedVulnerabilities", default)]
    related: Folded<Alias>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct GrypeVulnerability {
    id: String,
    severity: Text,
    description: Text,
    data_source: Option<String>,
    fix: Option<GrypeFix>,
    #[serde(default)]
    advisories: Folded<Alias>,
}

#[derive(Deserialize)]
struct GrypeFix {
    #[serde(default)]
    versions: Folded<Text>,
}

#[derive(Deserialize)]
struct GrypePackage {
    name: Text,
    version: Text,
    #[serde(default)]
    locations: Folded<GrypeLocation>,
}

#[derive(Deserialize)]
struct GrypeLocation {
    path: Text,
}

impl Fold for GrypeLocation {
    type Total = Option<String>;

    fn add_to(self, first: &mut Option<String>) {
        first.get_or_insert(self.path.0);
    }
}

impl Fold for GrypeMatch {
    type Total = Report;

    /// Adds a finding for each CVE of an advisory, so that allowing one does not allow the others.
    fn add_to(self, total: &mut Report) {
        let (vulnerability, artifact, mut ids) =
            (self.vulnerability, self.artifact, self.related.0);
        let id = shorten(&vulnerability.id);
        let severity = Severity::parse(&vulnerability.severity.0);
        ids.extend(vulnerability.advisories.0);
        // A distribution's rating of a CVE replaces the general one.
        ids.insert(id.clone(), severity);
        let (mut found, mut aliases): (Vec<_>, Vec<_>) =
            ids.into_iter().partition(|it| is_cve(&it.0));
        if found.is_empty() {
            aliases.retain(|it| it.0 != id);
            found.push((id, severity));
        }
        let fixed = vulnerability.fix.map(|fix| shorten(&fix.versions.0));
        let finding = Finding {
            severity,
            id: String::new(),
            package: artifact.name.0,
            installed: artifact.version.0,
            fixed: fixed.unwrap_or_default(),
            title: vulnerability.description.0,
            target: artifact.locations.0.unwrap_or_default(),
            url: link(vulnerability.data_source),
            aliases: aliases.into_iter().map(|it| it.0).collect(),
        };
        for (id, own) in found {
            total.merge(Report::from(Finding {
                severity: severity.min(own),
                id,
                ..finding.clone()
            }));
        }
    }
}

fn link(text: Option<String>) -> Option<String> {
    let url = Url::parse(&text.filter(|text| text.len() <= URL_BYTES_MAX)?).ok()?;
    matches!(url.scheme(), "http" | "https").then(|| url.into())
}

/// One line of bounded length.
fn shorten(text: &str) -> String {
    let mut characters = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    let mut short: String = characters.by_ref().take(FIELD_CHARS_MAX).collect();
    if characters.next().is_some() {
        short.push('…');
    }
    short
}

/// A shortened string, which is empty if the field is missing or null.
#[derive(Default, Deserialize)]
#[serde(from = "Option<String>")]
pub(super) struct Text(pub(super) String);

impl From<Option<String>> for Text {
    fn from(text: Option<String>) -> Self {
        Self(shorten(&text.unwrap_or_default()))
    }
}

impl Fold for Text {
    type Total = String;

    fn add_to(self, list: &mut String) {
        if list.is_empty() {
            *list = self.0;
        } else if list.len() <= FIELD_CHARS_MAX {
            list.extend([", ", self.0.as_str()]);
        }
    }
}

/// An item of a list that is summarized instead of stored.
pub(super) trait Fold {
    type Total: Default;

    fn add_to(self, total: &mut Self::Total);
}

/// The summary of a list of `T`. Go encodes an empty list as null.
pub(super) struct Folded<T: Fold>(pub(super) T::Total);

impl<T: Fold> Default for Folded<T> {
    fn default() -> Self {
        Self(T::Total::default())
    }
}

impl<'de, T: Fold + Deserialize<'de>> Deserialize<'de> for Folded<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Folder(PhantomData))
    }
}

struct Folder<T>(PhantomData<T>);

impl<'de, T: Fold + Deserialize<'de>> Visitor<'de> for Folder<T> {
    type Value = Folded<T>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(Folded::default())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let mut total = T::Total::default();
        while let Some(item) = items.next_element::<T>()? {
            item.add_to(&mut total);
        }
        Ok(Folded(total))
    }
}
