//! Limits of uploads, manifests and repositories.

use std::time::Duration;

/// Maximum time spent reading a stored blob before the same digest is pushed again. If the client
/// waited longer, a proxy in front of the registry would time out. No test reaches it: that would
/// take a large blob on a slow disk.
pub(crate) const STORED_CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of source repositories tried for a mount without `from`.
pub(crate) const MOUNT_SOURCES_MAX: usize = 10;

/// Time that a manifest, an upload or a blob download waits for capacity.
pub const CAPACITY_TIMEOUT: Duration = Duration::from_secs(10);

/// Time that an upload session can be idle before the node releases it. The upload remains, and the
/// next request claims it.
pub(crate) const UPLOAD_IDLE: Duration = Duration::from_secs(60);

/// Time that a session can be idle while other uploads wait for a slot. An active client sends its
/// next request sooner.
pub(crate) const UPLOAD_YIELDS: Duration = Duration::from_secs(1);

/// Maximum number of requests that can wait for an upload while one is being processed. A client
/// sends one at a time.
pub(crate) const UPLOAD_MAILBOX: usize = 8;

/// Maximum number of pending manifest writes per repository. Each takes one write to the Raft log.
pub(crate) const REPOSITORY_MAILBOX: usize = 256;

/// Larger manifests are written one at a time per repository. Concurrent ones would wait for each
/// other in the Raft log and time out together.
pub(crate) const PIPELINED_MANIFEST_BYTES_MAX: usize = 64 << 10;

/// Maximum number of attempts to reach a repository's actor, which is restarted if it stops during
/// a request. That can happen once by chance, and the limit keeps a request from waiting forever.
/// No test reaches it: an actor would have to stop repeatedly during one request.
pub(crate) const REPOSITORY_TRIES: usize = 3;

/// Maximum number of repository actors per node.
pub(crate) const REPOSITORIES_ACTIVE_MAX: usize = 10_000;

/// Time that a repository can be idle before its actor stops.
pub(crate) const REPOSITORY_IDLE: Duration = Duration::from_secs(60);

/// Maximum number of concurrent upload claims per node. Each may have to copy the upload with its
/// own buffers. Further claims wait.
pub(crate) const CLAIMS_MAX: usize = 64;

/// Maximum number of attempts to claim an upload when another node wins the race. No test reaches
/// it: another node would have to win every time.
pub(crate) const CLAIM_TRIES: usize = 5;

/// Maximum number of interrupted deletions resumed per scan. The rest follow in the next scan. No
/// test reaches it: that many deletions would have to be interrupted together.
pub(crate) const DELETIONS_RESUMED: usize = 100;

/// Interval between scans for interrupted deletions.
pub(crate) const DELETIONS_SCAN_INTERVAL: Duration = Duration::from_secs(10);

/// Default reading delay of a new cluster: how long a collected object stays in the store. It
/// exceeds the lifetime of a redirect URL.
pub const READING_DELAY: Duration = Duration::from_secs(60 * 60);

/// Minimum reading delay at which clients are redirected. With less, the URL could expire before a
/// slow client, or one with a skewed clock, has followed it.
pub(crate) const REDIRECT_VALID_MIN: Duration = Duration::from_secs(60);

/// Interval at which an upload that is receiving data checks that it still exists. It may have
/// expired or been cancelled, and its data would then only waste disk space.
pub(crate) const UPLOAD_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// An upload offers its buffered data to the store each time it has waited this long in total for
/// its client.
pub(crate) const UPLOAD_WAIT_INTERVAL: Duration = Duration::from_secs(1);

/// Time that cancelling an upload waits for a request in progress on it.
pub(crate) const CANCEL_WAIT: Duration = Duration::from_secs(2);

/// Maximum number of characters of an unknown path or a forbidden URL that an error response
/// quotes.
pub const QUOTED_PATH_MAX: usize = 200;

/// How often a node writes its pulls to the metadata.
pub const PULLS_FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of distinct pulled manifests that wait for a flush. Beyond it, every manifest
/// counts as pulled.
pub(crate) const PULLS_PENDING_MAX: usize = 100_000;

/// Maximum number of pulls that one command records.
pub(crate) const PULLS_PER_COMMAND: usize = 512;

/// Interval at which a node writes its usage counts, and so about what a crash loses.
pub(crate) const METER_FLUSH_INTERVAL: Duration = Duration::from_secs(30);

/// Number of maps in which the threads of a node count usage.
pub(crate) const METER_SHARDS: usize = 8;

/// Maximum number of sums in each of those maps. Half of them can be for single images.
pub(crate) const METER_KEYS_MAX: usize = 32_768;

/// Maximum number of sums or sizes that one command records.
pub(crate) const METER_ITEMS_PER_COMMAND: usize = 256;

/// Maximum number of an image's manifests and blobs that are searched for damaged blobs.
pub(crate) const DAMAGE_SEARCHED_MAX: usize = 4_096;

/// Changes of a repository's tags that are searched for the removal of a tag.
pub(crate) const TAG_CHANGES_SEARCHED_MAX: usize = 20_000;

/// Changes of one tag that are searched for an image that this site has replaced.
pub(crate) const REPLACEMENTS_SEARCHED_MAX: usize = 32;

/// Links that are searched for a blob that an upload beyond its quota may repeat.
pub(crate) const REPEATED_LINKS_MAX: usize = 5_000;

/// Changes of cosign's tag that are searched for a deleted signature.
pub(crate) const ATTACHMENT_HISTORY_MAX: usize = 256;

/// The size of the former lists after which that search ends.
pub(crate) const COMPARED_LIST_BYTES_MAX: usize = 4 << 20;

/// Indexes and subjects that are read to find out whether a manifest was dropped with them.
pub(crate) const OWNERS_SEARCHED_MAX: usize = 64;

/// Maximum time that a pull waits for a damaged blob to be read again. The read continues afterwards.
pub(crate) const DAMAGED_RETRY_WAIT: Duration = Duration::from_secs(20);

/// Time before an object with wrong bytes is downloaded again to see whether it has recovered.
pub(crate) const WRONG_OBJECT_RETRY: Duration = Duration::from_hours(24);

/// Maximum number of such objects that a node remembers.
pub(crate) const WRONG_OBJECTS_MAX: usize = 4_096;

/// Tags, manifests and deletions in one page of a listing.
pub(crate) const LISTING_PAGE: usize = 4_000;

/// Changes of a tag that are searched for the digests that it has had.
pub(crate) const TAG_VALUES_MAX: usize = 256;

/// Blobs whose first byte one request of a replication check reads concurrently.
pub(crate) const BLOBS_EXAMINED_AT_ONCE: usize = 16;

/// Maximum number of manifests that the copy of an index may omit. Its row lists them.
pub(crate) const OMITTED_MAX: usize = 256;

/// Maximum number of indexes that are read to explain why a manifest is absent.
pub(crate) const OMITTING_INDEXES_MAX: usize = 8;

/// Tags that describe a retention rule with `order` or `per` to another site. With fewer, that site
/// assumes that more of its own would stay.
pub(crate) const RANKED_TAGS_MAX: usize = 2_000;

/// Maximum number of manifests per image that are checked for missing content.
pub(crate) const IMAGE_MANIFESTS_MAX: usize = 1_024;
