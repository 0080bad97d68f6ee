//! Limits of authentication.

use std::num::NonZeroUsize;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Bytes in an `Authorization` header or in the body of a token request.
pub(crate) const CREDENTIAL_BYTES_MAX: usize = 32 << 10;

/// Time to send the body of a token request.
pub(crate) const TOKEN_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Bytes in a user name.
pub(crate) const USER_BYTES_MAX: usize = 255;

/// Scopes in an issued token. The largest token must fit in [`CREDENTIAL_BYTES_MAX`].
pub(crate) const SCOPES_MAX: usize = 64;

/// Entries in each cache and in each table of clients.
pub(super) const CACHE_ENTRIES: NonZeroUsize = NonZeroUsize::new(10_000).unwrap();

/// Tokens with more scopes are not cached, which bounds the size of a cache entry.
pub(super) const CACHED_SCOPES_MAX: usize = 4;

/// Tolerated clock difference from a token's issuer, as in Distribution.
pub(super) const CLOCK_SKEW_SECONDS: u64 = 60;

/// The bcrypt costs that `htpasswd -C` accepts.
pub(super) const BCRYPT_COSTS: RangeInclusive<u32> = 4..=17;

/// Time that a password waits for a hashing thread.
pub(super) const HASH_QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

/// Wrong passwords for one user from one address after which back-off starts.
pub(super) const FAILURES_PER_USER: u32 = 5;

/// Wrong passwords from one address, for any users, after which back-off starts.
pub(super) const FAILURES_PER_ADDRESS: u32 = 100;

/// The longest back-off.
pub(super) const BACKOFF_MAX: Duration = Duration::from_mins(1);

/// Time after which failures are forgotten.
pub(super) const FAILURE_WINDOW: Duration = Duration::from_mins(15);

/// The default lifetime of a robot account.
pub(crate) const ROBOT_LIFETIME: Duration = Duration::from_hours(90 * 24);
