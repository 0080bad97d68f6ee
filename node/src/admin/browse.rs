//! The `Browse` service: tag listings and search for operators, who see every repository.

use std::sync::Arc;

use roadstead_proto::rpc::admin::browse_server::Browse;
use roadstead_proto::rpc::admin::{
    ListSearchResultsRequest, ListTagsRequest, SearchPage, SearchResult, TagPage, TagSummary,
};
use tonic::{Request, Response, Status};

use super::{RpcResult, status};
use crate::auth::Principal;
use crate::browse::{Browser, Error, Parameters, Sort, present};
use crate::error::RegistryError;

#[derive(Debug)]
pub(super) struct Service(pub(super) Arc<Browser>);

#[tonic::async_trait]
impl Browse for Service {
    async fn list_tags(&self, request: Request<ListTagsRequest>) -> RpcResult<TagPage> {
        let request = request.into_inner();
        let name = request
            .repository
            .parse()
            .map_err(|error| status::of(&RegistryError::NameInvalid(error)))?;
        let parameters = Parameters {
            text: &request.filter,
            sort: &request.sort,
            order: &request.order,
            cursor: &request.cursor,
            limit: present(request.limit as usize),
        };
        let listing = parameters.listing(Sort::TAGS).map_err(failed)?;
        let page = self
            .0
            .tags(&Principal::UNRESTRICTED, &name, listing, true)
            .await
            .map_err(failed)?;
        let tags = page.items.into_iter().map(|item| TagSummary {
            tag: item.tag.unwrap_or_default(),
            digest: item.digest,
            kind: format!("{:?}", item.kind).to_lowercase(),
            platforms: item.platforms,
            size: item.size,
            pushed_at_unix_ms: item.pushed_at_unix_ms,
            pulled_at_unix_ms: item.pulled_at_unix_ms,
            signature: item.signature.to_owned(),
            is_immutable: item.is_immutable,
            arrived_at_unix_ms: item.arrived_at_unix_ms,
        });
        Ok(Response::new(TagPage {
            tags: tags.collect(),
            total: page.total,
            next: page.next,
        }))
    }

    async fn list_search_results(
        &self,
        request: Request<ListSearchResultsRequest>,
    ) -> RpcResult<SearchPage> {
        let request = request.into_inner();
        let parameters = Parameters {
            text: &request.query,
            cursor: &request.cursor,
            limit: present(request.limit as usize),
            ..Parameters::default()
        };
        let listing = parameters.listing(Sort::SEARCH).map_err(failed)?;
        let page = self
            .0
            .search(&Principal::UNRESTRICTED, listing)
            .await
            .map_err(failed)?;
        let results = page.items.into_iter().map(|hit| SearchResult {
            kind: hit.kind.to_owned(),
            repository: hit.repository,
            tag: hit.tag,
            digest: hit.digest,
            size: hit.size,
            pushed_at_unix_ms: hit.pushed_at_unix_ms,
        });
        Ok(Response::new(SearchPage {
            results: results.collect(),
            total: page.total,
            next: page.next,
        }))
    }
}

fn failed(error: Error) -> Status {
    match error {
        Error::Invalid(message) => Status::invalid_argument(message),
        Error::Registry(error) => status::of(&error),
        Error::Metadata(error) => status::of_metadata(error),
    }
}
