//! Bounds of webhook messages and responses.

use std::time::Duration;

use crate::pace::Rate;

/// Bytes that are read of a response that rejects an event.
pub(crate) const ANSWER_BYTES_READ: usize = 2 << 10;

/// Characters of that response that are kept.
pub(crate) const ANSWER_CHARS_MAX: usize = 200;

/// A segment of a URL's path may be a token from this length.
pub(crate) const PATH_TOKEN_BYTES_MIN: usize = 9;

/// A value in a URL's query may be a token from this length.
pub(crate) const QUERY_TOKEN_BYTES_MIN: usize = 4;

/// Characters of one name or error in a chat message. It fits the longest repository with the
/// longest tag, and keeps a message below the 3,000 characters that Slack accepts.
pub(crate) const CHAT_VALUE_CHARS_MAX: usize = 400;

/// Events in one read for a count of backlogs, and the reads of one count. The next count continues.
pub(crate) const TALLY_READ_EVENTS: usize = 2_048;
pub(crate) const TALLY_READS_MAX: usize = 8;

/// How long a chat gets no further message about the same quota, in milliseconds.
pub(crate) const CHAT_QUOTA_QUIET_MS: u64 = 10 * 60 * 1_000;

/// The messages that Slack accepts from one webhook.
pub(crate) const SLACK_RATE: Rate = (1, Duration::from_secs(1));

/// The requests that a Teams workflow accepts, and the messages that it may post.
pub(crate) const TEAMS_RATES: [Rate; 2] =
    [(4, Duration::from_secs(1)), (25, Duration::from_mins(5))];

/// The first pause after a 403, 404 or 410, or a 429 without `Retry-After`. It doubles up to the
/// limit of each.
pub(crate) const REFUSAL_DELAY_MIN: Duration = Duration::from_secs(1);
pub(crate) const BUSY_DELAY_MAX: Duration = Duration::from_mins(1);
pub(crate) const GONE_DELAY_MAX: Duration = Duration::from_mins(10);
