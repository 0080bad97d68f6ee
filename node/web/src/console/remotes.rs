//! Upstreams, replication rules and the pair of sites.

use roadstead_images::browse::present;
use roadstead_proto::rpc::replication::remotes_client::RemotesClient;
use roadstead_proto::rpc::replication::replication_client::ReplicationClient;
use roadstead_proto::rpc::replication::{
    ListReplicationRulesRequest, RuleStatus, RunReplicationRequest, TestRemoteRequest, TestStep,
};
use roadstead_proto::rpc::sites::sites_client::SitesClient;
use roadstead_proto::rpc::sites::{GetSiteStatusRequest, SiteStatus};
use roadstead_remote::without_quotations;

use super::{Console, WebError, started};

/// No result has text from the body of a response, so that a form cannot be used to read other
/// servers.
impl Console<'_> {
    pub(crate) async fn test_remote(
        &self,
        name: &str,
        image: &str,
    ) -> Result<Vec<TestStep>, WebError> {
        let request = TestRemoteRequest {
            name: name.to_owned(),
            image: present(image.to_owned()),
        };
        let mut client = RemotesClient::new(self.admin.clone());
        let mut results = client.test_remote(request).await?.into_inner();
        let mut steps = Vec::new();
        while let Some(mut step) = results.message().await? {
            step.detail = without_quotations(&step.detail).to_owned();
            steps.push(step);
        }
        Ok(steps)
    }

    pub(crate) async fn rule_progress(&self) -> Result<Vec<RuleStatus>, WebError> {
        let mut client = ReplicationClient::new(self.admin.clone());
        let listed = client.list_replication_rules(ListReplicationRulesRequest::default());
        let mut rules = listed.await?.into_inner().rules;
        for rule in &mut rules {
            rule.last_error = without_quotations(&rule.last_error).to_owned();
        }
        Ok(rules)
    }

    pub(crate) async fn site_status(&self) -> Result<SiteStatus, WebError> {
        let mut client = SitesClient::new(self.admin.clone());
        let status = client.get_site_status(GetSiteStatusRequest {}).await?;
        Ok(status.into_inner())
    }

    /// Starts a reconciliation.
    pub(crate) async fn run_rule(&self, name: &str) -> Result<(), WebError> {
        let request = RunReplicationRequest {
            rule: name.to_owned(),
            dry_run: false,
        };
        let mut client = ReplicationClient::new(self.admin.clone());
        let changes = client.run_replication(request).await?.into_inner();
        let outcome = started(changes).await;
        outcome.map_err(|error| WebError::Conflict(without_quotations(&error.to_string()).into()))
    }
}
