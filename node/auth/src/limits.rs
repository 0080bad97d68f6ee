//! Limits of authentication.

use std::num::NonZeroUsize;
use std::time::Duration;

/// Bytes in an `Authorization` header or in the body of a token request.
pub const CREDENTIAL_BYTES_MAX: usize = 32 << 10;

/// Time to send the body of a token request.
pub const TOKEN_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Bytes in a user name.
pub(crate) const USER_BYTES_MAX: usize = 255;

/// Scopes in an issued token. The largest token must fit in [`CREDENTIAL_BYTES_MAX`].
pub const SCOPES_MAX: usize = 64;

/// Entries in each cache and in each table of clients.
pub(crate) const CACHE_ENTRIES: NonZeroUsize = NonZeroUsize::new(10_000).unwrap();

/// Tokens with more scopes are not cached, which bounds the size of a cache entry.
pub(crate) const CACHED_SCOPES_MAX: usize = 4;

/// Tolerated clock difference from a token's issuer, as in Distribution.
pub(crate) const CLOCK_SKEW_SECONDS: u64 = 60;

/// Time that a password waits for a hashing thread.
pub(crate) const HASH_QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

/// Wrong passwords for one user from one address after which back-off starts.
pub(crate) const FAILURES_PER_USER: u32 = 5;

/// Wrong passwords from one address, for any users, after which back-off starts.
pub(crate) const FAILURES_PER_ADDRESS: u32 = 100;

/// The longest back-off.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_mins(1);

/// Time after which failures are forgotten.
pub(crate) const FAILURE_WINDOW: Duration = Duration::from_mins(15);

/// The default lifetime of a robot account.
pub const ROBOT_LIFETIME: Duration = Duration::from_hours(90 * 24);

/// The age from which the recorded last use of a credential is updated.
pub(crate) const LAST_USE_PRECISION: Duration = Duration::from_hours(1);

/// The delay before a node tries again to record the use of a credential.
pub(crate) const LAST_USE_RETRY_DELAY: Duration = Duration::from_mins(1);

/// Records of use that a node proposes at a time.
pub(crate) const LAST_USES_PENDING_MAX: usize = 64;

/// Repository patterns that limit one personal token.
pub(crate) const TOKEN_LIMITS_MAX: usize = 8;

/// Characters in the description of a personal token.
pub const TOKEN_DESCRIPTION_CHARS_MAX: usize = 100;

/// Time for one LDAP lookup or one request to an OpenID Connect provider.
pub(crate) const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);

/// Concurrent connections to the LDAP server.
pub(crate) const LDAP_CONNECTIONS_MAX: usize = 16;

/// Bytes that one LDAP lookup reads. A thousand groups take about a tenth of it.
pub(crate) const LDAP_BYTES_MAX: usize = 2 << 20;

/// Entries in an LDAP search result, and therefore groups of one user.
pub(crate) const LDAP_ENTRIES_MAX: i32 = 1_000;

/// Authorization codes that are redeemed concurrently.
pub(crate) const OIDC_EXCHANGES_MAX: usize = 64;

/// Time to sign in at an OpenID Connect provider.
pub const OIDC_FLOW_LIFETIME: Duration = Duration::from_mins(15);

/// Time between the checks of one user with the OpenID Connect provider.
pub(crate) const PROVIDER_CHECK_INTERVAL: Duration = Duration::from_hours(1);

/// Time between searches for users whose check is due, in milliseconds.
pub(crate) const PROVIDER_SCAN_MS: u64 = 60_000;

/// Users who are checked concurrently.
pub(crate) const PROVIDER_CHECKS_MAX: usize = 8;

/// Attempts to store the result of a check, which may have the only valid refresh token.
pub(crate) const CHECK_RECORD_ATTEMPTS: u32 = 10;

/// Time between those attempts.
pub(crate) const CHECK_RECORD_RETRY: Duration = Duration::from_secs(1);

