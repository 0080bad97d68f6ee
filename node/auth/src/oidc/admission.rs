//! Applies changed OpenID Connect settings to credentials that were issued earlier.
//!
//! A provider is not asked for each request, so a credential remembers the settings that its
//! user satisfied, and stops working when those no longer imply the current ones.

use prost::Message;
use roadstead_config::sign_in::Provider;
use roadstead_proto::rpc::state::Admission;
use roadstead_proto::rpc::state::admission::Claim;

use crate::accounts::secret::version;

pub(crate) fn of(provider: &Provider) -> Admission {
    let claims = provider
        .required_claims
        .iter()
        .map(|(name, accepted)| Claim {
            name: name.clone(),
            accepted: accepted.clone(),
        });
    Admission {
        required_claims: claims.collect(),
        groups_claim: provider.groups_claim.clone(),
    }
}

/// A short value that changes with the settings, for tokens that cannot carry them.
pub(crate) fn stamp(provider: &Provider) -> String {
    version(&of(provider).encode_to_vec())
}

/// Whether everyone who satisfied `earlier` also satisfies `current`.
pub(crate) fn implies(earlier: &Admission, current: &Admission) -> bool {
    let is_met = |required: &Claim| {
        earlier.required_claims.iter().any(|met| {
            met.name == required.name
                && met.accepted.iter().all(|it| required.accepted.contains(it))
        })
    };
    earlier.groups_claim == current.groups_claim && current.required_claims.iter().all(is_met)
}
