//! Limits of the integrity guards.

use std::time::Duration;

/// How often a node looks whether the object store is still its cluster's. For so long a cluster
/// whose store was taken over may go on taking pushes.
pub const STORE_LOOK: Duration = Duration::from_secs(5);

/// How often the node that leads leaves a heartbeat in the store. Metadata that are rolled back by
/// less pass for the newest. With it cluster time is written down: a leader that is killed loses no
/// more of it. No test waits so long: those of copies have it come sooner.
pub const HEARTBEAT: Duration = Duration::from_secs(60);

/// How often the free space of the disks is looked at. A fast disk takes less than the usual
/// reserve of a large one in that time; where it takes more, the write itself fails.
pub const SPACE_LOOK: Duration = Duration::from_millis(200);

/// How long an operation with an outside effect waits for the first check of the store.
pub(crate) const FIRST_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// How often the marker alarm is passed on, and a waiting task checks again.
pub(crate) const OWNERSHIP_POLL: Duration = Duration::from_millis(250);

/// Old heartbeats deleted in one call to the store.
pub(crate) const HEARTBEATS_DELETED_MAX: usize = 64;

/// How long a heartbeat waits for the archive. Well below the margin that a restore allows for it.
pub(crate) const HEARTBEAT_ARCHIVE_TIMEOUT: Duration = Duration::from_secs(5);