/// Time without a sign-in or a check after which a user's credentials are paused.
pub(crate) const UNCONFIRMED_MAX: Duration = Duration::from_hours(7 * 24);

/// Bytes in a refresh token that is stored.
pub(crate) const REFRESH_TOKEN_BYTES_MAX: usize = 16 << 10;

/// The shortest lifetime of a refresh token that is stored. It must outlast a missed check.
pub(crate) const REFRESH_TOKEN_LIFETIME_MIN: Duration = Duration::from_hours(24);

/// Time to paste the code of `roadstead login --web`.
pub const LOGIN_CODE_LIFETIME: Duration = Duration::from_mins(5);

/// Bytes in the address of the page to return to after signing in. It must fit in a cookie.
pub const RETURN_PATH_BYTES_MAX: usize = 2_048;

/// Bytes in a response of an OpenID Connect provider.
pub(crate) const PROVIDER_RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Age at which an issuer's keys are fetched again.
pub(crate) const DISCOVERY_REFRESH: Duration = Duration::from_mins(10);

/// Age up to which an issuer's keys are used while it is unreachable.
pub(crate) const DISCOVERY_AGE_MAX: Duration = Duration::from_hours(1);

/// Time between fetches, which any client can trigger with an unknown key ID.
pub(crate) const DISCOVERY_RETRY: Duration = Duration::from_secs(3);

/// Bytes in a workload's group names, which its issued tokens carry.
pub(crate) const WORKLOAD_GROUP_BYTES_MAX: usize = 2_048;

/// Different wrong passwords for one user, from any addresses, after which guesses are paced.
pub(crate) const FAILURES_PER_ACCOUNT: usize = 20;

/// Time between paced guesses for one user.
pub(crate) const GUESS_INTERVAL: Duration = Duration::from_secs(1);

/// The longest wait of a paced guess.
pub(crate) const GUESS_WAIT_MAX: Duration = Duration::from_secs(10);

/// Time after which a name that is missing from the htpasswd file loses its personal tokens.
pub(crate) const ABSENCE_MAX: Duration = Duration::from_hours(7 * 24);

/// Time between checks whether the accounts need a scan.
pub(crate) const UPKEEP_INTERVAL: Duration = Duration::from_millis(500);

/// Accounts that a scan reads at a time.
pub(crate) const ACCOUNTS_PER_PAGE: usize = 256;

/// Time that a new member without authentication waits for members that do not respond.
pub(crate) const MEMBER_SURVEY_TIMEOUT: Duration = Duration::from_secs(10);

/// Time between attempts to reach those members.
pub(crate) const MEMBER_SURVEY_RETRY: Duration = Duration::from_millis(200);

/// The first wait before a service account's wrong password is sent again.
pub(crate) const LDAP_PAUSE_FIRST: Duration = Duration::from_secs(5);

/// The longest such wait.
pub(crate) const LDAP_PAUSE_MAX: Duration = Duration::from_mins(10);

/// How long a password that Active Directory has called wrong is not sent again. The attempts of
/// seven nodes still leave the gap of 30 minutes after which a domain usually resets its count.
pub(crate) const LDAP_WRONG_PASSWORD_TTL: Duration = Duration::from_hours(4);

/// Time for one LDAP server to accept a bind. It ends before the lookup does, so that the error can
/// name the failure of each server.
pub(crate) const LDAP_CONNECT_TIMEOUT: Duration = Duration::from_secs(8);

/// Time after which a lookup also tries the next LDAP server.
pub(crate) const LDAP_HEAD_START: Duration = Duration::from_millis(500);

/// Bytes that a client reads of the file with a node's admin token.
pub(crate) const ADMIN_TOKEN_FILE_BYTES_MAX: u64 = 1 << 10;

/// Events that are read in one step of the search for the last login.
pub(crate) const LOGIN_SEARCH_EVENTS: u64 = 2_000;
