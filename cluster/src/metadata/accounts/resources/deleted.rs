//! The names of deleted users and groups.
//!
//! A name stays in resource files and access rules after its account is gone. The state remembers the
//! deletion, so that a node can tell a reused name from a new one.

use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Group, Kind, Resource, User};

use super::kind_of;
use crate::metadata::accounts::imported;
use crate::metadata::level;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt, for_each};
use crate::metadata::state::{keys, read};

/// Returns what remains of the last deleted user or group of this name: a user's `former_hashes`,
/// and as `password_hash` the one among them that was still valid.
pub fn get<V: View + ?Sized>(view: &V, kind: Kind, name: &str) -> Result<Option<Resource>, Fault> {
    view.row(&keys::resources::deleted(kind, name))
}

/// Records the deletion of a resource, if it is a user or a group.
pub(super) fn record<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    resource: &Resource,
) -> Result<(), Fault> {
    let spec = match &resource.spec {
        Some(Spec::User(user)) => Spec::User(remains(user)),
        Some(Spec::Group(_)) => Spec::Group(Group::default()),
        _ => return Ok(()),
    };
    if read::feature_level(transaction)? >= level::DELETED_NAMES {
        let row = Resource {
            name: resource.name.clone(),
            spec: Some(spec),
        };
        transaction.put(&keys::resources::deleted(kind_of(&row), &row.name), &row);
    }
    Ok(())
}

/// Keeps only the hashes that administrators set, which a file may still have.
fn remains(user: &User) -> User {
    let last = if user.superseded_hash.is_empty() {
        &user.password_hash
    } else {
        &user.superseded_hash
    };
    let mut former_hashes = user.former_hashes.clone();
    if !last.is_empty() && !imported::is_hash(last.as_bytes()) && !former_hashes.contains(last) {
        former_hashes.push(last.clone());
    }
    let valid = former_hashes
        .iter()
        .find(|hash| **hash == user.password_hash);
    User {
        password_hash: valid.cloned().unwrap_or_default(),
        former_hashes,
        ..User::default()
    }
}

/// Copies the deletions of a later state into one that is being restored.
pub(in crate::metadata) fn carry<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    later: &dyn View,
) -> Result<(), Fault> {
    let rows = keys::resources::deletions();
    for_each(later, &rows, Vec::new(), |_, row| record(transaction, &row))
}
