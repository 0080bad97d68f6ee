//! The output of `trivy --format json` and `grype --output json`.
//!
//! Lists are folded while they are parsed, so memory does not grow with their length.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, SecondsFormat};
use roadstead_cluster::scans;
use roadstead_config::text::decode;
use serde::Deserialize;
use url::Url;

use super::folding::{Fold, Folded, Text, shorten};
use super::limits::{ALIASES_MAX, DISTINCT_FINDINGS_MAX, URL_BYTES_MAX};
use super::{Finding, Notice, Report, Severity};

/// Operating systems that Trivy recognizes, but for which it has no vulnerability data.
const TRIVY_UNSUPPORTED: [&str; 6] = [
    "bottlerocket",
    "centos-stream",
    "coreos",
    "fedora",
    "none",
    "opensuse",
];

/// Occurs in the ID of each advisory of SUSE and openSUSE.
pub const SUSE_ADVISORY: &str = "SUSE-";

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
    let (unsupported_os, is_end_of_life) = (document.unsupported_os(), document.is_end_of_life());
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
    (report.unsupported_os, report.is_end_of_life) = (unsupported_os, is_end_of_life);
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
    fn is_end_of_life(&self) -> bool {
        let trivy = self.metadata.as_ref().and_then(|it| it.os.as_ref());
        // Without a version, Grype's alert may be about any release of the distribution.
        let grype = self.distro.as_ref().filter(|it| !it.version.0.is_empty());
        trivy.is_some_and(|it| it.is_expired) || grype.is_some() && self.alerts.0
    }

    fn unsupported_os(&self) -> Option<String> {
        let trivy = self.metadata.as_ref().and_then(|it| it.os.as_ref());
        let trivy = trivy.filter(|it| {
            // Trivy has no data for Debian's testing and unstable, which it calls `forky/sid`.
            let is_unreleased = it.name.0 == "debian" && it.version.0.ends_with("sid");
            it.is_expired || is_unreleased || TRIVY_UNSUPPORTED.contains(&&*it.name.0)
        });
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
    class: Text,
    packages: Option<Folded<TrivyPackage>>,
    vulnerabilities: Folded<TrivyVulnerability>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct TrivyPackage {
    name: Text,
    src_name: Text,
}

impl Fold for TrivyPackage {
    type Total = BTreeSet<(String, String)>;

    fn add_to(self, sources: &mut Self::Total) {
        let (name, source) = (self.name.0, self.src_name.0);
        if !source.is_empty() && source != name && sources.len() < DISTINCT_FINDINGS_MAX {
            sources.insert((name, source));
        }
    }
}

impl Fold for TrivyResult {
    type Total = Report;

    fn add_to(self, total: &mut Report) {
        let mut report = self.vulnerabilities.0;
        for finding in &mut report.findings {
            finding.target.clone_from(&self.target.0);
        }
        let is_listed = self.packages.is_some() || report.findings.is_empty();
        report.omits_sources = self.class.0 == "os-pkgs" && !is_listed;
        report.sources = self.packages.unwrap_or_default().0;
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
    description: Option<String>,
    #[serde(default)]
    references: Folded<Link>,
}

/// The total of a list of links is the CVEs that they name.
#[derive(Deserialize)]
struct Link(String);

impl Fold for Link {
    type Total = BTreeSet<String>;

    fn add_to(self, cves: &mut Self::Total) {
        let room = DISTINCT_FINDINGS_MAX.saturating_sub(cves.len());
        cves.extend(cves_in(&self.0).take(room));
    }
}

fn cves_in(text: &str) -> impl Iterator<Item = String> {
    text.split("CVE-").skip(1).filter_map(|rest| {
        let (year, rest) = rest.split_once('-')?;
        let sequence = rest.split(|it: char| !it.is_ascii_digit()).next()?;
        let id = shorten(&format!("CVE-{year:.5}-{sequence:.10}"));
        scans::Query::new(&id).is_cve().then_some(id)
    })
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

    /// For SUSE, Trivy reports the advisory, and only its links or its description name the CVEs.
    fn add_to(self, total: &mut Report) {
        let mut finding = Finding {
            severity: Severity::parse(&self.severity.0),
            id: shorten(&self.id),
            package: self.pkg_name.0,
            installed: self.installed_version.0,
            fixed: self.fixed_version.0,
            title: self.title.0,
            target: String::new(),
            url: link(self.url),
            aliases: self.aliases.0.into_keys().take(ALIASES_MAX).collect(),
        };
        let mut cves = self.references.0;
        let is_advisory = finding.id.contains(SUSE_ADVISORY);
        if is_advisory && cves.is_empty() {
            Link(self.description.unwrap_or_default()).add_to(&mut cves);
        }
        if !is_advisory || cves.is_empty() {
            return total.merge(finding.into());
        }
        finding.aliases.push(finding.id.clone());
        for id in cves {
            total.merge(Report::from(Finding {
                id,
                ..finding.clone()
            }));
        }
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
    #[serde(default)]
    upstreams: Folded<GrypeUpstream>,
    purl: Text,
}

#[derive(Deserialize)]
struct GrypeUpstream {
    name: Text,
}

impl Fold for GrypeUpstream {
    type Total = Vec<String>;

    fn add_to(self, names: &mut Vec<String>) {
        if !self.name.0.is_empty() && names.len() < ALIASES_MAX {
            names.push(self.name.0);
        }
    }
}

/// Returns `GROUP:ARTIFACT`, by which advisories and Trivy name a Java package.
fn maven_name(purl: &str) -> Option<String> {
    let path = purl.strip_prefix("pkg:maven/")?.split(['@', '?']).next()?;
    Some(path.replace('/', ":"))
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
        let sources = artifact.upstreams.0.into_iter();
        let sources = sources.chain(maven_name(&artifact.purl.0));
        total.merge(Report {
            sources: sources.map(|it| (finding.package.clone(), it)).collect(),
            ..Report::default()
        });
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
