//! Limits of the integrity guards.

use std::time::Duration;

/// Interval at which a node checks that the object store still belongs to its cluster. A cluster
/// whose store was taken over can keep accepting pushes for this long.
pub const STORE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Interval at which the leader writes a heartbeat object to the store. A rollback of the metadata
/// by less than this goes undetected. Each heartbeat also persists cluster time, so a killed leader
/// loses at most this much of it. No test waits so long: the tests of copied metadata shorten it.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(60);

/// Interval at which free disk space is polled. In this time, a fast disk writes less than the
/// usual reserve of a large one. If it writes more, the write itself fails.
pub(crate) const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// How long an operation with an outside effect waits for the first check of the store.
pub(crate) const FIRST_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval at which the marker alarm is propagated, and at which a waiting task checks again.
pub(crate) const OWNERSHIP_POLL: Duration = Duration::from_millis(250);

/// Maximum number of old heartbeats deleted in one call to the store.
pub(crate) const HEARTBEATS_DELETED_MAX: usize = 64;

/// How long a heartbeat waits for the archive. Well below the margin that a restore allows for it.
pub(crate) const HEARTBEAT_ARCHIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The initial grace period of a new cluster: the minimum time that content stays usable after a
/// client has seen it. Tests check this value, and exercise its effect with a different one.
pub(crate) const GRACE: Duration = Duration::from_secs(24 * 60 * 60);
