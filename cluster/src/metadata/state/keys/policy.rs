//! Keys of the policy document, usage accounting and manifest activity.

use roadstead_proto::rpc::policy::{Policy, StoredPolicy};
use roadstead_proto::rpc::state;

use super::{Key, Prefix, Table, counter, join, join_prefix};

/// Returns the key of the policy document.
pub fn document() -> Key<StoredPolicy> {
    Key::new(Table::Policy, join(["document"]))
}

/// Returns the key of a copy of the document's immutability rules, which spares pushes from
/// decoding the rest.
pub fn immutability() -> Key<Policy> {
    Key::new(Table::Policy, join(["immutability"]))
}

/// Returns the key of the usage backfill's position. The row exists only during a backfill.
pub fn backfill() -> Key<state::UsageBackfill> {
    Key::new(Table::Policy, join(["backfill"]))
}

/// Returns the key of a copy of the document's revision.
pub fn revision() -> Key<state::Counter> {
    counter("policy_revision")
}

/// Returns the key of a name prefix's usage and quota. The empty prefix is the whole registry.
pub fn usage(prefix: &str) -> Key<state::PrefixUsage> {
    Key::new(Table::Usage, join([prefix]))
}

/// Returns the key of the size with which a blob counts for a repository. The name ends with a
/// slash, so that one seek covers a repository and those below it.
pub fn counted(digest: &str, repository: &str) -> Key<state::Counter> {
    let mut bytes = join([digest, repository]);
    bytes.push(b'/');
    Key::new(Table::Counted, bytes)
}

/// Returns the repository in a [`counted`] key.
pub(crate) fn counted_repository(key: &[u8]) -> String {
    super::last_part(key.strip_suffix(b"/").unwrap_or(key))
}

/// Returns the key prefix of the repositories under `prefix` for which a blob counts.
pub(crate) fn counted_under(digest: &str, prefix: &str) -> Prefix<state::Counter> {
    match prefix {
        "" => Prefix::new(Table::Counted, join_prefix([digest])),
        prefix => Prefix(counted(digest, prefix)),
    }
}

/// Returns the key of a manifest's most recent use.
pub fn activity(repository: &str, digest: &str) -> Key<state::Activity> {
    Key::new(Table::Activity, join([repository, digest]))
}

/// Returns the prefix of the activity of a repository's manifests.
pub(crate) fn activity_in(repository: &str) -> Prefix<state::Activity> {
    Prefix::new(Table::Activity, join_prefix([repository]))
}

/// Returns the prefix of the contents of a repository's manifests.
pub(crate) fn contents_in(repository: &str) -> Prefix<state::Contents> {
    Prefix::new(Table::Contents, join_prefix([repository]))
}

/// Returns the key of the cluster time since which pulls have been recorded without a gap.
pub fn pulls_since() -> Key<state::Counter> {
    counter("pulls_since")
}

/// Like [`counted`], with all fields of the row.
pub(crate) fn share(digest: &str, repository: &str) -> Key<state::Counted> {
    Key::new(Table::Counted, counted(digest, repository).bytes().to_vec())
}

/// Like [`counted_under`], with all fields of the rows.
pub(crate) fn shares_under(digest: &str, prefix: &str) -> Prefix<state::Counted> {
    Prefix::new(
        Table::Counted,
        counted_under(digest, prefix).bytes().to_vec(),
    )
}
