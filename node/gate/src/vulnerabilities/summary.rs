//! Condenses the report of a leased job into the summary that the cluster replicates.

use roadstead_cluster::scans;
use roadstead_proto::rpc::scans::{self as rpc, Summary};
use sha2::{Digest, Sha256};

use super::limits::DISTINCT_FINDINGS_MAX;
use super::{Counts, Notice, Severity, parse};

/// What a verdict records besides its findings.
#[derive(Debug, Clone, Copy, Default)]
pub struct Recording<'a> {
    /// The scanner of the lease. A stored lease may name none, and then gets no aliases or packages.
    pub scanner: Option<&'a str>,
    pub has_sources: bool,
    /// What the worker has found in the image's SBOM.
    pub lacks_packages: bool,
    /// From when a reported end of life counts, in Unix milliseconds. `None` records no finding.
    pub end_of_life: Option<u64>,
}

/// Returns the summary of a report, or why the report is unusable. A summary omits no finding.
pub fn summarize(content: &[u8], recording: Recording<'_>) -> Result<Summary, String> {
    let mut report = parse(content).map_err(|notice| match notice {
        Notice::Malformed { line, column } => {
            format!("the scanner's report is malformed at line {line}, column {column}")
        }
        _ => "the scanner's output is not a Trivy or Grype report".to_owned(),
    })?;
    let grace_until_unix_ms = match recording.end_of_life {
        Some(start) if report.is_end_of_life => {
            report.add_end_of_life();
            start
        }
        _ => 0,
    };
    if recording.has_sources {
        for (package, source) in &report.sources {
            report.details.add_name(package, source);
        }
    }
    let encoded = scans::encode(&report.distinct)
        .filter(|_| report.distinct.len() < DISTINCT_FINDINGS_MAX)
        .and_then(|summary| match recording.scanner {
            None => Some(summary),
            Some(scanner) => report.details.encode(Summary {
                kind: scanner.to_owned(),
                unsupported_os: report.unsupported_os.clone().unwrap_or_default(),
                has_sources: recording.has_sources && !report.omits_sources,
                lacks_packages: recording.lacks_packages,
                ..summary
            }),
        })
        .ok_or("the scanner's report has too many findings to record")?;
    let listed = (&report.scanner, &report.counts, &report.findings);
    let hash = Sha256::new()
        .chain_update(serde_json::to_vec(&listed).map_err(|error| error.to_string())?)
        .chain_update(&encoded.cves)
        .chain_update(&encoded.others)
        .chain_update(&encoded.kind)
        .chain_update(&encoded.aliases)
        .chain_update(&encoded.packages)
        .chain_update(&encoded.unsupported_os)
        .chain_update(if encoded.has_sources { "sources" } else { "" })
        .chain_update(if encoded.lacks_packages { "empty" } else { "" })
        .finalize();
    let narrow = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
    let counts = report.counts.by_severity().into_iter().rev();
    Ok(Summary {
        counts: counts.map(|(_, count)| narrow(count)).collect(),
        fixable: narrow(report.fixable),
        fingerprint: u64::from_be_bytes(std::array::from_fn(|index| hash[index])),
        scanner: report.scanner,
        grace_until_unix_ms,
        ..encoded
    })
}

/// Reads the counts of a response, whose summary has no findings.
impl From<&Summary> for Counts {
    fn from(summary: &Summary) -> Self {
        let count = |severity: rpc::Severity| {
            let count = summary.counts.get(severity as usize);
            count.copied().map_or(0, u64::from)
        };
        Self {
            critical: count(rpc::Severity::Critical),
            high: count(rpc::Severity::High),
            medium: count(rpc::Severity::Medium),
            low: count(rpc::Severity::Low),
            unknown: count(rpc::Severity::Unknown),
        }
    }
}

impl From<Severity> for rpc::Severity {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Critical => Self::Critical,
            Severity::High => Self::High,
            Severity::Medium => Self::Medium,
            Severity::Low => Self::Low,
            Severity::Unknown => Self::Unknown,
        }
    }
}

impl From<rpc::Severity> for Severity {
    fn from(severity: rpc::Severity) -> Self {
        match severity {
            rpc::Severity::Critical => Self::Critical,
            rpc::Severity::High => Self::High,
            rpc::Severity::Medium => Self::Medium,
            rpc::Severity::Low => Self::Low,
            rpc::Severity::Unknown => Self::Unknown,
        }
    }
}
