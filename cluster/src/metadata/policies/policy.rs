//! The replicated policy document.

use prost::Message;
use roadstead_proto::rpc::metadata::Response;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::policy::{Policy, StoredPolicy};
use roadstead_proto::rpc::state::Counter;

pub use super::immutability::{Immutability, check_signature_tag, immutability, is_immutable};
use crate::metadata::accounts::resources;
use crate::metadata::content::activity;
use crate::metadata::level;
use crate::metadata::limits::POLICY_BYTES_MAX;
use crate::metadata::state::keys::policy as keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::read;
use crate::metadata::state::refusal::{done, refuse};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};

pub(in crate::metadata) fn is_enabled<V: View + ?Sized>(view: &V) -> Result<bool, Fault> {
    Ok(read::feature_level(view)? >= level::POLICIES)
}

/// Returns whether a document has rules for the pull gate other than those for signatures.
pub fn has_gate_rules(policy: &Policy) -> bool {
    let mut signatures = policy.signatures.iter();
    signatures.any(|rule| !rule.cosign_identities.is_empty())
        || !policy.vulnerabilities.is_empty()
        || !policy.blocklist.is_empty()
        || !policy.minimum_age.is_empty()
}

/// Returns the revision of the document, or 0 if none was ever applied.
pub fn revision<V: View + ?Sized>(view: &V) -> Result<u64, Fault> {
    Ok(view.row(&keys::revision())?.unwrap_or_default().value)
}

/// Returns the document in effect.
pub fn current<V: View + ?Sized>(view: &V) -> Result<StoredPolicy, Fault> {
    Ok(view.row(&keys::document())?.unwrap_or_default())
}

/// Replaces the document, which the proposer has validated.
pub(in crate::metadata) fn set<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    policy: &Policy,
) -> Result<Response, Fault> {
    if policy.encoded_len() > POLICY_BYTES_MAX {
        return Ok(refuse(Reason::Invalid));
    }
    let stored = current(transaction)?;
    let previous = stored.policy.unwrap_or_default();
    if previous == *policy {
        return Ok(done());
    }
    // The recorded times are too coarse for the new rules.
    if activity::pull_resolution_ms(policy) < activity::pull_resolution_ms(&previous) {
        activity::restart(transaction, moment);
    }
    for quota in previous.quotas.iter().chain(&policy.quotas) {
        resources::policies::update_limit(transaction, policy, &quota.prefix)?;
    }
    let rules = Policy {
        immutability: policy.immutability.clone(),
        ..Policy::default()
    };
    transaction.put(&keys::immutability(), &rules);
    let revision = stored.revision + 1;
    transaction.put(&keys::revision(), &Counter { value: revision });
    let stored = StoredPolicy {
        revision,
        applied_at_unix_ms: moment.unix_ms,
        policy: Some(policy.clone()),
    };
    transaction.put(&keys::document(), &stored);
    Ok(done())
}
