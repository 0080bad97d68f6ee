//! The keys of the state machine and the type of the row under each. No other module encodes a key.
//!
//! Text parts are joined by a zero byte, which no name, tag, digest or object key contains. The
//! rows of one repository are therefore contiguous and ordered by the next part. Keys of manifest
//! bodies use the byte 1 instead, so that a repository's bodies directly follow its tags in the
//! column family that they share. Numbers are big-endian, so that they sort numerically.

pub mod accounts;
pub(crate) mod deleted;
pub(crate) mod deliveries;
pub(crate) mod description;
pub mod import;
pub(crate) mod in_use;
pub(crate) mod pair;
pub mod policy;
pub(crate) mod project_events;
pub(crate) mod pushes;
pub(crate) mod resources;
pub(crate) mod restore;
pub(crate) mod scans;
pub(crate) mod sightings;
pub(crate) mod traffic;
pub(crate) mod trash;

mod table;

use std::marker::PhantomData;

use roadstead_proto::rpc::metadata::Response;
use roadstead_proto::rpc::state;

pub use self::table::Table;

/// The number of leading text parts in a key prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "each name says how many")]
pub enum FilterPrefix {
    One,
    Two,
}

impl FilterPrefix {
    /// Returns these leading parts of `key`, including the separator after each. Returns `None` if
    /// the key has too few separators.
    pub fn of(self, key: &[u8]) -> Option<&[u8]> {
        match self {
            Self::One => first_parts::<1>(key),
            Self::Two => first_parts::<2>(key),
        }
    }
}

/// The separator between the text parts of a key.
const SEPARATOR: u8 = 0;

/// The separator in the keys of manifest bodies. It sorts above `SEPARATOR` and below every
/// character of a name, so bodies follow their repository's tags and precede the next repository's.
const BODY_SEPARATOR: u8 = 1;

/// Returns the first `PARTS` text parts of `key`, including the separator after each, or `None` if
/// the key has too few separators. The count is a const parameter because RocksDB accepts only
/// closures that capture nothing.
pub(crate) fn first_parts<const PARTS: usize>(key: &[u8]) -> Option<&[u8]> {
    let mut separators = (0..key.len()).filter(|at| key[*at] == SEPARATOR);
    let last = separators.nth(PARTS - 1)?;
    Some(&key[..=last])
}

/// The key of a row of type `R`.
#[derive(Debug)]
pub struct Key<R> {
    table: Table,
    bytes: Vec<u8>,
    row: PhantomData<fn() -> R>,
}

/// A key prefix in one table, whose rows are of type `R`.
#[derive(Debug)]
pub struct Prefix<R>(Key<R>);

impl<R> Key<R> {
    fn new(table: Table, bytes: Vec<u8>) -> Self {
        Self {
            table,
            bytes,
            row: PhantomData,
        }
    }

    /// Returns the key's table.
    pub fn table(&self) -> Table {
        self.table
    }

    /// Returns the encoded key within its table.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// Returns the smallest key that is greater than `key`.
pub fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

impl<R> Prefix<R> {
    fn new(table: Table, bytes: Vec<u8>) -> Self {
        Self(Key::new(table, bytes))
    }

    /// Returns the empty prefix, which matches every row of a table.
    pub fn whole(table: Table) -> Self {
        Self::new(table, Vec::new())
    }

    /// Returns the prefix's table.
    pub fn table(&self) -> Table {
        self.0.table
    }

    /// Returns the encoded prefix.
    pub fn bytes(&self) -> &[u8] {
        &self.0.bytes
    }

    /// Returns the key that consists of this prefix followed by `rest`, as the start of a page.
    pub fn at(&self, rest: &str) -> Vec<u8> {
        [self.bytes(), rest.as_bytes()].concat()
    }

