//! Limits of the web UI and the JSON API.

use std::time::Duration;

/// Maximum number of audit log search windows that one page of the UI examines.
pub(crate) const AUDIT_WINDOWS_MAX: usize = 10;

/// Audit entries that the UI reads at a time, and the number of such reads for one page.
pub(crate) const AUDIT_ENTRIES_PER_READ: usize = 500;

pub(crate) const AUDIT_READS_MAX: usize = 40;

/// Repositories in which the UI looks up a blocked image.
pub(crate) const BLOCKED_HOLDERS_MAX: usize = 100;

/// Maximum size of a request to the JSON API, in bytes.
pub(crate) const API_BODY_BYTES_MAX: usize = 1 << 20;

/// Maximum size of an authenticated user's form, in bytes. The largest description fits even if every
/// byte is a line break, which a browser sends as six.
pub(crate) const FORM_BYTES_MAX: usize = 256 << 10;

/// Time in which a client must send the body of a request to the JSON API.
pub(crate) const API_BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum lifetime of a robot's secret in the JSON API, which is also that of the UI's form. It
/// keeps the expiry time within the integers that JSON parsers read exactly.
pub(crate) const ROBOT_LIFETIME_MS_MAX: u64 = 65_535 * 24 * 60 * 60 * 1_000;

/// The newest events among which a form looks for its earlier submission, and how many it reads at
/// a time.
pub(crate) const FORM_EVENTS_MAX: u64 = 50_000;

pub(crate) const FORM_EVENTS_STEP: u64 = 500;

/// How far the leader's clock may be behind that of the node that rendered a form.
pub(crate) const FORM_CLOCK_SKEW_MS: u64 = 5 * 60 * 1_000;

/// How long a refused form waits for the audit entry of an overlapping submission, and how often it
/// checks.
pub(crate) const FORM_ENTRY_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) const FORM_ENTRY_POLL: Duration = Duration::from_millis(100);
