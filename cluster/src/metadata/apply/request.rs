//! Request deduplication: a request is executed at most once, however often it is proposed.
//!
//! Each node gives its requests serial numbers. The response to a request is kept until the node
//! reports, in a later command, that its lowest outstanding serial is higher. A repeated serial
//! gets the recorded response.

use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{Origin, Response};
use roadstead_proto::rpc::state::Member;

use crate::metadata::Table;
use crate::metadata::limits::REQUESTS_DROPPED_MAX;
use crate::metadata::state::keys;
use crate::metadata::state::refusal::refuse;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// Looks up a request and drops a few responses that are no longer needed. Returns the recorded
/// response for a retry, a refusal for a stale request, or `None` if the request must be executed.
pub(in crate::metadata) fn admit<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    origin: &Origin,
) -> Result<Option<Response>, Fault> {
    let key = keys::member(origin.node);
    let Some(mut member) = transaction.row(&key)? else {
        return Ok(Some(refuse(Reason::BootStale)));
    };
    if member.removed || member.boot != origin.boot {
        return Ok(Some(refuse(Reason::BootStale)));
    }
    let before = member.clone();
    member.lowest_serial = member.lowest_serial.max(origin.lowest_outstanding);
    drop_obsolete_responses(transaction, origin.node, &mut member)?;
    if member != before {
        transaction.put(&key, &member);
    }
    if origin.serial < member.lowest_serial {
        // The response may have been dropped, so it is unknown whether the request was executed.
        return Ok(Some(refuse(Reason::SerialForgotten)));
    }
    transaction.row(&keys::request(origin.node, origin.boot, origin.serial))
}

/// Records the response to a request.
pub(in crate::metadata) fn remember<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    origin: &Origin,
    response: &Response,
) {
    transaction.put(
        &keys::request(origin.node, origin.boot, origin.serial),
        response,
    );
}

/// The serial number of a node's first request in each boot.
const FIRST_SERIAL: u64 = 1;

/// Drops a bounded number of the node's responses that can no longer be requested. Responses of
/// earlier boots come first, and are found by a scan that resumes where the previous one ended.
/// Responses of the current boot are then deleted by serial, without checking that they exist.
fn drop_obsolete_responses<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    node: u64,
    member: &mut Member,
) -> Result<(), Fault> {
    if member.dropped_boot < member.boot {
        let from = keys::request(node, member.dropped_boot, member.dropped_serial);
        let end = keys::request(node, member.boot, 0);
        let oldest = transaction.keys(&keys::requests(node), from.bytes(), REQUESTS_DROPPED_MAX)?;
        let earlier = oldest
            .into_iter()
            .take_while(|key| key.as_slice() < end.bytes());
        let mut dropped = 0;
        for key in earlier {
            if let Some((boot, serial)) = keys::request_parts(&key) {
                (member.dropped_boot, member.dropped_serial) = (boot, serial.saturating_add(1));
            }
            transaction.delete_raw(Table::Requests, key);
            dropped += 1;
        }
        if dropped == REQUESTS_DROPPED_MAX {
            return Ok(());
        }
        (member.dropped_boot, member.dropped_serial) = (member.boot, FIRST_SERIAL);
    }
    let batch_end = member
        .dropped_serial
        .saturating_add(REQUESTS_DROPPED_MAX as u64);
    let end = member.lowest_serial.min(batch_end);
    for serial in member.dropped_serial..end {
        transaction.delete(&keys::request(node, member.boot, serial));
    }
    member.dropped_serial = end.max(member.dropped_serial);
    Ok(())
}
