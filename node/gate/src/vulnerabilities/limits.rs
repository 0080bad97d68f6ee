//! Bounds on vulnerability reports.

/// The largest report that is parsed.
pub const REPORT_BYTES_MAX: u64 = 32 << 20;
/// The largest SBOM that is parsed. Its download must fit the memory budget of responses.
pub(super) const SBOM_BYTES_MAX: u64 = 64 << 20;
/// The largest manifest of a report.
pub(super) const MANIFEST_BYTES_MAX: u64 = 64 << 10;
/// Reports and SBOMs that a node holds in memory at a time.
pub(super) const CONCURRENT_REPORTS_MAX: usize = 2;
/// Findings that are listed. All are counted.
pub(super) const FINDINGS_MAX: usize = 1000;
/// Distinct findings at which a report is too large for a verdict.
pub(super) const DISTINCT_FINDINGS_MAX: usize = 100_000;
/// Advisories that are kept for one finding.
pub(super) const ALIASES_MAX: usize = 32;
/// Packages of an SBOM that are listed. All are counted.
pub(super) const PACKAGES_MAX: usize = 5_000;
/// Characters that are kept of each field.
pub(super) const FIELD_CHARS_MAX: usize = 200;
/// Longer links are dropped.
pub(super) const URL_BYTES_MAX: usize = 1024;

/// How long rules ignore the end of life of an image that was scanned before it.
pub(super) const END_OF_LIFE_GRACE_DAYS: u64 = 30;
