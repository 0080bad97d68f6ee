//! The output of `trivy --format json` and `grype --output json`.
//!
//! Lists are folded while they are parsed, so memory does not grow with their length.

use std::fmt;
use std::marker::PhantomData;

use chrono::{DateTime, SecondsFormat};
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use url::Url;

use super::limits::{FIELD_CHARS_MAX, URL_BYTES_MAX};
use super::{Finding, Notice, Report, Severity};
use crate::config::text::decode;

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
        }));
    }
}

#[derive(Deserialize)]
struct GrypeMatch {
    vulnerability: GrypeVulnerability,
    artifact: GrypePackage,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct GrypeVulnerability {
    id: String,
    severity: Text,
    description: Text,
    data_source: Option<String>,
    fix: Option<GrypeFix>,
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

    fn add_to(self, total: &mut Report) {
        let Self {
            vulnerability,
            artifact,
        } = self;
        total.merge(Report::from(Finding {
            severity: Severity::parse(&vulnerability.severity.0),
            id: shorten(&vulnerability.id),
            package: artifact.name.0,
            installed: artifact.version.0,
            fixed: vulnerability
                .fix
                .map(|fix| shorten(&fix.versions.0))
                .unwrap_or_default(),
            title: vulnerability.description.0,
            target: artifact.locations.0.unwrap_or_default(),
            url: link(vulnerability.data_source),
        }));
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
