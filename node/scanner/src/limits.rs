//! Bounds of the worker.

use std::time::Duration;

/// Images that one worker scans at a time.
pub const CONCURRENCY_MAX: i64 = 64;

/// The first and the longest delay before a failed request is repeated.
pub(crate) const RETRY_MIN: Duration = Duration::from_millis(250);
pub(crate) const RETRY_MAX: Duration = Duration::from_secs(10);

/// Attempts of a download or a submission while the registry is unavailable.
pub(crate) const ATTEMPTS_MAX: u32 = 8;

/// How long the registry may take to send the next part of a response.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(180);

/// How long a request for a job may take, including its wait for one.
pub(crate) const LEASE_TIMEOUT: Duration = Duration::from_secs(30);

/// Redirects that a download follows.
pub(crate) const REDIRECTS_MAX: usize = 5;

/// How long a stopping worker tries to return a job.
pub(crate) const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// The delay between requests of a worker whose database is outdated.
pub(crate) const OUTDATED_DELAY: Duration = Duration::from_secs(5);

/// Compressed bytes of one image or database.
pub(crate) const DOWNLOAD_BYTES_MAX: u64 = 64 << 30;

/// The largest config that is read. A larger one is assumed to describe a file system.
pub(crate) const CONFIG_BYTES_MAX: u64 = 64 << 20;

/// Bytes that a scanner may write. A report that is too large to submit is reduced.
pub(crate) const OUTPUT_BYTES_MAX: u64 = 1 << 30;

/// How long the scan of the built-in test image may take.
pub(crate) const SELF_TEST_TIMEOUT: Duration = Duration::from_secs(120);

/// The delay between requests for jobs while the slot for retries is busy.
pub(crate) const BUSY_DELAY: Duration = Duration::from_secs(1);

/// Bytes that are kept of the end of a program's error output.
pub(crate) const ERROR_BYTES_MAX: usize = 4 << 10;

/// How long an update of the database may take.
pub(crate) const UPDATE_TIMEOUT: Duration = Duration::from_secs(3_600);

/// How long jobs wait for an update that the registry has requested.
pub(crate) const UPDATE_WAIT: Duration = Duration::from_secs(60);

/// The time between downloads of Trivy's database from its publisher, who builds it this often.
pub(crate) const DOWNLOAD_INTERVAL: Duration = Duration::from_hours(6);

/// The longest delay before a failed update is repeated.
pub(crate) const UPDATE_RETRY_MAX: Duration = Duration::from_secs(60);

/// Failed updates in a row that are not reported. Their retries outlast the restart of a node.
pub(crate) const UPDATE_FAILURES_MAX: u32 = 8;

/// How long the scanner may take to print its version.
pub(crate) const VERSION_TIMEOUT: Duration = Duration::from_secs(60);

/// Bytes that are read of a long file name in a layer.
pub(crate) const NAME_BYTES_MAX: u64 = 8 << 10;
