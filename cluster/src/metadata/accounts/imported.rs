//! Credentials from another registry: the login names of robots, and hashes that were withdrawn.
//!
//! An imported hash stays in resource files, which are applied again and again. The state therefore
//! remembers each one that was replaced or deleted, so that a file cannot bring it back.

use roadstead_proto::Algorithm;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Resource, ResourceName};
use roadstead_proto::rpc::state::{Presence, Robot};

use crate::metadata::level;
use crate::metadata::limits::ROBOTS_MAX;
use crate::metadata::state::keys::Key;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt, for_each};
use crate::metadata::state::{keys, read};

/// Starts every imported hash. The node interprets the rest.
pub const HASH_PREFIX: &str = "pbkdf2:";

/// Returns whether the hash of a password or a robot's secret was imported.
pub fn is_hash(hash: &[u8]) -> bool {
    hash.starts_with(HASH_PREFIX.as_bytes())
}

/// Returns the name of the robot that has a login name.
pub fn robot_of<V: View + ?Sized>(view: &V, login: &str) -> Result<Option<String>, Fault> {
    if !keys::is_valid_part(login) {
        return Ok(None);
    }
    Ok(view.row(&keys::resources::login(login))?.map(|it| it.name))
}

/// Returns whether an account once had this hash, and lost it.
pub fn is_withdrawn<V: View + ?Sized>(view: &V, hash: &str) -> Result<bool, Fault> {
    view.has(&mark(hash.as_bytes()))
}

/// The mark does not help to guess the secret, because the salt is not kept.
fn mark(hash: &[u8]) -> Key<Presence> {
    keys::resources::withdrawn(Algorithm::Sha256.digest(hash).hex())
}

fn replace_hash<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    old: &[u8],
    new: &[u8],
) -> Result<(), Fault> {
    // A restore can carry an imported hash into a state of a lower level.
    if old != new
        && is_hash(old)
        && read::feature_level(transaction)? >= level::IMPORTED_CREDENTIALS
    {
        transaction.put(&mark(old), &Presence {});
    }
    Ok(())
}

/// Records what a user loses through a change.
pub(in crate::metadata) fn change_user<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    old: Option<&Resource>,
    new: Option<&Resource>,
) -> Result<(), Fault> {
    let [old, new] = [old, new].map(|it| match it.and_then(|it| it.spec.as_ref()) {
        Some(Spec::User(user)) => user.password_hash.as_str(),
        _ => "",
    });
    replace_hash(transaction, old.as_bytes(), new.as_bytes())
}

/// Writes or deletes a robot, with its login name, and records the hash that it loses.
pub(in crate::metadata) fn store_robot<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    name: &str,
    row: Option<&Robot>,
) -> Result<(), Fault> {
    let key = keys::robot(name);
    if let Some(old) = transaction.row(&key)? {
        let hash = row.map(|it| it.secret_hash.clone()).unwrap_or_default();
        replace_hash(transaction, &old.secret_hash, &hash)?;
        // The same command may have given the name to another robot already.
        if robot_of(transaction, &old.login)?.as_deref() == Some(name) {
            transaction.delete(&keys::resources::login(&old.login));
        }
    }
    let Some(row) = row else {
        transaction.delete(&key);
        return Ok(());
    };
    if !row.login.is_empty() {
        let owner = ResourceName {
            kind: Kind::Robot.into(),
            name: name.to_owned(),
        };
        transaction.put(&keys::resources::login(&row.login), &owner);
    }
    transaction.put(&key, row);
    Ok(())
}

/// Copies the withdrawals of a later state into one that is being restored.
pub(in crate::metadata) fn carry_withdrawals<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    later: &dyn View,
) -> Result<(), Fault> {
    let marks = keys::resources::withdrawals();
    for_each(later, &marks, Vec::new(), |key, row| {
        transaction.put(&keys::resources::withdrawn(&keys::last_part(key)), &row);
        Ok(())
    })
}

/// Checks that each login name leads to the one robot that has it.
pub(in crate::metadata) fn check<V: View + ?Sized>(
    view: &V,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    let mut robots = read::robots(view, None, ROBOTS_MAX as usize)?.items;
    robots.retain(|(_, row)| !row.login.is_empty());
    for (name, row) in &robots {
        if robot_of(view, &row.login)?.as_ref() != Some(name) {
            violations.push(format!("the login name of robot {name} is not its own"));
        }
    }
    let logins = view.rows(&keys::resources::logins(), &[], usize::MAX)?;
    if logins.len() > robots.len() {
        violations.push("a login name has outlived its robot".to_owned());
    }
    Ok(())
}
