//! Limits of listings and of the untrusted content that they show.

use std::num::NonZeroUsize;
use std::time::Duration;

/// Items per page, by default and at most.
pub(crate) const PAGE_DEFAULT: usize = 50;
pub const PAGE_MAX: usize = 500;

/// Items per page for the CLI, which follows the cursors. Each page scans the whole list.
pub(super) const BULK_PAGE_MAX: usize = 5_000;

/// Bytes of a filter or search: enough for the longest name with a tag and a digest.
pub(crate) const QUERY_BYTES_MAX: usize = 600;

/// Hexadecimal digits from which a search also matches digests.
pub(crate) const DIGEST_DIGITS_MIN: usize = 6;

/// Queries that run concurrently, and how long another waits for its turn.
pub(super) const QUERIES_MAX: usize = 2;
pub(super) const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

/// Days before today that a usage report covers by default.
pub(super) const USAGE_DAYS: u64 = 30;

/// Rows that a scan holds in memory.
pub(super) const SCAN_ROWS: usize = 1_024;

/// Images of one query about vulnerabilities whose use is looked up one by one.
pub(super) const USE_LOOKUPS_MAX: usize = 1_000;

/// Distinct sets of findings that an overview collects before it counts their findings.
pub(super) const FINDING_SETS_MAX: usize = 8_192;

/// Time for reading the sizes or the last pulls by which a list is sorted, in milliseconds.
pub(super) const SORT_TIMEOUT_MS: u64 = 30_000;

/// Manifest bytes that are parsed for one row of a listing. Beyond them, its size is unknown.
pub(super) const SUMMARY_BYTES_MAX: u64 = 256 * 1024;

/// Largest config blob that is parsed, and largest manifest whose source is shown.
pub(crate) const DOCUMENT_BYTES_MAX: u64 = 1024 * 1024;

/// Concurrent reads from the object store for one page, and how long the page waits for them.
pub(super) const STORE_READS: usize = 16;
pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// Characters shown of a name, such as a media type, and of a value, such as a label's.
pub(super) const NAME_CHARS_MAX: usize = 128;
pub(super) const VALUE_CHARS_MAX: usize = 2_000;

/// Entries shown of each list in an artifact's details.
pub(super) const ENTRIES_MAX: usize = 200;

/// Indexes that are searched for the platform and the attestations of a manifest.
pub(super) const PARENTS_MAX: usize = 16;

/// Predicate types shown for one attestation.
pub(super) const PREDICATE_TYPES_MAX: usize = 8;

/// Images in an export of a search.
pub(super) const EXPORT_MAX: usize = 100_000;

/// Levels of attachments and of nested indexes that are followed.
pub(super) const DEPTH_MAX: u8 = 3;

/// Referrers that one query examines, and the total size of their manifests.
pub(super) const REFERRERS_MAX: usize = 5_000;
pub(super) const REFERRER_BYTES_MAX: u64 = 32 * 1024 * 1024;

/// Vulnerability reports shown for one artifact.
pub(super) const REPORTS_MAX: usize = 16;

pub(super) const PLATFORMS_CACHED: NonZeroUsize = NonZeroUsize::new(10_000).unwrap();
pub(super) const REPORTS_CACHED: NonZeroUsize = NonZeroUsize::new(REPORTS_MAX).unwrap();

/// Further tags shown for one image in a listing.
pub(super) const IMAGE_TAGS_MAX: usize = 10;

/// Rows of each list in the overview of vulnerabilities, by default and at most.
pub(super) const OVERVIEW_DEFAULT: usize = 20;
pub const OVERVIEW_MAX: usize = 100_000;

/// Bytes of a chart whose files are shown: its archive, that archive unpacked, and one file.
pub(super) const CHART_BYTES_MAX: u64 = 4 << 20;
pub(super) const CHART_INFLATED_BYTES_MAX: u64 = 32 << 20;
pub(super) const CHART_FILE_BYTES_MAX: u64 = 512 << 10;

/// Bytes of a rendered README. One character of Markdown can become a pair of tags.
pub(super) const CHART_HTML_BYTES_MAX: usize = 2 << 20;

/// Chart archives that a node holds in memory, and the time allowed for unpacking one.
pub(super) const CHARTS_MAX: usize = 4;
pub(super) const CHART_UNPACK_TIMEOUT: Duration = Duration::from_secs(2);

/// Tags of a cached image that its page checks at the upstream.
pub(super) const UPSTREAM_CHECKS_MAX: usize = 8;
