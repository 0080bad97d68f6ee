//! Commands for robot accounts. The state bounds their size; the node interprets grants and expiry.

use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{CreateRobot, Response, RevokeRobot, RotateRobot};
use roadstead_proto::rpc::state::{Grant, Robot};

use super::imported;
use crate::metadata::limits::{
    ROBOT_ACTIONS_MAX, ROBOT_DESCRIPTION_BYTES_MAX, ROBOT_FIELD_BYTES_MAX, ROBOT_GRANTS_MAX,
    ROBOTS_MAX,
};
use crate::metadata::state::keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::{done, refuse};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};

pub(in crate::metadata) fn create<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    create: &CreateRobot,
) -> Result<Response, Fault> {
    let robot = Robot {
        description: create.description.clone(),
        secret_hash: create.secret_hash.clone(),
        credential_id: create.credential_id.clone(),
        grants: create.grants.clone(),
        created_at_unix_ms: moment.unix_ms,
        version: 0,
        expires_at_unix_ms: create.expires_at_unix_ms,
        created_by: create.created_by.clone(),
        rotated_by: String::new(),
        last_used_unix_ms: 0,
        ..Robot::default()
    };
    if !fits(&create.name) || !keys::is_valid_part(&create.name) || !is_valid(&robot) {
        return Ok(refuse(Reason::Invalid));
    }
    let key = keys::robot(&create.name);
    if transaction.has(&key)? {
        return Ok(refuse(Reason::RobotExists));
    }
    let mut count = transaction.row(&keys::robot_count())?.unwrap_or_default();
    if count.value >= ROBOTS_MAX {
        return Ok(refuse(Reason::LimitExceeded));
    }
    count.value += 1;
    transaction.put(&keys::robot_count(), &count);
    transaction.put(&key, &robot);
    Ok(done())
}

pub(in crate::metadata) fn rotate<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    rotate: &RotateRobot,
) -> Result<Response, Fault> {
    let key = keys::robot(&rotate.name);
    let Some(previous) = transaction.row(&key)? else {
        return Ok(refuse(Reason::RobotUnknown));
    };
    // Reusing the ID would keep tokens that were issued for the previous secret valid.
    if previous.credential_id == rotate.credential_id {
        return Ok(refuse(Reason::KeyUsed));
    }
    let robot = Robot {
        secret_hash: rotate.secret_hash.clone(),
        credential_id: rotate.credential_id.clone(),
        expires_at_unix_ms: rotate
            .expires_at_unix_ms
            .unwrap_or(previous.expires_at_unix_ms),
        rotated_by: rotate.rotated_by.clone(),
        previous: None,
        ..previous
    };
    if !is_valid(&robot) {
        return Ok(refuse(Reason::Invalid));
    }
    imported::store_robot(transaction, &rotate.name, Some(&robot))?;
    Ok(done())
}

pub(in crate::metadata) fn revoke<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    revoke: &RevokeRobot,
) -> Result<Response, Fault> {
    let key = keys::robot(&revoke.name);
    if !transaction.has(&key)? {
        return Ok(refuse(Reason::RobotUnknown));
    }
    let mut count = transaction.row(&keys::robot_count())?.unwrap_or_default();
    count.value = count.value.saturating_sub(1);
    transaction.put(&keys::robot_count(), &count);
    imported::store_robot(transaction, &revoke.name, None)?;
    Ok(done())
}

pub(in crate::metadata) fn is_valid(robot: &Robot) -> bool {
    let is_valid_grant = |grant: &Grant| {
        fits(&grant.repository)
            && grant.actions.len() <= ROBOT_ACTIONS_MAX
            && grant.actions.iter().all(fits)
    };
    fits(&robot.secret_hash)
        && fits(&robot.credential_id)
        && (robot.login.is_empty() || fits(&robot.login) && keys::is_valid_part(&robot.login))
        && robot.description.len() <= ROBOT_DESCRIPTION_BYTES_MAX
        && robot.created_by.len().max(robot.rotated_by.len()) <= ROBOT_DESCRIPTION_BYTES_MAX
        && robot.grants.len() <= ROBOT_GRANTS_MAX
        && robot.grants.iter().all(is_valid_grant)
}

fn fits(field: &impl AsRef<[u8]>) -> bool {
    (1..=ROBOT_FIELD_BYTES_MAX).contains(&field.as_ref().len())
}
