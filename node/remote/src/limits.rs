//! Limits of requests to other registries.

use std::num::NonZeroUsize;
use std::time::Duration;

use roadstead_storage::Backoff;

/// Time allowed for response headers, a whole document, or the next chunk of a blob.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Time an upload may stall. A registry may copy the whole blob before it responds.
pub(crate) const UPLOAD_TIMEOUT: Duration = Duration::from_secs(300);

/// Time allowed for a credential helper.
pub(crate) const HELPER_TIMEOUT: Duration = Duration::from_secs(20);

/// The pause before rejected credentials are sent again, and its growth with each rejection.
pub(crate) const LOGIN_PAUSE_FIRST: Duration = Duration::from_secs(5);
pub(crate) const LOGIN_PAUSE_FACTOR: u32 = 5;
pub(crate) const LOGIN_PAUSE_MAX: Duration = Duration::from_mins(10);

/// How long after a successful login requests may send the credentials concurrently.
pub(crate) const LOGIN_PROVEN_FOR: Duration = Duration::from_secs(1);

/// How long a request waits for the outcome of another's login. With Basic authentication, that
/// can be any request, including a slow one.
pub(crate) const TOKEN_TURN_TIMEOUT: Duration = Duration::from_secs(4);
pub(crate) const BASIC_TURN_TIMEOUT: Duration = Duration::from_secs(1);

/// Retries of one request.
pub(crate) const RETRIES: u32 = 2;

/// Delay before a download is repeated that a registry's store has failed, perhaps by throttling.
pub(crate) const STORE_RETRY_DELAY: Duration = Duration::from_secs(3);

/// Delay before a request is repeated. The first repeat is immediate, because its usual cause is a
/// connection that the server has closed.
pub(crate) fn retry_delay(retries: u32) -> Duration {
    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
    retries
        .checked_sub(1)
        .map_or(Duration::ZERO, |retries| BACKOFF.delay(retries))
}

/// The longest `Retry-After` that a request waits for instead of failing.
pub(crate) const PAUSE_AWAITED: Duration = Duration::from_secs(2);

/// The pause after a 429 without `Retry-After`.
pub(crate) const PAUSE_DEFAULT: Duration = Duration::from_secs(10);

/// The longest `Retry-After` that is honored.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(60 * 60);

/// Redirects of one request.
pub(crate) const REDIRECTS_MAX: usize = 10;

/// Cached tokens for one registry.
pub(crate) const TOKENS_MAX: NonZeroUsize = NonZeroUsize::new(512).expect("not zero");

/// Bytes in a token response, an error document or a credential helper's output.
pub(crate) const SMALL_BYTES_MAX: usize = 64 << 10;

/// Bytes in all pages of a list. Some registries ignore paging.
pub(crate) const LIST_BYTES_MAX: usize = 32 << 20;

/// Bytes in a blob whose size neither the registry nor a manifest states.
pub(crate) const UNSIZED_BYTES_MAX: u64 = 16 << 30;

/// The size of a part of a download. Each costs a request, which a registry may count.
pub(crate) const PART_BYTES: u64 = 16 << 20;

/// The smallest blob that is downloaded in parts.
pub(crate) const PARTED_BYTES_MIN: u64 = 4 * PART_BYTES;

/// Bytes that all downloads together read ahead.
pub(crate) const READ_AHEAD_BYTES_MAX: usize = 128 << 20;

/// How long each blob is downloaded on one connection after the request for a part has failed.
pub(crate) const PARTS_PAUSE: Duration = Duration::from_hours(1);

/// Maximum number of bytes that a download reads again from its first response after a part fails.
/// If it has delivered more, it first requests the remaining range.
pub(crate) const REPEATED_BYTES_MAX: u64 = 4 * PART_BYTES;

/// Pages of a list.
pub(crate) const PAGES_MAX: usize = 5_000;

/// Characters of a remote error that are quoted.
pub(crate) const QUOTED_MAX: usize = 300;

/// Times that one request is repeated with new credentials or a new token.
pub(crate) const RENEWALS_MAX: usize = 2;

/// Times that one transfer is resumed.
pub(crate) const RESUMES_MAX: u32 = 10_000;

/// Bounds of a chunk, which is kept in memory, when an interrupted upload is repeated.
pub(crate) const CHUNK_BYTES_MIN: usize = 64 << 10;
pub(crate) const CHUNK_BYTES_MAX: usize = 8 << 20;

/// Blobs whose interrupted upload is remembered.
pub(crate) const INTERRUPTED_UPLOADS_MAX: NonZeroUsize = NonZeroUsize::new(256).expect("not zero");

/// Manifests whose tag is remembered.
pub(crate) const RESOLVED_TAGS_MAX: NonZeroUsize = NonZeroUsize::new(1_024).expect("not zero");

/// How long after a registry's own response a bare 404 is taken to come from it, too.
pub(crate) const RECOGNIZED_FOR: Duration = Duration::from_secs(10);

/// Requests that a replication rule has in flight.
pub(crate) const REQUESTS_TO_ROADSTEAD_MAX: usize = 64;
pub(crate) const REQUESTS_TO_OTHERS_MAX: usize = 8;

/// The largest response of the other site of a pair, which has all of its accounts.
pub(crate) const PAIR_RESPONSE_BYTES_MAX: usize = 128 << 20;
