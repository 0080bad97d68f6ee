//! Bounds of the worker.

use std::time::Duration;

/// Images that one worker scans at a time.
pub(crate) const CONCURRENCY_MAX: i64 = 64;

/// The first and the longest delay before a failed request is repeated.
pub(super) const RETRY_MIN: Duration = Duration::from_millis(250);
pub(super) const RETRY_MAX: Duration = Duration::from_secs(10);

/// Attempts of a download or a submission while the registry is unavailable.
pub(super) const ATTEMPTS_MAX: u32 = 8;

/// How long the registry may take to send the next part of a response.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(180);

/// How long a request for a job may take, including its wait for one.
pub(super) const LEASE_TIMEOUT: Duration = Duration::from_secs(30);

/// Redirects that a download follows.
pub(super) const REDIRECTS_MAX: usize = 5;

/// How long a stopping worker tries to return a job.
pub(super) const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// The delay between requests of a worker whose database is outdated.
pub(super) const OUTDATED_DELAY: Duration = Duration::from_secs(5);

/// Compressed bytes of one image or database.
pub(super) const DOWNLOAD_BYTES_MAX: u64 = 64 << 30;

/// The largest config that is read. A larger one is assumed to describe a file system.
pub(super) const CONFIG_BYTES_MAX: u64 = 64 << 20;

/// Bytes that a scanner may write. A report that is too large to submit is reduced.
pub(super) const OUTPUT_BYTES_MAX: u64 = 1 << 30;

/// How long the scan of the built-in test image may take.
pub(super) const SELF_TEST_TIMEOUT: Duration = Duration::from_secs(120);

/// The delay between requests for jobs while the slot for retries is busy.
pub(super) const BUSY_DELAY: Duration = Duration::from_secs(1);

/// Bytes that are kept of the end of a program's error output.
pub(super) const ERROR_BYTES_MAX: usize = 4 << 10;

/// How long an update of the database may take.
pub(super) const UPDATE_TIMEOUT: Duration = Duration::from_secs(3_600);

/// How long jobs wait for an update that the registry has requested.
pub(super) const UPDATE_WAIT: Duration = Duration::from_secs(60);

/// The time between downloads of Trivy's database from its publisher, who builds it this often.
pub(super) const DOWNLOAD_INTERVAL: Duration = Duration::from_hours(6);

/// The longest delay before a failed update is repeated.
pub(super) const UPDATE_RETRY_MAX: Duration = Duration::from_secs(60);

/// Failed updates in a row that are not reported. Their retries outlast the restart of a node.
pub(super) const UPDATE_FAILURES_MAX: u32 = 8;

/// How long the scanner may take to print its version.
pub(super) const VERSION_TIMEOUT: Duration = Duration::from_secs(60);

/// Bytes that are read of a long file name in a layer.
pub(super) const NAME_BYTES_MAX: u64 = 8 << 10;
