//! Condenses the report of a leased job into the summary that the cluster replicates.

use roadstead_cluster::scans;
use roadstead_proto::rpc::scans::{self as rpc, Summary};
use sha2::{Digest, Sha256};

use super::limits::DISTINCT_FINDINGS_MAX;
use super::{Counts, Notice, Severity, parse};

/// Returns the summary of a report, or why the report is unusable. A summary omits no finding.
///
/// `scanner` is that of the lease. Leases name it from the feature level that can store details.
pub(crate) fn summarize(content: &[u8], scanner: Option<&str>) -> Result<Summary, String> {
    let report = parse(content).map_err(|notice| match notice {
        Notice::Malformed { line, column } => {
            format!("the scanner's report is malformed at line {line}, column {column}")
        }
        _ => "the scanner's output is not a Trivy or Grype report".to_owned(),
    })?;
    let encoded = scans::encode(&report.distinct)
        .filter(|_| report.distinct.len() < DISTINCT_FINDINGS_MAX)
        .and_then(|summary| match scanner {
            None => Some(summary),
            Some(scanner) => report.details.encode(Summary {
                kind: scanner.to_owned(),
                unsupported_os: report.unsupported_os.clone().unwrap_or_default(),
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
        .finalize();
    let narrow = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
    let counts = report.counts.by_severity().into_iter().rev();
    Ok(Summary {
        counts: counts.map(|(_, count)| narrow(count)).collect(),
        fixable: narrow(report.fixable),
        fingerprint: u64::from_be_bytes(std::array::from_fn(|index| hash[index])),
        scanner: report.scanner,
        ..encoded
    })
}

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
        Self::parse(severity.as_str_name())
    }
}
