//! The `Images` service.

use std::sync::Arc;

use roadstead_base::error::status;
use roadstead_cluster::RequestContext;
use roadstead_config::Action;
use roadstead_images::blocking::Blocker;
use roadstead_images::promotion::{CopyOptions, Promoter};
use roadstead_maintenance::space::Return;
use roadstead_proto::rpc::admin::images_server::Images;
use roadstead_proto::rpc::admin::{
    BlockImageRequest, BlockImageResponse, CopyImageRequest, CopyImageResponse, CopyProgress,
    CopyRepositoriesRequest, DeleteImagesRequest, DeleteImagesResponse, DeletedImage,
    UnblockImageRequest, UnblockImageResponse,
};
use roadstead_registry::manifests::image_deletion::{Plan, Target};
use serde_json::json;
use tokio::sync::{mpsc, watch};
use tonic::{Request, Response, Status};
use url::{Position, Url};

use crate::events::{Events, events, forward};
use crate::gateway::{audit, members};
use crate::{RpcResult, Tools};

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) tools: Tools,
    pub(crate) promoter: Option<Arc<Promoter>>,
    pub(crate) blocker: Blocker,
    pub(crate) registry_url: String,
    pub(crate) stopped: watch::Receiver<bool>,
}

impl Service {
    /// Returns the call's context with the registry's address, which receivers of a push event need.
    fn push_context(&self) -> RequestContext {
        let mut context = RequestContext::current();
        if let Some(caller) = context.caller.as_mut().map(Arc::make_mut)
            && let Ok(url) = Url::parse(&self.registry_url)
            && !matches!(url.host_str(), Some("0.0.0.0" | "[::]"))
        {
            url[Position::BeforeHost..Position::AfterPort].clone_into(&mut caller.host);
            caller.base_url = format!("{}/", url.as_str().trim_end_matches('/'));
        }
        context
    }
}

#[tonic::async_trait]
impl Images for Service {
    async fn copy_image(&self, request: Request<CopyImageRequest>) -> RpcResult<CopyImageResponse> {
        let principal = members::principal(&request)?;
        let CopyImageRequest {
            source,
            target,
            checked,
        } = request.into_inner();
        let (target, options) = match checked {
            Some(_) if !target.is_empty() => {
                return Err(Status::invalid_argument(
                    "set only one of target and checked",
                ));
            }
            Some(checked) => (
                checked.target,
                CopyOptions {
                    is_dry_run: checked.dry_run,
                    requires_pullable: checked.require_pullable,
                },
            ),
            None => (target, CopyOptions::default()),
        };
        let dry_run = if options.is_dry_run {
            " dry_run=true"
        } else {
            ""
        };
        audit::arguments(format!("source={source} target={target}{dry_run}"));
        let promoter = self.promoter.as_ref();
        let promoter = promoter.ok_or_else(|| Status::unimplemented("no registry is running"))?;
        let (source, target) = promoter.parse(&principal, &source, &target).await?;
        let copy = promoter.copy(&principal, &source, &target, options);
        let copied = self.push_context().scope(copy).await?;
        let json = json!(copied).to_string();
        Ok(Response::new(CopyImageResponse { json }))
    }

    type CopyRepositoriesStream = Events<CopyProgress>;

    async fn copy_repositories(
        &self,
        request: Request<CopyRepositoriesRequest>,
    ) -> RpcResult<Events<CopyProgress>> {
        let (principal, request) = (members::principal(&request)?, request.into_inner());
        audit::arguments(format!(
            "source={} target={} dry_run={}",
            request.source, request.target, request.dry_run
        ));
        let promoter = self.promoter.clone();
        let promoter = promoter.ok_or_else(|| Status::unimplemented("no registry is running"))?;
        let copy = promoter.plan_repositories(principal, &request).await?;
        let context = self.push_context();
        Ok(Response::new(events(&self.stopped, |client| async move {
            let (listener, progress) = mpsc::channel(1);
            let copying = context.scope(promoter.copy_repositories(&copy, listener));
            if let (Err(error), ()) = tokio::join!(Box::pin(copying), forward(progress, &client)) {
                let _ = client.send(Err(error.into())).await;
            }
        })))
    }

    async fn block_image(
        &self,
        request: Request<BlockImageRequest>,
    ) -> RpcResult<BlockImageResponse> {
        let BlockImageRequest {
            image,
            reason,
            dry_run,
        } = request.into_inner();
        audit::arguments(format!("image={image} dry_run={dry_run} reason={reason}"));
        let access = (!dry_run).then(|| self.tools.write_access()).transpose()?;
        let blocked = self.blocker.block(access, &image, &reason).await?;
        let digests = blocked.digests.join(",");
        audit::arguments(format!(
            "image={image} dry_run={dry_run} reason={reason} digests={digests}"
        ));
        Ok(Response::new(blocked))
    }

    async fn unblock_image(
        &self,
        request: Request<UnblockImageRequest>,
    ) -> RpcResult<UnblockImageResponse> {
        let image = request.into_inner().image;
        audit::arguments(format!("image={image}"));
        let unblocked = self
            .blocker
            .unblock(self.tools.write_access()?, &image)
            .await?;
        audit::arguments(format!(
            "image={image} digests={}",
            unblocked.digests.join(",")
        ));
        Ok(Response::new(unblocked))
    }

    async fn delete_images(
        &self,
        request: Request<DeleteImagesRequest>,
    ) -> RpcResult<DeleteImagesResponse> {
        let member = members::member(&request);
        let DeleteImagesRequest {
            images,
            dry_run,
            force,
        } = request.into_inner();
        audit::arguments(format!(
            "dry_run={dry_run} force={force} images={}",
            images.join(",")
        ));
        let targets = images.iter().map(|text| Target::image(text));
        let (mut names, versions): (Vec<_>, Vec<_>) = targets.collect::<Result<_, _>>()?;
        names.dedup();
        let [repository] = names.as_slice() else {
            return Err(Status::invalid_argument(
                "specify images of exactly one repository",
            ));
        };
        if let Some(member) = &member {
            member.require(Action::Delete, repository)?;
        }
        let plan = Plan::new(
            &self.tools.metadata,
            repository,
            &versions,
            member.is_none(),
        )
        .await?;
        let images = Vec::from_iter(plan.images.iter().map(|image| DeletedImage {
            digest: image.deletion.digest.clone(),
            tags: image.tags(),
            tag_count: image.deletion.tags.len() as u64,
            manifests: image.deletion.manifests,
            size: image.deletion.size,
            used_by: image.sources(),
        }));
        let settings = self.tools.metadata.settings().await;
        let settings = settings.map_err(status::of_metadata)?;

        let space = Return::of_images(&settings, plan.is_in_use());
        let run = if dry_run {
            0
        } else {
            if !force {
                plan.check_unused("--force")?;
            }
            plan.execute(self.tools.write_access()?, &self.tools.metadata)
                .await?
        };
        let repository = repository.to_string();
        Ok(Response::new(DeleteImagesResponse {
            repository,
            images,
            run,
            freed_in_ms: space.in_ms(),
            space_note: space.describe(),
        }))
    }
}
