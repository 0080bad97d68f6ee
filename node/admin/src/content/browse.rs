//! The `Browse` service: tags, images and search.

use std::sync::Arc;

use roadstead_base::error::{RegistryError, status};
use roadstead_base::format::word;
use roadstead_cluster::Metadata;
use roadstead_images::browse::{
    Browser, Error, Images, Listing, Parameters, Sort, Summary, UsageQuery, present,
};
use roadstead_proto::rpc::admin::browse_server::Browse;
use roadstead_proto::rpc::admin::{
    GetImageRequest, GetUsageReportRequest, ImageDetails, ImagePage, ImageSummary,
    ListImagesRequest, ListSearchResultsRequest, ListTagsRequest, SearchPage, SearchResult,
    TagPage, TagSummary, UsageReport,
};
use roadstead_proto::{Reference, RepositoryName};
use roadstead_registry::manifests::image_deletion::{Target, Version};
use serde_json::json;
use tonic::{Request, Response, Status};

use crate::RpcResult;
use crate::gateway::members;

#[derive(Debug)]
pub(crate) struct Service(pub(crate) Arc<Browser>, pub(crate) Metadata);

#[tonic::async_trait]
impl Browse for Service {
    async fn list_tags(&self, request: Request<ListTagsRequest>) -> RpcResult<TagPage> {
        let reader = &members::reader(&request);
        let (name, listing) = parse(request.get_ref())?;
        let page = self
            .0
            .tags(reader, &name, listing, true)
            .await
            .map_err(failed)?;
        Ok(Response::new(TagPage {
            tags: page.items.into_iter().map(summary).collect(),
            total: page.total,
            next: page.next,
        }))
    }

    async fn list_images(&self, request: Request<ListImagesRequest>) -> RpcResult<ImagePage> {
        let reader = &members::reader(&request);
        let ListImagesRequest {
            listing,
            only_untagged,
        } = request.into_inner();
        let (name, listing) = parse(&listing.unwrap_or_default())?;
        let which = Images {
            tagged: !only_untagged,
            untagged: true,
            attachments: false,
        };
        let page = self
            .0
            .images(reader, &name, listing, which)
            .await
            .map_err(failed)?;
        let images = page.items.into_iter().map(|image| ImageSummary {
            tags: image
                .summary
                .tag
                .iter()
                .cloned()
                .chain(image.other_tags)
                .collect(),
            summary: Some(summary(image.summary)),
            tag_count: image.tag_count,
            is_in_use: image.is_in_use,
        });
        Ok(Response::new(ImagePage {
            images: images.collect(),
            total: page.total,
            next: page.next,
        }))
    }

    async fn get_image(&self, request: Request<GetImageRequest>) -> RpcResult<ImageDetails> {
        let reader = &members::reader(&request);
        let (name, version) = Target::image(&request.get_ref().image)?;
        members::require_visible(reader, &name)?;
        let digest = version.resolve(&self.1, &name).await?;
        let reference = match version {
            Version::Tag(tag) => Reference::Tag(tag),
            Version::Digest(_) => digest
                .parse()
                .map_err(|error| status::of(&RegistryError::reference(error)))?,
        };

        let artifact = self
            .0
            .artifact(reader, &name, &reference)
            .await
            .map_err(failed)?;
        let users = self
            .0
            .users(reader, &name, &artifact.summary.digest)
            .await
            .map_err(failed)?;
        let mut document = json!(artifact);
        document["repository"] = name.as_str().into();
        document["used_by"] = users
            .into_iter()
            .map(|(source, it)| json!({ "source": source, "workloads": it.workloads }))
            .collect();
        let json = document.to_string();
        Ok(Response::new(ImageDetails { json }))
    }

    async fn get_usage_report(
        &self,
        request: Request<GetUsageReportRequest>,
    ) -> RpcResult<UsageReport> {
        let (reader, request) = (members::principal(&request)?, request.into_inner());
        let query = UsageQuery::parse(&request.prefix, &request.since, &request.by);
        let report = self.0.usage(&reader, query.map_err(failed)?).await;
        let json = json!(report.map_err(failed)?).to_string();
        Ok(Response::new(UsageReport { json }))
    }

    async fn list_search_results(
        &self,
        request: Request<ListSearchResultsRequest>,
    ) -> RpcResult<SearchPage> {
        let reader = &members::reader(&request);
        let request = request.into_inner();
        let parameters = Parameters {
            text: &request.query,
            cursor: &request.cursor,
            limit: present(request.limit as usize),
            ..Parameters::default()
        };
        let listing = parameters.listing(Sort::SEARCH).map_err(failed)?;
        let listing = listing.with_bulk_limit(request.bulk_limit);
        let page = self.0.search(reader, listing).await.map_err(failed)?;
        let results = page.items.into_iter().map(|hit| SearchResult {
            kind: word(hit.kind),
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

fn parse(request: &ListTagsRequest) -> Result<(RepositoryName, Listing), Status> {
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
    Ok((name, listing.with_bulk_limit(request.bulk_limit)))
}

fn summary(item: Summary) -> TagSummary {
    TagSummary {
        tag: item.tag.unwrap_or_default(),
        digest: item.digest,
        kind: format!("{:?}", item.kind).to_lowercase(),
        platforms: item.platforms,
        size: item.size,
        pushed_at_unix_ms: item.pushed_at_unix_ms,
        pulled_at_unix_ms: item.pulled_at_unix_ms,
        pulls: item.pulls,
        signature: word(item.signature),
        is_immutable: item.is_immutable,
        pull: word(item.pull.result),
        pull_platforms: item.pull.platforms(),
        arrived_at_unix_ms: item.arrived_at_unix_ms,
    }
}

pub(crate) fn failed(error: Error) -> Status {
    match error {
        Error::Invalid(message) => Status::invalid_argument(message),
        Error::Registry(error) => status::of(&error),
        Error::Metadata(error) => status::of_metadata(error),
    }
}
