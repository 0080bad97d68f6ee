//! Limits of an import from Harbor.

use std::time::Duration;

use roadstead_storage::Backoff;

/// Items in a page. Harbor allows no more.
pub(crate) const PAGE_ITEMS: usize = 100;

/// Pages of a list that is kept in memory.
pub(crate) const PAGES_MAX: usize = 10_000;

/// Times that a list is read before it counts as changing too fast.
pub(crate) const PASSES_MAX: usize = 6;

/// Bytes in a response of the API.
pub(crate) const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// Time allowed for a response of the API.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Retries of a request. Together they outlast a restart of Harbor's core.
pub(crate) const RETRIES: u32 = 7;

/// Retries of the first request, whose usual cause of failure is a wrong address.
pub(crate) const FIRST_RETRIES: u32 = 3;

/// Retries of a request whose password, which Harbor had accepted, is refused. A directory server
/// may lock the account after more.
pub(crate) const LOGIN_RETRIES: u32 = 2;

/// Harbor refuses an account for 1.5 seconds after each failed login.
pub(crate) const LOGIN_PAUSE: Duration = Duration::from_secs(2);

pub(crate) const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(250), Duration::from_secs(8));

/// The longest `Retry-After` that is honored.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Characters of Harbor's text that a message quotes.
pub(crate) const QUOTED_MAX: usize = 300;

/// Bytes in the export of hashes.
pub(crate) const HASHES_BYTES_MAX: u64 = 32 << 20;

/// Items in a page of this registry's repositories or trash.
pub(crate) const LOCAL_PAGE_ITEMS: u32 = 500;

/// Projects whose settings are read concurrently.
pub(crate) const PROJECTS_IN_FLIGHT: usize = 8;

/// Patterns that the `{a,b}` and `[0-9]` of one of Harbor's patterns become.
pub(crate) const ALTERNATIVES_MAX: usize = 128;

/// Bytes in each of them. With the longest project name, it is still a valid pattern.
pub(crate) const ALTERNATIVE_BYTES_MAX: usize = 126;

/// Bytes in one of Harbor's patterns.
pub(crate) const PATTERN_BYTES_MAX: usize = 4_096;

/// Bytes after which a file of the plan continues in another.
pub(crate) const FILE_BYTES: usize = 512 << 10;

/// Bytes of Harbor's description of an account that are kept.
pub(crate) const DESCRIPTION_BYTES_MAX: usize = 800;

/// Projects whose images are compared concurrently.
pub(crate) const COPIED_PROJECTS_MAX: usize = 8;

/// Repositories of one project that are compared concurrently.
pub(crate) const COPIED_REPOSITORIES_MAX: usize = 4;

/// Images that are copied concurrently. One repository takes at most a quarter of them.
pub(crate) const COPIES_MAX: usize = 16;

/// Concurrent lookups of one repository's accessories.
pub(crate) const LOOKUPS_MAX: usize = 4;

/// Missing images of one repository whose cause a check looks up, unless the project has a gate.
pub(crate) const DIAGNOSED_MAX: usize = 32;

/// Images in a row that may exhaust their retries before the copy stops.
pub(crate) const INTERRUPTED_MAX: u32 = 8;

/// Interval between progress lines in a log.
pub const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
