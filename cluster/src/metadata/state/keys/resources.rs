//! Keys of replicated resources, which share the table of counters. Robots have their own table.

use roadstead_proto::rpc::policy::StoredPolicy;
use roadstead_proto::rpc::resources::{
    AppliedExport, ChangedResources, Entry, Kind, Resource, ResourceName,
};
use roadstead_proto::rpc::state::{Counter, Presence};

use super::{Key, Prefix, Table, counter, join, join_prefix};
use crate::metadata::limits::RESOURCE_JOURNAL_LENGTH;

const TABLE: Table = Table::Counters;

/// Returns the key of the store's revision.
pub(crate) fn revision() -> Key<Counter> {
    counter("resource_revision")
}

/// Returns the key of a resource.
pub(crate) fn entry(kind: Kind, name: &str) -> Key<Entry> {
    let kind = i32::from(kind).to_string();
    Key::new(TABLE, join(["resource", &kind, name]))
}

/// Returns the prefix of all resources.
pub(crate) fn entries() -> Prefix<Entry> {
    Prefix::new(TABLE, join_prefix(["resource"]))
}

/// Returns the key of the names that a revision changed. Later revisions reuse it.
pub(crate) fn journal(revision: u64) -> Key<ChangedResources> {
    let slot = (revision % RESOURCE_JOURNAL_LENGTH).to_string();
    Key::new(TABLE, join(["resource_journal", &slot]))
}

/// Returns the key of a copy of a project's policy and quota, which spares pushes from decoding its
/// members. The row exists only if the project has either, or lost both while it had repositories.
pub(crate) fn policy(project: &str) -> Key<StoredPolicy> {
    Key::new(TABLE, join(["project_policy", project]))
}

/// Returns the prefix of the policies of all projects.
pub(crate) fn policies() -> Prefix<StoredPolicy> {
    Prefix::new(TABLE, join_prefix(["project_policy"]))
}

/// Returns the key of the robot that has a login name.
pub(crate) fn login(login: &str) -> Key<ResourceName> {
    Key::new(TABLE, join(["robot_login", login]))
}

/// Returns the prefix of all login names.
pub(crate) fn logins() -> Prefix<ResourceName> {
    Prefix::new(TABLE, join_prefix(["robot_login"]))
}

/// Returns the key that marks an imported hash as withdrawn.
pub(crate) fn withdrawn(fingerprint: &str) -> Key<Presence> {
    Key::new(TABLE, join(["withdrawn_hash", fingerprint]))
}

/// Returns the prefix of all withdrawn hashes.
pub(crate) fn withdrawals() -> Prefix<Presence> {
    Prefix::new(TABLE, join_prefix(["withdrawn_hash"]))
}

/// Returns the key that records the deletion of a user or group.
pub(crate) fn deleted(kind: Kind, name: &str) -> Key<Resource> {
    let kind = i32::from(kind).to_string();
    Key::new(TABLE, join(["deleted_name", &kind, name]))
}

/// Returns the prefix of all deleted users and groups.
pub(crate) fn deletions() -> Prefix<Resource> {
    Prefix::new(TABLE, join_prefix(["deleted_name"]))
}

/// Returns the key of the last export that was applied.
pub(crate) fn applied_export() -> Key<AppliedExport> {
    Key::new(TABLE, join(["applied_export"]))
}
