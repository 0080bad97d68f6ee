//! The rules for credentials from another registry: login names, and hashes in documents.

use std::collections::BTreeMap;

use roadstead_cluster::metadata::accounts::imported::{is_hash, is_withdrawn};
use roadstead_cluster::read;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::resource_result::Effect;
use roadstead_proto::rpc::resources::{Kind, Resource, Robot, RobotSecret};
use uuid::Uuid;

use super::refuse_token;
use crate::plan::Plan;
use crate::plan::context::label;
use crate::plan::operation::Operation;
use crate::{Context, ResourceError};

fn robot(resource: Option<&Resource>) -> Option<&Robot> {
    match resource?.spec.as_ref()? {
        Spec::Robot(robot) => Some(robot),
        _ => None,
    }
}

fn login(resource: Option<&Resource>) -> Option<&str> {
    robot(resource)?.login.as_deref()
}

/// Turns a robot's document into what is stored. Its hash goes through [`secret`] instead.
pub(crate) fn prepare_robot(
    context: &Context<'_>,
    current: Option<&Resource>,
    wanted: &mut Robot,
) -> Result<(), ResourceError> {
    let current = login(current);
    let login = wanted.login.as_deref().or(current);
    let login = login.filter(|it| !it.is_empty());
    if login != current {
        context.require(Operation::ImportCredentials, None)?;
    }
    wanted.login = login.map(str::to_owned);
    wanted.secret_hash.clear();
    wanted.expires_at_unix_ms = None;
    Ok(())
}

/// Returns the secret that a robot's document sets, unless the robot has it or it was withdrawn.
///
/// The ID of an imported secret ends with the document's expiry. A renewal keeps the ID, so the two
/// then differ, and a document no longer changes the expiry.
pub(crate) fn secret(
    context: &Context<'_>,
    name: &str,
) -> Result<Option<RobotSecret>, ResourceError> {
    let document = context.documents.get(&(Kind::Robot, name));
    let wanted = robot(document.and_then(|it| it.resource.as_ref()));
    let Some(wanted) = wanted.filter(|it| !it.secret_hash.is_empty()) else {
        return Ok(None);
    };
    let (hash, expires_at_unix_ms) = (&wanted.secret_hash, wanted.expires_at_unix_ms());
    let metadata = &context.resources.metadata;
    let row = metadata.read_local(|view| read::robot(view, name))?;
    if let Some(row) = row.filter(|it| it.secret_hash == hash.as_bytes()) {
        if row.expires_at_unix_ms == expires_at_unix_ms {
            return Ok(None);
        }
        if !row
            .credential_id
            .ends_with(&format!(".{}", row.expires_at_unix_ms))
        {
            context.skip(Kind::Robot, name, format!(
                "robot {name} was renewed here, and keeps its expiry; change that with `roadstead robot renew {name} --expires`"
            ));
            return Ok(None);
        }
    } else if is_ignored(context, Kind::Robot, name, hash)? {
        return Ok(None);
    }
    context.require(Operation::ImportCredentials, None)?;
    refuse_token(context.principal)?;
    Ok(Some(RobotSecret {
        secret_hash: hash.clone().into(),
        credential_id: format!("{}.{expires_at_unix_ms}", Uuid::new_v4()),
        expires_at_unix_ms,
        overlap_until_unix_ms: 0,
    }))
}

/// Returns whether a document's hash was withdrawn, and warns if so. A document with `version: 0` is
/// taken at its word, because it fails as long as the account exists and so is not applied routinely.
pub(crate) fn is_ignored(
    context: &Context<'_>,
    kind: Kind,
    name: &str,
    hash: &str,
) -> Result<bool, ResourceError> {
    let version = context
        .documents
        .get(&(kind, name))
        .and_then(|it| it.version);
    let metadata = &context.resources.metadata;
    let is_ignored = is_hash(hash.as_bytes())
        && version != Some(0)
        && metadata.read_local(|view| is_withdrawn(view, hash))?;
    if is_ignored {
        let reason = format!(
            "{}: the hash is ignored, because its secret was replaced or revoked here; remove it from the file",
            label(kind, name)
        );
        context.skip(kind, name, reason);
    }
    Ok(is_ignored)
}

/// Keeps two accounts from having one name to log in with.
pub(crate) fn check_logins(context: &Context<'_>, plan: &Plan) -> Result<(), ResourceError> {
    let results = plan.results.results.iter();
    let new_users = results.filter(|it| it.kind() == Kind::User && it.effect() == Effect::Created);
    let new_users = Vec::from_iter(new_users.map(|it| it.name.as_str()));
    let changes = plan.changes.iter().filter(|it| it.kind() == Kind::Robot);
    let changed =
        BTreeMap::from_iter(changes.map(|it| (it.name.as_str(), login(it.resource.as_ref()))));
    if new_users.is_empty() && changed.values().all(Option::is_none) {
        return Ok(());
    }
    let stored = context.all_stored(Kind::Robot)?.into_iter();
    let stored = stored.filter_map(|it| Some((login(it.resource.as_ref())?, it.name())));
    let (kept, earlier): (BTreeMap<_, _>, BTreeMap<_, _>) =
        stored.partition(|(_, name)| !changed.contains_key(name));
    let conflict = |what: &str, name: &str, login: &str, owner: String| {
        Err(ResourceError::Conflict(format!(
            "{what} {name}: {owner} already logs in as {login}"
        )))
    };
    let mut owners = kept;
    for (name, login) in changed {
        let Some(login) = login else { continue };
        if let Some(other) = owners.insert(login, name) {
            return conflict("robot", name, login, format!("robot {other}"));
        }
        // A name that an htpasswd file took later must not prevent a rotation.
        if earlier.get(login) != Some(&name) && context.knows(Kind::User, login) {
            return conflict("robot", name, login, "a user".to_owned());
        }
    }
    for user in new_users {
        if let Some(robot) = owners.get(user) {
            return conflict("user", user, user, format!("robot {robot}"));
        }
    }
    Ok(())
}
