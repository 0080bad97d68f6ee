//! Records when robot accounts and personal tokens were last used.

use roadstead_proto::rpc::metadata::record_use::Owner;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{RecordUse, Response};

use crate::metadata::state::keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::{done, refuse};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};

pub(in crate::metadata) fn record<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    used: &RecordUse,
) -> Result<Response, Fault> {
    match used.owner.as_ref().ok_or(Fault::UnknownCommand)? {
        Owner::Robot(name) | Owner::User(name) if !keys::is_valid_part(name) => {
            return Ok(refuse(Reason::Invalid));
        }
        Owner::Robot(name) => {
            let key = keys::robot(name);
            let Some(mut robot) = transaction.row(&key)? else {
                return Ok(done());
            };
            if let Some(previous) = robot
                .previous
                .as_mut()
                .filter(|it| it.id == used.credential_id)
            {
                previous.last_used_unix_ms = moment.unix_ms;
            } else if robot.credential_id != used.credential_id {
                return Ok(done());
            }
            robot.last_used_unix_ms = moment.unix_ms;
            transaction.put(&key, &robot);
        }
        Owner::User(name) => {
            let key = keys::accounts::account(name);
            let mut account = transaction.row(&key)?.unwrap_or_default();
            let mut tokens = account.tokens.iter_mut();
            if let Some(token) = tokens.find(|it| it.id == used.credential_id) {
                token.last_used_unix_ms = moment.unix_ms;
                transaction.put(&key, &account);
            }
        }
    }
    Ok(done())
}