    /// Returns the start key for a listing that resumes after the name `last`. If `last` is empty,
    /// the listing starts at the beginning.
    pub fn start_after(&self, last: &str) -> Vec<u8> {
        match last {
            "" => Vec::new(),
            last => after(&self.at(last)),
        }
    }
}

fn join<const PARTS: usize>(parts: [&str; PARTS]) -> Vec<u8> {
    parts.map(str::as_bytes).join(&SEPARATOR)
}

/// Joins `parts` and appends a separator, to match every key that has further parts.
fn join_prefix<const PARTS: usize>(parts: [&str; PARTS]) -> Vec<u8> {
    let mut bytes = join(parts);
    bytes.push(SEPARATOR);
    bytes
}

fn with_number_prefix(number: u64, rest: &[u8]) -> Vec<u8> {
    [&number.to_be_bytes(), rest].concat()
}

fn is_separator(byte: &u8) -> bool {
    [SEPARATOR, BODY_SEPARATOR].contains(byte)
}

/// Returns whether text can be part of a key: it is not empty and contains no separator.
pub(in crate::metadata) fn is_valid_part(text: &str) -> bool {
    !text.is_empty() && !text.as_bytes().iter().any(is_separator)
}

/// Returns the text parts of a key, in order. Only this module encodes keys, so the parts are valid
/// text.
pub fn parts(key: &[u8]) -> Vec<String> {
    key.split(is_separator)
        .map(|part| String::from_utf8_lossy(part).into_owned())
        .collect()
}

/// Returns the text parts of a key that has exactly `PARTS` of them, without copying.
pub fn split<const PARTS: usize>(key: &[u8]) -> Option<[&str; PARTS]> {
    let mut found = str::from_utf8(key).ok()?.split(char::from(SEPARATOR));
    let mut parts = [""; PARTS];
    for part in &mut parts {
        *part = found.next()?;
    }
    found.next().is_none().then_some(parts)
}

/// Returns the last text part of a key.
pub fn last_part(key: &[u8]) -> String {
    let part = key.rsplit(is_separator).next().unwrap_or_default();
    String::from_utf8_lossy(part).into_owned()
}

/// Splits a key into its leading number and the remainder.
pub fn split_number(key: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = key.split_first_chunk::<8>()?;
    Some((u64::from_be_bytes(*number), rest))
}

/// Returns the key of a repository.
pub fn repository(name: &str) -> Key<state::Repository> {
    Key::new(Table::Repositories, join([name]))
}

/// Returns the prefix of all repositories, which are ordered by name.
pub fn repositories() -> Prefix<state::Repository> {
    Prefix::new(Table::Repositories, Vec::new())
}

/// Returns the key of a tag.
pub fn tag(repository: &str, tag: &str) -> Key<state::Tag> {
    Key::new(Table::Tags, join([repository, tag]))
}

/// Returns the prefix of a repository's tags, which are in ASCII order.
pub fn tags(repository: &str) -> Prefix<state::Tag> {
    Prefix::new(Table::Tags, join_prefix([repository]))
}

/// Returns the prefix of a repository's tags whose names begin with `start`.
pub fn tags_beginning(repository: &str, start: &str) -> Prefix<state::Tag> {
    Prefix::new(Table::Tags, join([repository, start]))
}

/// Returns the key of the reverse index entry from a manifest to one of its tags.
pub fn tagged_by(repository: &str, digest: &str, tag: &str) -> Key<state::Presence> {
    Key::new(Table::TaggedBy, join([repository, digest, tag]))
}

/// Returns the prefix of the tags that point to a manifest.
pub fn tags_of(repository: &str, digest: &str) -> Prefix<state::Presence> {
    Prefix::new(Table::TaggedBy, join_prefix([repository, digest]))
}

/// Returns the key of a manifest in a repository.
pub fn manifest(repository: &str, digest: &str) -> Key<state::Manifest> {
    Key::new(Table::Manifests, join([repository, digest]))
}

/// Returns the prefix of a repository's manifests.
pub fn manifests(repository: &str) -> Prefix<state::Manifest> {
    Prefix::new(Table::Manifests, join_prefix([repository]))
}

/// Returns the prefix of a repository's manifests whose digests begin with `start`.
pub(crate) fn manifests_beginning(repository: &str, start: &str) -> Prefix<state::Manifest> {
    Prefix::new(Table::Manifests, join([repository, start]))
}

/// Returns the key of the reverse index entry from a manifest to a repository that contains it.
/// `gc explain` uses this index.
pub fn manifest_in(digest: &str, repository: &str) -> Key<state::Presence> {
    Key::new(Table::ManifestIn, join([digest, repository]))
}

/// Returns the prefix of the repositories that contain a manifest.
pub fn holders_of_manifest(digest: &str) -> Prefix<state::Presence> {
    Prefix::new(Table::ManifestIn, join_prefix([digest]))
}

/// Returns the key of a manifest's exact bytes in a repository.
pub fn manifest_body(repository: &str, digest: &str) -> Key<state::ManifestBody> {
    let parts = [repository, digest].map(str::as_bytes);
    Key::new(Table::ManifestBodies, parts.join(&BODY_SEPARATOR))
}

/// Returns the key of the list of digests that a manifest references.
pub fn contents(repository: &str, digest: &str) -> Key<state::Contents> {
    Key::new(Table::Contents, join([repository, digest]))
}

/// Returns the key of a manifest's deletion in progress. An empty digest denotes the deletion of
/// the whole repository.
pub fn deletion(repository: &str, digest: &str) -> Key<state::Deletion> {
    Key::new(Table::Deletions, join([repository, digest]))
}

/// Returns the prefix of all deletions in progress.
pub fn deletions() -> Prefix<state::Deletion> {
    Prefix::new(Table::Deletions, Vec::new())
}

/// Returns the key of a blob record, which maps the digest to an object key.
pub fn blob(digest: &str) -> Key<state::Blob> {
    Key::new(Table::Blobs, join([digest]))
}

/// Returns the prefix of all blobs, which are ordered by digest.
pub fn blobs() -> Prefix<state::Blob> {
    Prefix::new(Table::Blobs, Vec::new())
}

/// Returns the key of the record of a recently committed upload.
pub fn committed(upload: &str, digest: &str) -> Key<state::Committed> {
    Key::new(Table::Committed, join([upload, digest]))
}

/// Returns the prefix of all records of committed uploads.
pub(crate) fn all_committed() -> Prefix<state::Committed> {
    Prefix::new(Table::Committed, Vec::new())
}

/// Returns the key of a link, which records that a repository contains a blob.
pub fn link(repository: &str, digest: &str) -> Key<state::Link> {
    Key::new(Table::Links, join([repository, digest]))
}

/// Returns the prefix of a repository's links.
pub fn links(repository: &str) -> Prefix<state::Link> {
    Prefix::new(Table::Links, join_prefix([repository]))
}

/// Returns the key of the reverse index entry from a blob to a repository that links it.
pub fn linked_in(digest: &str, repository: &str) -> Key<state::Presence> {
    Key::new(Table::LinkedIn, join([digest, repository]))
}

/// Returns the prefix of the repositories that link a blob.
pub fn holders_of_blob(digest: &str) -> Prefix<state::Presence> {
    Prefix::new(Table::LinkedIn, join_prefix([digest]))
}

/// Returns the key that records a manifest's reference to a blob or child manifest.
pub fn reference(repository: &str, content: &str, manifest: &str) -> Key<state::Presence> {
    Key::new(Table::References, join([repository, content, manifest]))
}

/// Returns the prefix of a repository's manifests that reference a blob or child manifest.
pub fn references(repository: &str, content: &str) -> Prefix<state::Presence> {
    Prefix::new(Table::References, join_prefix([repository, content]))
}

/// Returns the key that records that `manifest` is a referrer of `subject`.
pub fn referrer(repository: &str, subject: &str, manifest: &str) -> Key<state::Presence> {
    Key::new(Table::Referrers, join([repository, subject, manifest]))
}

/// Returns the prefix of a subject's referrers.
pub fn referrers(repository: &str, subject: &str) -> Prefix<state::Presence> {
    Prefix::new(Table::Referrers, join_prefix([repository, subject]))
}

/// Returns the key of an object's lifecycle state.
pub fn object(object_key: &str) -> Key<state::Object> {
    Key::new(Table::Objects, join([object_key]))
}

/// Returns the key of an upload in progress.
pub fn upload(upload: &str) -> Key<state::Upload> {
    Key::new(Table::Uploads, join([upload]))
}

/// Returns the prefix of all uploads in progress.
pub fn uploads() -> Prefix<state::Upload> {
    Prefix::new(Table::Uploads, Vec::new())
}

/// Returns the queue key of an unreferenced link, ordered by the end of its hold.
pub fn candidate(eligible_at_ms: u64, repository: &str, digest: &str) -> Key<state::Presence> {
    let bytes = with_number_prefix(eligible_at_ms, &join([repository, digest]));
    Key::new(Table::Candidates, bytes)
}

/// Returns the prefix of all candidates, which are ordered oldest first.
pub fn candidates() -> Prefix<state::Presence> {
    Prefix::new(Table::Candidates, Vec::new())
}

/// Returns the queue key of a manifest that no tag or index holds, ordered by when it became
/// unheld. The row is absent while the collector knows that a subject holds the manifest.
pub fn unheld(since_ms: u64, repository: &str, digest: &str) -> Key<state::Presence> {
    let bytes = with_number_prefix(since_ms, &join([repository, digest]));
    Key::new(Table::Unheld, bytes)
}

/// Returns the prefix of all queued unheld manifests, which are ordered oldest first.
pub(crate) fn all_unheld() -> Prefix<state::Presence> {
    Prefix::new(Table::Unheld, Vec::new())
}

/// Returns the queue key of a reclaimed object, ordered by when it was reclaimed.
pub fn reclaimable(since_ms: u64, object_key: &str) -> Key<state::Presence> {
    Key::new(
        Table::Reclaimable,
        with_number_prefix(since_ms, object_key.as_bytes()),
    )
}

/// Returns the prefix of all reclaimed objects, which are ordered oldest first.
pub(crate) fn all_reclaimable() -> Prefix<state::Presence> {
    Prefix::new(Table::Reclaimable, Vec::new())
}

/// Returns the key of the recorded response to a request.
pub fn request(node: u64, boot: u64, serial: u64) -> Key<Response> {
    let bytes = [node.to_be_bytes(), boot.to_be_bytes(), serial.to_be_bytes()].concat();
    Key::new(Table::Requests, bytes)
}

/// Returns the boot and serial numbers in a request key.
pub(crate) fn request_parts(key: &[u8]) -> Option<(u64, u64)> {
    let (_node, rest) = split_number(key)?;
    let (boot, rest) = split_number(rest)?;
    let (serial, _) = split_number(rest)?;
    Some((boot, serial))
}

/// Returns the prefix of the recorded responses to a node's requests.
pub fn requests(node: u64) -> Prefix<Response> {
    Prefix::new(Table::Requests, node.to_be_bytes().to_vec())
}

/// Returns the key of a cluster member.
pub fn member(node: u64) -> Key<state::Member> {
    Key::new(Table::Members, node.to_be_bytes().to_vec())
}

/// Returns the prefix of all members, which are ordered by ID.
pub fn members() -> Prefix<state::Member> {
    Prefix::new(Table::Members, Vec::new())
}

/// Returns the key of the cluster-wide settings.
pub fn settings() -> Key<state::Settings> {
    Key::new(Table::Settings, Vec::new())
}

/// Returns the key of the cluster time.
pub fn clock() -> Key<state::Clock> {
    Key::new(Table::Clock, Vec::new())
}

/// Returns the key of the scrub's progress.
pub(crate) fn scrub() -> Key<state::Scrub> {
    Key::new(Table::Counters, join(["scrub"]))
}

/// Returns the key of the latest move to another object store.
pub(crate) fn store_move() -> Key<state::StoreMove> {
    Key::new(Table::Counters, join(["store_move"]))
}

/// Returns the key of a named counter.
pub fn counter(name: &str) -> Key<state::Counter> {
    Key::new(Table::Counters, join([name]))
}

/// Returns the key of the time at which the registry removed a blob or manifest. Rows are grouped
/// by period, oldest first. Feature level 3.
pub fn removed(period: u64, repository: &str, digest: &str) -> Key<state::Counter> {
    let period = format!("{period:016x}");
    Key::new(
        Table::Counters,
        join(["removed", &period, repository, digest]),
    )
}

/// Returns the prefix of all records of removals.
pub(crate) fn all_removed() -> Prefix<state::Counter> {
    Prefix::new(Table::Counters, join_prefix(["removed"]))
}

/// Returns the key of the number of robot accounts.
pub fn robot_count() -> Key<state::Counter> {
    counter("robots")
}

/// Returns the key of a robot account.
pub fn robot(name: &str) -> Key<state::Robot> {
    Key::new(Table::Robots, join([name]))
}

/// Returns the prefix of all robot accounts, which are ordered by name.
pub fn robots() -> Prefix<state::Robot> {
    Prefix::whole(Table::Robots)
}

/// Returns the prefix of the robot accounts whose names begin with `start`.
pub(crate) fn robots_beginning(start: &str) -> Prefix<state::Robot> {
    Prefix::new(Table::Robots, join([start]))
}

/// Returns the key of the row for a token-signing public key.
pub fn signing_key(key_id: &str) -> Key<state::SigningKey> {
    Key::new(Table::SigningKeys, join([key_id]))
}

/// Returns the prefix of all token-signing public keys, which are ordered by key ID.
pub fn signing_keys() -> Prefix<state::SigningKey> {
    Prefix::whole(Table::SigningKeys)
}

/// Returns the key of an entry in the event log.
pub fn event(sequence: u64) -> Key<state::Event> {
    Key::new(Table::Events, sequence.to_be_bytes().to_vec())
}

/// Returns the key of the newest event's sequence number.
pub fn last_event() -> Key<state::Counter> {
    counter("last_event")
}

/// Returns the key of the number of events removed from the start of the log.
pub fn trimmed_events() -> Key<state::Counter> {
    counter("trimmed_events")
}

/// Returns the key of the number of events missing between the oldest and the newest one. Feature
/// level 3.
pub(crate) fn evicted_events() -> Key<state::Counter> {
    counter("evicted_events")
}

/// Returns the key of a consumer's position in the event log.
pub fn cursor(name: &str) -> Key<state::Cursor> {
    Key::new(Table::Cursors, join([name]))
}

/// Returns the key that marks an event as a change of a tag. The sequence number is inverted so
/// that the newest sorts first.
pub fn tag_change(repository: &str, tag: &str, sequence: u64) -> Key<state::Presence> {
    let mut bytes = join_prefix([repository, tag]);
    bytes.extend((!sequence).to_be_bytes());
    Key::new(Table::TagHistory, bytes)
}

/// Returns the sequence number in a [`tag_change`] key, or 0 if the key is too short.
pub fn tag_change_sequence(key: &[u8]) -> u64 {
    key.last_chunk()
        .map_or(0, |bytes| !u64::from_be_bytes(*bytes))
}

/// Returns the prefix of a tag's changes, which are ordered newest first.
pub(crate) fn tag_changes(repository: &str, tag: &str) -> Prefix<state::Presence> {
    Prefix::new(Table::TagHistory, join_prefix([repository, tag]))
}

/// Returns the prefix of the changes of all tags of a repository.
pub(crate) fn repository_tag_changes(repository: &str) -> Prefix<state::Presence> {
    Prefix::new(Table::TagHistory, join_prefix([repository]))
}

/// Returns the tag in a [`tag_change`] key.
pub(crate) fn changed_tag(key: &[u8]) -> String {
    last_part(&key[..key.len().saturating_sub(size_of::<u64>() + 1)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_of_one_repository_are_contiguous() {
        let prefix = tags("a/b");
        assert!(tag("a/b", "x").bytes().starts_with(prefix.bytes()));
        assert!(!tag("a/bc", "x").bytes().starts_with(prefix.bytes()));
        assert!(!tag("a/b/c", "x").bytes().starts_with(prefix.bytes()));
        assert_eq!(last_part(tag("a/b", "x").bytes()), "x");
        assert_eq!(parts(reference("r", "c", "m").bytes()), ["r", "c", "m"]);
    }

    #[test]
    fn bodies_sort_between_their_repositorys_tags_and_the_next() {
        let body = manifest_body("a", "sha256:m");
        assert!(tag("a", "z").bytes() < body.bytes());
        // No character of a name sorts before `-`.
        assert!(body.bytes() < tag("a-b", "a").bytes());
    }

    #[test]
    fn a_filter_prefix_ends_with_a_separator() {
        let reference = reference("r", "c", "m");
        let prefix = references("r", "c");
        assert_eq!(
            FilterPrefix::Two.of(reference.bytes()),
            Some(prefix.bytes())
        );
        assert_eq!(FilterPrefix::Two.of(prefix.bytes()), Some(prefix.bytes()));
        assert_eq!(
            FilterPrefix::One.of(prefix.bytes()),
            Some(b"r\0".as_slice())
        );
        assert_eq!(FilterPrefix::Two.of(links("r").bytes()), None);
        assert_eq!(FilterPrefix::One.of(b""), None);
    }

    #[test]
    fn times_sort_as_numbers() {
        assert!(candidate(255, "z", "z").bytes() < candidate(256, "a", "a").bytes());
        let key = candidate(7, "r", "d");
        let (time, rest) = split_number(key.bytes()).unwrap();
        assert_eq!(
            (time, parts(rest)),
            (7, vec!["r".to_owned(), "d".to_owned()])
        );
        assert_eq!(split_number(b"short"), None);
    }

    #[test]
    fn every_table_is_listed_once() {
        let mut names: Vec<_> = Table::ALL.iter().map(|table| table.name()).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), Table::ALL.len());
    }
}
