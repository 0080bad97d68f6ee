//! Limits of the policy workers.

use std::time::Duration;

/// How often an idle worker checks for work, and how often `policy.file` is read.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Delay after each background command, which leaves capacity for clients.
pub(crate) const COMMAND_PAUSE: Duration = Duration::from_millis(10);

/// Repositories that are read at a time.
pub(crate) const REPOSITORIES_PER_PAGE: usize = 1_000;

/// Bytes of an image config that are read for its creation time.
pub(crate) const CONFIG_BYTES_MAX: u64 = 4 << 20;

/// Manifests of one image that are searched for its creation time.
pub(crate) const CREATION_MANIFESTS_MAX: usize = 8;

/// The start of 2001. Reproducible builds claim an earlier creation time, such as 1970 or 1980.
pub(crate) const CREATION_MIN_UNIX_MS: u64 = 978_307_200_000;

/// Size at which a message of a retention preview is sent.
pub(crate) const EXPIRED_TAGS_BYTES: usize = 256 << 10;
