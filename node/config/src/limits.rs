//! Limits and defaults of the configuration.

use std::time::Duration;

/// Default of `cluster.proposaltimeout`.
pub const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Default of `cluster.reads.local_after`: longer than a leader election.
pub const LOCAL_AFTER: Duration = Duration::from_secs(5);

/// Lifetime of a redirect URL, as in Distribution. GC keeps objects at least this long.
pub const REDIRECT_LIFETIME: Duration = Duration::from_secs(20 * 60);

/// The bcrypt costs that `htpasswd -C` accepts.
pub const BCRYPT_COSTS: std::ops::RangeInclusive<u32> = 4..=17;

/// Rounds of an imported PBKDF2 hash. The most take about a second, a fraction of the highest bcrypt
/// cost.
pub(crate) const PBKDF2_ROUNDS: std::ops::RangeInclusive<u32> = 1_000..=2_000_000;

/// Bytes in the salt of a PBKDF2 hash.
pub(crate) const PBKDF2_SALT_BYTES: std::ops::RangeInclusive<usize> = 1..=64;

/// Bytes in the derived key of a PBKDF2 hash.
pub(crate) const PBKDF2_KEY_BYTES: std::ops::RangeInclusive<usize> = 16..=32;

/// Largest configurable page size.
pub(crate) const PAGE_SETTING_MAX: u32 = 1_000_000;

/// Largest failure threshold of a health check.
pub(crate) const HEALTH_THRESHOLD_MAX: u32 = 1_000_000;

/// Largest configuration file, in bytes.
pub(crate) const CONFIG_BYTES_MAX: u64 = 1024 * 1024;

/// Largest `chunksize`, in bytes: the S3 part size limit.
pub(crate) const S3_CHUNK_BYTES_MAX: u64 = 5 << 30;

/// Longest S3 `rootdirectory`, in bytes: half of the key length limit.
pub(crate) const S3_ROOT_BYTES_MAX: usize = 512;

/// Deepest nesting of maps and lists.
pub(crate) const CONFIG_DEPTH_MAX: usize = 32;

/// Maximum number of values in a configuration, after aliases are expanded.
pub(crate) const CONFIG_VALUES_MAX: usize = 10_000;

/// Maximum number of values in a file of many documents.
pub(crate) const STREAM_VALUES_MAX: usize = 1_000_000;

/// Bytes of text that a file may have for each permitted value, so that aliases cannot multiply a
/// long one.
pub(crate) const CONFIG_BYTES_PER_VALUE: usize = 256;

/// Maximum number of problems listed in one error; the rest are counted.
pub(crate) const CONFIG_PROBLEMS_SHOWN_MAX: usize = 100;

/// Maximum number of characters of an invalid value quoted in an error.
pub(crate) const CONFIG_VALUE_SHOWN_MAX: usize = 60;

/// Longest host name, in bytes: the DNS limit.
pub(crate) const HOST_NAME_BYTES_MAX: usize = 253;

/// Longest duration: Go's limit of about 292 years.
pub(crate) const DURATION_MAX: Duration = Duration::from_nanos(i64::MAX as u64);

/// Longest key that gets a spelling suggestion; the comparison is quadratic.
pub(crate) const COMPARED_CHARACTERS_MAX: usize = 64;

/// Maximum number of characters in a reason or ID of the policy document.
pub(crate) const POLICY_TEXT_CHARS_MAX: usize = 256;

/// Maximum number of rules in each section of the policy document.
pub(crate) const POLICY_RULES_MAX: usize = 1_000;

/// Maximum number of patterns in all immutability and retention rules together. Pushes are matched
/// against them.
pub(crate) const POLICY_PATTERNS_MAX: usize = 2_000;

/// Maximum number of those patterns that are regular expressions.
pub(crate) const POLICY_EXPRESSIONS_MAX: usize = 100;

/// Longest value of a setting that `cluster status` shows, in bytes. Longer ones are only compared.
pub(crate) const SETTING_SHOWN_BYTES_MAX: usize = 80;
