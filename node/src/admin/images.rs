//! The `Images` service.

use roadstead_proto::rpc::admin::images_server::Images;
use roadstead_proto::rpc::admin::{DeleteImagesRequest, DeleteImagesResponse, DeletedImage};
use tonic::{Request, Response, Status};

use super::{RpcResult, Tools, audit, members};
use crate::config::Action;
use crate::content::image_deletion::{Plan, Target};

#[derive(Debug)]
pub(super) struct Service(pub(super) Tools);

#[tonic::async_trait]
impl Images for Service {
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
        let plan = Plan::new(&self.0.metadata, repository, &versions, member.is_none()).await?;
        let images = Vec::from_iter(plan.images.iter().map(|image| DeletedImage {
            digest: image.deletion.digest.clone(),
            tags: image.tags(),
            tag_count: image.deletion.tags.len() as u64,
            manifests: image.deletion.manifests,
            size: image.deletion.size,
            used_by: image.sources(),
        }));
        let run = if dry_run {
            0
        } else {
            if !force {
                plan.check_unused("--force")?;
            }
            plan.execute(self.0.write_access()?, &self.0.metadata)
                .await?
        };
        let repository = repository.to_string();
        Ok(Response::new(DeleteImagesResponse {
            repository,
            images,
            run,
        }))
    }
}
