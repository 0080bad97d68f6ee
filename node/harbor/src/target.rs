//! The admin calls of a copy. Each is repeated while the node or its cluster is unavailable.

use roadstead_base::net::admin_api::ORIGIN_TIMES_MAX;
use roadstead_client::error::CliError;
use roadstead_client::node::Node;
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::admin::descriptions_client::DescriptionsClient;
use roadstead_proto::rpc::admin::migration_client::MigrationClient;
use roadstead_proto::rpc::admin::set_origin_times_request::Times;
use roadstead_proto::rpc::admin::{
    GetCollectionStatusRequest, GetDescriptionRequest, ListContentsRequest,
    ListRepositoriesRequest, SetDescriptionRequest, SetOriginTimesRequest,
};
use tonic::{Code, Response, Status};

use crate::comparison::Contents;
use crate::limits::{BACKOFF, LOCAL_PAGE_ITEMS, RETRIES};

pub(crate) struct Target<'a>(pub(crate) &'a Node);

impl Target<'_> {
    async fn call<T>(
        &self,
        send: impl AsyncFn() -> Result<Response<T>, Status>,
    ) -> Result<T, CliError> {
        let mut retries = 0;
        loop {
            let status = match send().await {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) => status,
            };
            let mut error = self.0.failed(&status);
            if status.code() == Code::Unavailable {
                error = CliError::unreachable(error.message().to_owned());
            }
            if !error.is_unreachable() || retries == RETRIES {
                return Err(error);
            }
            tokio::time::sleep(BACKOFF.delay(retries)).await;
            retries += 1;
        }
    }

    /// Returns the age at which untagged images expire, if they do.
    pub(crate) async fn untagged_age_ms(&self) -> Result<Option<u64>, CliError> {
        let (client, request) = (
            || self.0.client.clone(),
            GetCollectionStatusRequest::default,
        );
        let status = self.call(async || client().get_collection_status(request()).await);
        Ok(status.await?.untagged_age_ms.filter(|age| *age > 0))
    }

    /// Calls `visit` with the name of each repository that has a manifest.
    pub(crate) async fn repositories(&self, mut visit: impl FnMut(&str)) -> Result<(), CliError> {
        let mut next = Some(String::new());
        while let Some(last) = next.take() {
            let request = ListRepositoriesRequest {
                last,
                limit: LOCAL_PAGE_ITEMS,
            };
            let client = || self.0.client.clone();
            let page = self.call(async || client().list_repositories(request.clone()).await);
            let page = page.await?;
            for repository in page.repositories {
                if repository.manifests > 0 {
                    visit(&repository.name);
                }
                next = page.has_more.then_some(repository.name);
            }
        }
        Ok(())
    }

    pub(crate) async fn contents(
        &self,
        name: &RepositoryName,
        checks_store: bool,
    ) -> Result<Contents, CliError> {
        let mut contents = Contents::default();
        loop {
            let (after_tag, after_digest) = contents.cursor();
            let request = ListContentsRequest {
                repository: name.to_string(),
                after_tag,
                after_digest,
                checks_store,
            };
            let client = || MigrationClient::new(self.0.channel.clone());
            let page = self.call(async || client().list_contents(request.clone()).await);
            let page = page.await?;
            let has_more = page.has_more;
            contents.add(page);
            if !has_more {
                return Ok(contents);
            }
        }
    }

    pub(crate) async fn set_times(
        &self,
        name: &RepositoryName,
        times: &[Times],
    ) -> Result<(), CliError> {
        for batch in times.chunks(ORIGIN_TIMES_MAX) {
            let request = SetOriginTimesRequest {
                repository: name.to_string(),
                manifests: batch.to_vec(),
            };
            let client = || MigrationClient::new(self.0.channel.clone());
            self.call(async || client().set_origin_times(request.clone()).await)
                .await?;
        }
        Ok(())
    }

    /// Returns an empty text if the repository has no description.
    pub(crate) async fn description(&self, name: &RepositoryName) -> Result<String, CliError> {
        let request = GetDescriptionRequest {
            repository: name.to_string(),
        };
        let client = || DescriptionsClient::new(self.0.channel.clone());
        let found = self.call(async || client().get_description(request.clone()).await);
        Ok(found.await?.text)
    }

    /// Fails if the repository has a description.
    pub(crate) async fn describe(&self, name: &RepositoryName, text: &str) -> Result<(), CliError> {
        let request = SetDescriptionRequest {
            repository: name.to_string(),
            text: text.to_owned(),
            expected_version: Some(0),
        };
        let client = || DescriptionsClient::new(self.0.channel.clone());
        let stored = self.call(async || client().set_description(request.clone()).await);
        stored.await.map(drop)
    }
}
