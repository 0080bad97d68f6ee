//! Limits of in-use sources and their reports.

use std::time::Duration;

/// Bytes in the name of a source.
pub(super) const NAME_BYTES_MAX: usize = 128;

/// Repository patterns of a source.
pub(super) const PATTERNS_MAX: usize = 64;

/// Default time without a report after which a source counts as silent.
pub(super) const SILENT_AFTER: Duration = Duration::from_hours(1);

/// Bytes of a report. JSON is parsed as it arrives, and only its references are kept.
pub(crate) const REPORT_BYTES_MAX: u64 = 2 << 30;

/// Bytes of a report that is read whole: a list of references, or UTF-16.
pub(super) const TEXT_BYTES_MAX: u64 = 128 << 20;

/// Bytes of one JSON string, which the parser buffers. Kubernetes objects are smaller than this.
pub(super) const STRING_BYTES_MAX: usize = 4 << 20;

/// Bytes of one image reference.
pub(super) const REFERENCE_BYTES_MAX: usize = 1_024;

/// Workloads that are recorded for one image, and bytes in the name of each.
pub(super) const WORKLOADS_MAX: usize = 5;
pub(super) const WORKLOAD_BYTES_MAX: usize = 200;

/// Repositories that are read at a time.
pub(super) const REPOSITORIES_PER_PAGE: usize = 1_000;

/// Reports that a node receives over HTTP concurrently, and the time that one may take to arrive.
pub const REPORTS_MAX: usize = 4;
pub const REPORT_TIMEOUT: Duration = Duration::from_mins(10);

/// Reported images in the trash that a response names.
pub(super) const TRASHED_MAX: usize = 20;

/// Repositories for which the workloads of one image are recorded.
pub(super) const ATTRIBUTED_MAX: usize = 16;

/// Objects without readable images that a report names, and bytes in the description of each.
pub(super) const UNREAD_MAX: usize = 20;
pub(super) const UNREAD_BYTES_MAX: usize = 400;

/// Images in one Kubernetes object.
pub(super) const OBJECT_IMAGES_MAX: usize = 10_000;

/// Digests that one command of a report adds or removes.
pub(super) const DIGESTS_PER_COMMAND: usize = 512;

/// The leader searches the trash for images in use at most this often, and waits this many times
/// as long as the last search took.
pub(super) const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const SEARCH_PAUSE_FACTOR: u32 = 50;
