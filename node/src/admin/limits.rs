//! Limits of the administration service.

use std::time::Duration;

/// How long a snapshot that an operator asks for may take: tens of gigabytes are linked and not
/// copied, but what is not written out has to be. No test reaches it: one would have to take so
/// long.
pub const SNAPSHOT_TIME: Duration = Duration::from_secs(60);

/// Repositories or uploads on a page of the administration service.
pub const ADMINISTRATION_PAGE: usize = 1_000;

/// Repositories that an explanation names, and as many tags and manifests in each.
pub const EXPLAINED: usize = 20;

/// How often the administration service tells how far something is.
pub const PROGRESS_TOLD: Duration = Duration::from_millis(250);

/// Events that may wait for a client of the administration service.
pub const EVENTS_WAITING: usize = 4;

/// Calls on one connection of the administration service that are at work at once. Clients are
/// told, and keep to it.
pub const ADMINISTRATION_CALLS: u32 = 32;

/// Connections of the administration service at once; further ones are closed.
pub const ADMINISTRATION_CONNECTIONS: usize = 64;

/// How long nothing may come from one of them.
pub const ADMINISTRATION_SILENCE: Duration = Duration::from_secs(90);

/// How long a stopping node waits for what the administration service is at.
pub const ADMINISTRATION_STOP: Duration = Duration::from_secs(2);

/// Size at which a message of a retention preview is sent.
pub(crate) const EXPIRED_TAGS_BYTES: usize = 256 << 10;
