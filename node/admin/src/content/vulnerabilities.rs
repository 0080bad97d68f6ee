//! The `Vulnerabilities` service.

use std::sync::Arc;

use roadstead_base::error::OperationError;
use roadstead_cluster::Metadata;
use roadstead_gate::scan_queue;
use roadstead_images::browse;
use roadstead_images::browse::{Browser, OverviewQuery, Parameters, Sort, present};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::scans::vulnerabilities_server::Vulnerabilities;
use roadstead_proto::rpc::scans::{
    AffectedImage, AffectedPage, GetOverviewRequest, GetScanStatusRequest, ImageName, ImageScan,
    ImageScans, ListAffectedImagesRequest, Overview, RetireScannerRequest, RetireScannerResponse,
    ScanAllImagesRequest, ScanAllImagesResponse, ScanStatus, Usage,
};
use roadstead_registry::manifests::image_deletion::Target;
use tonic::{Request, Response, Status};

use super::browse::failed;
use crate::RpcResult;
use crate::gateway::{audit, members};

#[derive(Debug)]
pub(crate) struct Service(pub(crate) Arc<Browser>, pub(crate) Metadata);

impl Service {
    async fn resolve(
        &self,
        request: &Request<ImageName>,
    ) -> Result<(RepositoryName, String), Status> {
        let (repository, version) = Target::image(&request.get_ref().image)?;
        members::require_visible(&members::reader(request), &repository)?;
        let digest = version.resolve(&self.1, &repository).await?;
        Ok((repository, digest))
    }

    async fn describe(
        &self,
        repository: &RepositoryName,
        digest: &str,
    ) -> Result<Vec<ImageScan>, OperationError> {
        let mut scans = scan_queue::describe(&self.1, repository, digest).await?;
        let awaits_update = self.1.read_local(|view| self.0.updates.are_pending(view))?;
        for scan in &mut scans {
            scan.is_outdated |= awaits_update && scan.summary.is_some();
        }
        Ok(scans)
    }
}

#[tonic::async_trait]
impl Vulnerabilities for Service {
    async fn list_affected_images(
        &self,
        request: Request<ListAffectedImagesRequest>,
    ) -> RpcResult<AffectedPage> {
        let (principal, request) = (members::reader(&request), request.into_inner());
        let parameters = Parameters {
            text: &request.id,
            cursor: &request.cursor,
            limit: present(request.limit as usize),
            ..Parameters::default()
        };
        let listing = parameters.listing(Sort::SEARCH).map_err(failed)?;
        let listing = listing.with_bulk_limit(request.bulk_limit);
        let (pattern, in_use) = (&request.repository, request.only_in_use);
        let found = match request.as_csv {
            true => Box::pin(self.0.all_affected(&principal, listing, pattern, in_use)).await,
            false => Box::pin(self.0.affected(&principal, listing, pattern, in_use)).await,
        };
        let (mut found, mut csv) = (found.map_err(failed)?, String::new());
        if request.as_csv {
            csv = found.to_csv();
            found.images.items.clear();
        }
        let images = found.images;
        Ok(Response::new(AffectedPage {
            images: images.items.into_iter().map(affected).collect(),
            csv,
            total: images.total,
            next: images.next,
            unscanned: found.unscanned,
            searched: Some(found.coverage.images),
            outdated: found.coverage.outdated,
            unsupported: found.coverage.unsupported,
            without_packages: found.coverage.without_packages,
            not_stored: found.coverage.not_stored,
            old_database: found.coverage.old_database,
            unsearchable: found.coverage.unsearchable,
            incomplete_sources: found.coverage.incomplete_sources,
            database_unix_ms: found.database_unix_ms,
        }))
    }

    async fn get_overview(&self, request: Request<GetOverviewRequest>) -> RpcResult<Overview> {
        let (principal, request) = (members::reader(&request), request.into_inner());
        let query = OverviewQuery {
            repository: &request.repository,
            only_in_use: request.only_in_use,
            severity: &request.severity,
            limit: present(request.limit as usize),
        };
        let overview = self.0.vulnerability_overview(&principal, &query).await;
        let json = serde_json::to_string(&overview.map_err(failed)?);
        let json = json.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(Overview { json }))
    }

    async fn retire_scanner(
        &self,
        request: Request<RetireScannerRequest>,
    ) -> RpcResult<RetireScannerResponse> {
        let scanner = &request.get_ref().scanner;
        audit::arguments(format!("scanner={scanner:.64}"));
        scan_queue::retire(&self.1, scanner).await?;
        Ok(Response::new(RetireScannerResponse {}))
    }

    async fn get_scan_status(&self, _: Request<GetScanStatusRequest>) -> RpcResult<ScanStatus> {
        Ok(Response::new(scan_queue::status(&self.1).await?))
    }

    async fn get_image_scans(&self, request: Request<ImageName>) -> RpcResult<ImageScans> {
        let (repository, digest) = self.resolve(&request).await?;
        let scans = self.describe(&repository, &digest).await?;
        Ok(Response::new(ImageScans { digest, scans }))
    }

    async fn scan_image(&self, request: Request<ImageName>) -> RpcResult<ImageScans> {
        audit::arguments(format!("image={}", request.get_ref().image));
        let (repository, digest) = self.resolve(&request).await?;
        scan_queue::request(&self.1, &repository, &digest).await?;
        let scans = self.describe(&repository, &digest).await?;
        Ok(Response::new(ImageScans { digest, scans }))
    }

    async fn scan_all_images(
        &self,
        _: Request<ScanAllImagesRequest>,
    ) -> RpcResult<ScanAllImagesResponse> {
        scan_queue::request_all(&self.1).await?;
        Ok(Response::new(ScanAllImagesResponse {}))
    }
}

fn affected(image: browse::AffectedImage) -> AffectedImage {
    let used_by = image.used_by.into_iter().map(|it| Usage {
        source: it.source,
        workloads: it.workloads,
    });
    AffectedImage {
        repository: image.repository,
        digest: image.digest,
        tags: image.tags,
        severity: image.severity.as_str().to_owned(),
        is_fixable: image.is_fixable,
        scanned_at_unix_ms: image.scanned_at_unix_ms,
        used_by: used_by.collect(),
        packages: image.packages,
        platform: image.platform,
    }
}
