//! Limits of uploads, manifests and repositories.

use std::time::Duration;

/// How long a stored blob is read before the same one is pushed again: a client that waits for more
/// would be given up by the proxy before it. No test reaches it: it takes a large blob on a slow
/// disk.
pub const STORED_LOOK_TIME: Duration = Duration::from_secs(10);

/// Repositories that are looked at for a mount without `from`.
pub const MOUNT_SOURCES_MAX: usize = 10;

/// How long a manifest, an upload, or a blob that is read, waits for room.
pub const ROOM_TIME: Duration = Duration::from_secs(10);

/// How long an upload session may be idle before the node lets go of it. The upload lives on: the
/// next request claims it.
pub const UPLOAD_IDLE: Duration = Duration::from_secs(60);

/// How long it may be idle where others wait for a place: a client that is at work on an upload
/// comes back sooner.
pub const UPLOAD_YIELDS: Duration = Duration::from_secs(1);

/// Requests for one upload that may wait while one is at work. A client sends one at a time.
pub const UPLOAD_MAILBOX: usize = 8;

/// Manifest writes of one repository that may wait; each takes one write of the log.
pub const REPOSITORY_MAILBOX: usize = 256;

/// Larger manifests are written one at a time per repository. Concurrent ones would wait for each
/// other in the Raft log and time out together.
pub(crate) const PIPELINED_MANIFEST_BYTES_MAX: usize = 64 << 10;

/// Times that a repository's actor which ends while it is asked is started anew: once is an
/// accident, and nobody waits for ever. No test reaches it: an actor would have to end again and
/// again while it is asked.
pub const REPOSITORY_TRIES: usize = 3;

/// Repositories with an actor on a node at once.
pub const REPOSITORIES_ACTIVE_MAX: usize = 10_000;

/// How long a repository may be idle before its actor ends.
pub const REPOSITORY_IDLE: Duration = Duration::from_secs(60);

/// Uploads that a node claims at once: each may have to be copied, with buffers of its own. Whoever
/// wants another one waits.
pub const CLAIMS_MAX: usize = 64;

/// Times that a claim is tried when another owner was faster. No test reaches it: others would have
/// to be faster each time.
pub const CLAIM_TRIES: usize = 5;

/// Deletions that were interrupted and are taken up at once. No test reaches it: so many deletions
/// would have to be interrupted at once; the rest comes next.
pub const DELETIONS_RESUMED: usize = 100;

/// How often interrupted deletions are looked for.
pub const DELETIONS_LOOK: Duration = Duration::from_secs(10);

/// How long a reclaimed object stays in a new cluster: longer than a redirect URL is valid.
pub const READING_DELAY: Duration = Duration::from_secs(60 * 60);

/// Where collection leaves objects for less than this, clients are not redirected: the URL might be
/// over before a slow client, or one whose clock is off, has followed it.
pub const REDIRECT_VALID_MIN: Duration = Duration::from_secs(60);

/// How often an upload that takes in bytes looks whether it is still known: it may have expired or
/// been cancelled meanwhile, and its bytes would fill the disk for nobody.
pub const UPLOAD_KNOWN_LOOK: Duration = Duration::from_secs(2);

/// How long the end of an upload waits for a request that is at work on it.
pub const CANCEL_WAIT: Duration = Duration::from_secs(2);

/// Characters of an unknown path or a forbidden address that an answer quotes.
pub const QUOTED_PATH_MAX: usize = 200;

/// How often a node writes its pulls to the metadata.
pub(crate) const PULLS_FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// Distinct pulled manifests that wait for that. Beyond it, every manifest counts as pulled.
pub(crate) const PULLS_PENDING_MAX: usize = 100_000;

/// Pulls that one command records.
pub(crate) const PULLS_PER_COMMAND: usize = 512;
