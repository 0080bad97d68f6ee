//! Limits of the CLI.

use std::time::Duration;

pub(crate) use roadstead_client::limits::*;
use roadstead_storage::Backoff;

/// Size in bytes from which a freed buffer is returned to the operating system. Manifest buffers
/// reach this size; blob chunks do not.
pub(crate) const LARGE_BUFFER_BYTES: i32 = 1 << 20;

/// Bytes of smaller freed buffers that each allocator arena retains, enough to reuse the chunks of
/// a few uploads.
pub(crate) const FREED_BYTES_KEPT: i32 = 16 << 20;

/// Width of the program's help in characters.
pub(crate) const HELP_COLUMNS: usize = 80;

/// How often an edit of members starts again because another change came first.
pub(crate) const EDIT_RETRIES_MAX: u32 = 30;

/// The delays between those attempts.
pub(crate) const EDIT_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(20), Duration::from_millis(500));

/// Maximum number of affected tags of each kind that a restore lists. The rest are only counted.
pub(crate) const MISSING_SHOWN: usize = 20;

/// Default validity in days of the node certificates that `roadstead cluster certs` issues.
pub(crate) const CERTIFICATE_DAYS: u32 = 365;

/// `roadstead init --update` renews a certificate this many days before it expires.
pub(crate) const RENEWAL_DAYS: u64 = 60;

/// Validity in days of the generated CA, and the maximum for any certificate: ten years.
pub(crate) const CA_DAYS: u32 = 3_650;

/// How often `roadstead cluster drain` checks whether the node has stopped.
pub(crate) const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Number of consecutive failed polls after which a draining node is considered stopped.
pub(crate) const DRAIN_FAILED_POLLS: u32 = 3;

/// How long `roadstead cluster drain` waits: twice the default time that a node may take to
/// announce its shutdown and finish its requests. No test reaches this limit, because it would have
/// to wait this long.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(150);

/// How often `roadstead cluster ok-to-stop --wait` checks the cluster.
pub(crate) const STOP_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long `roadstead cluster ok-to-stop` waits for the members to try new connections. An attempt
/// that is under way and the next one can both time out.
pub(crate) const STOP_LINKS_TIMEOUT: Duration = Duration::from_secs(8);

/// The round trips that those two attempts and the status take in addition.
pub(crate) const STOP_ROUND_TRIPS: u32 = 10;

/// Timeout for the request of `roadstead cluster create-secret`.
pub(crate) const KUBERNETES_TIMEOUT: Duration = Duration::from_secs(30);

/// Bytes of an error response from the Kubernetes API server after which reading stops.
pub(crate) const KUBERNETES_ERROR_BYTES_MAX: usize = 64 << 10;

/// Interval at which `store move --wait` requests the status.
pub(crate) const MOVE_POLL: Duration = Duration::from_millis(250);

/// How long `store move --wait` tolerates a failure that the leader retries.
pub(crate) const MOVE_FAILURE_WAIT: Duration = Duration::from_secs(15);

/// How long `store move --wait` tolerates an election or a restart.
pub(crate) const MOVE_LEADER_WAIT: Duration = Duration::from_secs(60);

/// Maximum size of one export item: the largest manifest with its name.
pub(crate) const EXPORT_ITEM_BYTES_MAX: usize = 5 << 20;

/// How often `garbage-collect` checks whether the node that it started is ready.
pub(crate) const STARTUP_POLL: Duration = Duration::from_millis(50);

/// How long `garbage-collect` waits for a node without a data directory to verify the store.
pub(crate) const VERIFICATION_WAIT: Duration = Duration::from_secs(1800);

/// Maximum size of a password or token that `login` reads from standard input.
pub(crate) const SECRET_BYTES_MAX: u64 = 64 << 10;

/// How often `vulnerabilities scan --wait` checks the scan.
pub(crate) const SCAN_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Maximum size of the list of images that an in-use source reports.
pub(crate) const IN_USE_RESPONSE_BYTES_MAX: usize = 128 << 20;

/// Images of a bundle that are listed by name although the receiver's retention skips them.
pub(crate) const EXPIRED_ROWS_MAX: u64 = 20;

/// How long `site` waits for the other site, which covers an election there.
pub(crate) const SITE_PATIENCE: Duration = Duration::from_secs(15);

/// How often it asks meanwhile.
pub(crate) const SITE_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Bytes in a request of the kubelet to `credential-provider`, which can include annotations.
pub(crate) const PROVIDER_REQUEST_BYTES_MAX: u64 = 1 << 20;
