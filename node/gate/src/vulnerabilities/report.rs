//! A report, independent of the scanner that wrote it.

use std::collections::BTreeSet;

use roadstead_cluster::scans;
use roadstead_proto::rpc::scans::Summary;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::limits::{DISTINCT_FINDINGS_MAX, FINDINGS_MAX};

/// The result of one vulnerability scan.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct Report {
    /// The scanner's name and version.
    pub scanner: String,
    /// The time of the scan in RFC 3339 format, or empty.
    pub(crate) scanned_at: String,
    pub counts: Counts,
    /// The most severe findings, in descending order.
    pub findings: Vec<Finding>,
    /// Findings that are counted but not listed.
    pub omitted: u64,
    /// The operating system, if it is past its end of life or the scanner has no data for it.
    pub unsupported_os: Option<String>,
    /// Whether `unsupported_os` is past its end of life.
    #[serde(skip)]
    pub(super) is_end_of_life: bool,
    /// The number of findings that have a fix.
    #[serde(skip)]
    pub(crate) fixable: u64,
    /// What a verdict records of all findings, listed or not.
    #[serde(skip)]
    pub(crate) distinct: BTreeSet<scans::Finding>,
    #[serde(skip)]
    pub(crate) details: scans::Details,
    /// Packages with findings, each with the name of its source.
    #[serde(skip)]
    pub(crate) sources: BTreeSet<(String, String)>,
    /// Whether the report does not list the packages of the operating system, and so their sources.
    #[serde(skip)]
    pub(super) omits_sources: bool,
}

/// The number of findings of each severity.
#[derive(
    Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
pub struct Counts {
    pub critical: u64,
    pub high: u64,
    pub(crate) medium: u64,
    pub(crate) low: u64,
    pub(crate) unknown: u64,
}

/// The scanner's rating. Grype's "negligible" counts as low.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Critical,
    High,
    Medium,
    Low,
    Unknown,
}

/// One vulnerability in one package.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
pub struct Finding {
    pub severity: Severity,
    pub id: String,
    pub package: String,
    /// The installed version.
    pub installed: String,
    /// The versions with a fix, or empty.
    pub fixed: String,
    pub title: String,
    /// Where the scanner found the package.
    pub target: String,
    /// An HTTP or HTTPS link to the advisory.
    pub url: Option<String>,
    /// The advisories that cover it, such as a GHSA or a DSA.
    pub aliases: Vec<String>,
}

impl Report {
    /// Returns what a verdict knows, for an image whose report is not stored.
    pub fn of_verdict(verdict: &Summary) -> Self {
        let mut report = Self::default();
        scans::for_each_finding(verdict, |id, severity, is_fixable| {
            report.counts.add(severity.into(), 1);
            report.findings.push(Finding {
                severity: severity.into(),
                id: id.to_string(),
                package: String::new(),
                installed: String::new(),
                fixed: if is_fixable { "a later version" } else { "" }.to_owned(),
                title: String::new(),
                target: String::new(),
                url: None,
                aliases: Vec::new(),
            });
        });
        report.keep_most_severe();
        report.scanner.clone_from(&verdict.scanner);
        report.unsupported_os = Some(verdict.unsupported_os.clone()).filter(|it| !it.is_empty());
        report
    }

    /// Adds the finding that stands for the advisories which are no longer published. It is fixable,
    /// or a rule with `fixable` would admit every such image.
    pub(super) fn add_end_of_life(&mut self) {
        let Some(system) = self.unsupported_os.clone().filter(|_| self.is_end_of_life) else {
            return;
        };
        let (package, installed) = system.split_once(' ').unwrap_or((&system, ""));
        self.merge(Self::from(Finding {
            severity: Severity::Critical,
            id: scans::END_OF_LIFE.to_owned(),
            package: package.to_owned(),
            installed: installed.to_owned(),
            fixed: "a supported release".to_owned(),
            title: "The operating system is past its end of life".to_owned(),
            target: String::new(),
            url: None,
            aliases: Vec::new(),
        }));
        self.keep_most_severe();
    }

    /// Counts each vulnerability once, as a verdict does, although it is listed for each package.
    pub(super) fn count_once(&mut self) {
        let summary = scans::encode(&self.distinct);
        if let Some(summary) = summary.filter(|_| self.distinct.len() < DISTINCT_FINDINGS_MAX) {
            self.counts = Counts::of(&summary);
        }
    }

    /// Adds the findings of `other`, keeping memory bounded.
    pub(crate) fn merge(&mut self, other: Self) {
        for (severity, count) in other.counts.by_severity() {
            self.counts.add(severity, count);
        }
        self.fixable += other.fixable;
        if self.distinct.len() < DISTINCT_FINDINGS_MAX {
            self.distinct.extend(other.distinct);
            self.details.extend(other.details);
        }
        if self.sources.len() < DISTINCT_FINDINGS_MAX {
            self.sources.extend(other.sources);
        } else {
            self.omits_sources |= !other.sources.is_empty();
        }
        self.omits_sources |= other.omits_sources;
        self.findings.extend(other.findings);
        if self.findings.len() >= 2 * FINDINGS_MAX {
            self.keep_most_severe();
        }
    }

    pub(super) fn keep_most_severe(&mut self) {
        self.findings.sort();
        self.findings.truncate(FINDINGS_MAX);
        self.omitted = self.counts.total() - self.findings.len() as u64;
    }
}

impl From<Finding> for Report {
    fn from(finding: Finding) -> Self {
        let mut report = Self::default();
        report.counts.add(finding.severity, 1);
        let is_fixable = !finding.fixed.is_empty();
        report.fixable = is_fixable.into();
        let recorded = scans::Finding {
            id: finding.id.clone(),
            severity: finding.severity.into(),
            is_fixable,
        };
        report
            .details
            .add(&recorded, &finding.package, &finding.aliases);
        report.distinct.insert(recorded);
        report.findings.push(finding);
        report
    }
}

impl Counts {
    /// Counts each vulnerability of a verdict once, at its highest severity.
    pub fn of(verdict: &Summary) -> Self {
        let mut counts = Self::default();
        scans::for_each_finding(verdict, |_, severity, _| counts.add(severity.into(), 1));
        counts
    }

    pub fn total(&self) -> u64 {
        self.by_severity().iter().map(|(_, count)| count).sum()
    }

    pub fn by_severity(&self) -> [(Severity, u64); 5] {
        [
            (Severity::Critical, self.critical),
            (Severity::High, self.high),
            (Severity::Medium, self.medium),
            (Severity::Low, self.low),
            (Severity::Unknown, self.unknown),
        ]
    }

    /// Raises each count to at least that of `other`.
    pub fn raise_to(&mut self, other: &Self) {
        for ((severity, own), (_, theirs)) in
            self.by_severity().into_iter().zip(other.by_severity())
        {
            self.add(severity, theirs.saturating_sub(own));
        }
    }

    pub fn add(&mut self, severity: Severity, count: u64) {
        match severity {
            Severity::Critical => self.critical += count,
            Severity::High => self.high += count,
            Severity::Medium => self.medium += count,
            Severity::Low => self.low += count,
            Severity::Unknown => self.unknown += count,
        }
    }
}

impl Severity {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::High => "high",
            Self::Medium => "medium",
            Self::Low => "low",
            Self::Unknown => "unknown",
        }
    }

    pub(crate) fn parse(text: &str) -> Self {
        match text.to_ascii_lowercase().as_str() {
            "critical" => Self::Critical,
            "high" => Self::High,
            "medium" => Self::Medium,
            "low" | "negligible" => Self::Low,
            _ => Self::Unknown,
        }
    }
}
