//! The registry's policy, and the scans by which it judges.

use roadstead_proto::rpc::admin::images_client::ImagesClient;
use roadstead_proto::rpc::admin::{BlockImageRequest, BlockImageResponse, UnblockImageRequest};
use roadstead_proto::rpc::policy::policies_client::PoliciesClient;
use roadstead_proto::rpc::policy::{ApplyPolicyRequest, GetPolicyRequest, Policy};
use roadstead_proto::rpc::scans::ImageName;
use roadstead_proto::rpc::scans::vulnerabilities_client::VulnerabilitiesClient;

use super::{Console, WebError};

impl Console<'_> {
    /// Returns the policy and its revision.
    pub(crate) async fn policy(&self) -> Result<(Policy, u64), WebError> {
        let mut client = PoliciesClient::new(self.admin.clone());
        let stored = client.get_policy(GetPolicyRequest {}).await?.into_inner();
        Ok((stored.policy.unwrap_or_default(), stored.revision))
    }

    pub(crate) async fn block(
        &self,
        request: BlockImageRequest,
    ) -> Result<BlockImageResponse, WebError> {
        let mut client = ImagesClient::new(self.admin.clone());
        Ok(client.block_image(request).await?.into_inner())
    }

    pub(crate) async fn unblock(&self, image: String) -> Result<(), WebError> {
        let mut client = ImagesClient::new(self.admin.clone());
        Ok(client
            .unblock_image(UnblockImageRequest { image })
            .await
            .map(drop)?)
    }

    pub(crate) async fn scan(&self, image: String) -> Result<(), WebError> {
        let mut client = VulnerabilitiesClient::new(self.admin.clone());
        Ok(client.scan_image(ImageName { image }).await.map(drop)?)
    }

    /// Replaces the policy, and returns the warnings.
    pub(crate) async fn apply_policy(&self, policy: Policy) -> Result<Vec<String>, WebError> {
        let request = ApplyPolicyRequest {
            policy: Some(policy),
            ..ApplyPolicyRequest::default()
        };
        let mut client = PoliciesClient::new(self.admin.clone());
        Ok(client.apply_policy(request).await?.into_inner().warnings)
    }
}
