//! Keys of the trash. These rows share the table of counters.

use roadstead_proto::rpc::state::{
    Counter, ManifestBody, Presence, TrashEntry, TrashExpiry, TrashedManifest, TrashedTag,
};

use super::{Key, Prefix, Table, join, join_prefix};

const TABLE: Table = Table::Counters;

fn time(at_ms: u64) -> String {
    format!("{at_ms:016x}")
}

/// Returns the key of the expiry's progress.
pub(crate) fn expiry() -> Key<TrashExpiry> {
    Key::new(TABLE, join(["trash_expiry"]))
}

/// Returns the key of an entry in the queue, which is ordered by the time of removal.
pub(crate) fn entry(at_ms: u64, repository: &str, tag: &str, digest: &str) -> Key<TrashEntry> {
    Key::new(
        TABLE,
        join(["trash", &time(at_ms), repository, tag, digest]),
    )
}

/// Returns the prefix of the whole queue.
pub(crate) fn entries() -> Prefix<TrashEntry> {
    Prefix::new(TABLE, join_prefix(["trash"]))
}

/// Returns the position in the queue at which the entries of a time begin.
pub(crate) fn entries_since(at_ms: u64) -> Vec<u8> {
    entries().at(&time(at_ms))
}

/// Returns the prefix of a repository's entries of one time.
pub(crate) fn entries_at(at_ms: u64, repository: &str) -> Prefix<TrashEntry> {
    Prefix::new(TABLE, join_prefix(["trash", &time(at_ms), repository]))
}

/// Returns the key of the time at which a repository was deleted.
pub(crate) fn deletion(repository: &str, at_ms: u64) -> Key<Counter> {
    Key::new(TABLE, join(["trash_repository", repository, &time(at_ms)]))
}

/// Returns the prefix of a repository's deletions, oldest first.
pub(crate) fn deletions(repository: &str) -> Prefix<Counter> {
    Prefix::new(TABLE, join_prefix(["trash_repository", repository]))
}

/// Returns the key of a removed tag. A tag has one row for each digest with which it was removed.
pub(crate) fn tag(repository: &str, tag: &str, digest: &str) -> Key<TrashedTag> {
    Key::new(TABLE, join(["trash_tag", repository, tag, digest]))
}

/// Returns the prefix of the rows of one removed tag.
pub(crate) fn values(repository: &str, tag: &str) -> Prefix<TrashedTag> {
    Prefix::new(TABLE, join_prefix(["trash_tag", repository, tag]))
}

/// Returns the prefix of a repository's removed tags whose names begin with `start`.
pub(crate) fn tags(repository: &str, start: &str) -> Prefix<TrashedTag> {
    Prefix::new(TABLE, join(["trash_tag", repository, start]))
}

/// Returns the key of a removed manifest.
pub(crate) fn manifest(repository: &str, digest: &str) -> Key<TrashedManifest> {
    Key::new(TABLE, join(["trash_manifest", repository, digest]))
}

/// Returns the prefix of a repository's removed manifests whose digests begin with `start`.
pub(crate) fn manifests(repository: &str, start: &str) -> Prefix<TrashedManifest> {
    Prefix::new(TABLE, join(["trash_manifest", repository, start]))
}

/// Returns the prefix of the removed manifests of all repositories whose names begin with `start`.
pub(crate) fn manifests_beginning(start: &str) -> Prefix<TrashedManifest> {
    Prefix::new(TABLE, join(["trash_manifest", start]))
}

/// Returns the key of a removed manifest's bytes.
pub(crate) fn body(repository: &str, digest: &str) -> Key<ManifestBody> {
    Key::new(TABLE, join(["trash_body", repository, digest]))
}

/// Returns the key that records that a removed tag or index, the `holder`, needs a manifest.
pub(crate) fn holder(repository: &str, digest: &str, holder: &str) -> Key<Presence> {
    Key::new(TABLE, join(["trash_holder", repository, digest, holder]))
}

/// Returns the prefix of the removed tags and indexes that need a manifest.
pub(crate) fn holders(repository: &str, digest: &str) -> Prefix<Presence> {
    Prefix::new(TABLE, join_prefix(["trash_holder", repository, digest]))
}

/// Returns the key that records the subject of a removed referrer.
pub(crate) fn referrer(repository: &str, subject: &str, digest: &str) -> Key<Presence> {
    Key::new(TABLE, join(["trash_referrer", repository, subject, digest]))
}

/// Returns the prefix of a repository's removed referrers.
pub(crate) fn all_referrers(repository: &str) -> Prefix<Presence> {
    Prefix::new(TABLE, join_prefix(["trash_referrer", repository]))
}

/// Returns the prefix of a subject's removed referrers.
pub(crate) fn referrers(repository: &str, subject: &str) -> Prefix<Presence> {
    Prefix::new(TABLE, join_prefix(["trash_referrer", repository, subject]))
}

/// Returns the key that keeps a blob for a removed manifest. The row has the time of the removal.
pub(crate) fn pin(blob: &str, repository: &str, manifest: &str) -> Key<Counter> {
    Key::new(TABLE, join(["trash_pin", blob, repository, manifest]))
}

/// Returns the prefix of a blob's pins.
pub(crate) fn pins(blob: &str) -> Prefix<Counter> {
    Prefix::new(TABLE, join_prefix(["trash_pin", blob]))
}

/// Returns the prefixes of the removed tags, manifests and repositories whose repository's name,
/// followed by the separator, begins with `start`.
pub(crate) fn content_beginning(start: &str) -> [Prefix<Presence>; 3] {
    ["trash_tag", "trash_manifest", "trash_repository"]
        .map(|rows| Prefix::new(TABLE, join([rows, start])))
}

/// Returns the prefix of all rows except the queue.
pub(crate) fn all_rows() -> Prefix<Presence> {
    Prefix::new(TABLE, join(["trash_"]))
}

/// Returns the prefix of the removed tags of all repositories.
pub(crate) fn all_tags() -> Prefix<TrashedTag> {
    Prefix::new(TABLE, join_prefix(["trash_tag"]))
}
