//! The registry's policy.

use roadstead_proto::rpc::policy::policies_client::PoliciesClient;
use roadstead_proto::rpc::policy::{ApplyPolicyRequest, GetPolicyRequest, Policy};

use super::{Console, WebError};

impl Console<'_> {
    /// Returns the policy and its revision.
    pub(crate) async fn policy(&self) -> Result<(Policy, u64), WebError> {
        let mut client = PoliciesClient::new(self.admin.clone());
        let stored = client.get_policy(GetPolicyRequest {}).await?.into_inner();
        Ok((stored.policy.unwrap_or_default(), stored.revision))
    }

    /// Replaces the policy, and returns the warnings.
    pub(crate) async fn apply_policy(&self, policy: Policy) -> Result<Vec<String>, WebError> {
        let request = ApplyPolicyRequest {
            policy: Some(policy),
            dry_run: false,
        };
        let mut client = PoliciesClient::new(self.admin.clone());
        Ok(client.apply_policy(request).await?.into_inner().warnings)
    }
}
