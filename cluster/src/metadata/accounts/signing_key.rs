//! The public keys that verify tokens issued by members. Private keys are never replicated.

use prost::Message;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{PublishSigningKey, Response};
use roadstead_proto::rpc::state::SigningKey;

use crate::metadata::Table;
use crate::metadata::limits::SIGNING_KEY_BYTES_MAX;
use crate::metadata::state::refusal::{done, refuse};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};

/// Stores a member's key in place of its previous one.
pub(in crate::metadata) fn publish<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    publish: &PublishSigningKey,
) -> Result<Response, Fault> {
    if !keys::is_valid_part(&publish.key_id)
        || publish.public_key.is_empty()
        || publish.encoded_len() > SIGNING_KEY_BYTES_MAX
    {
        return Ok(refuse(Reason::Invalid));
    }
    if read::member(transaction, publish.node)?.is_none_or(|member| member.removed) {
        return Ok(refuse(Reason::IdentityMismatch));
    }
    let key = keys::signing_key(&publish.key_id);
    let row = SigningKey {
        node: publish.node,
        algorithm: publish.algorithm.clone(),
        public_key: publish.public_key.clone(),
    };
    if transaction.row(&key)?.is_some_and(|stored| stored != row) {
        return Ok(refuse(Reason::KeyUsed));
    }
    remove(transaction, publish.node)?;
    transaction.put(&key, &row);
    Ok(done())
}

/// Removes a member's key, if any, which invalidates the tokens that it issued.
pub(in crate::metadata) fn remove<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    node: u64,
) -> Result<(), Fault> {
    // The table has at most one row per member, and none at feature level 1.
    for (key, row) in transaction.rows(&keys::signing_keys(), &[], usize::MAX)? {
        if row.node == node {
            transaction.delete_raw(Table::SigningKeys, key);
        }
    }
    Ok(())
}
