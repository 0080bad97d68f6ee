//! Admin calls that list and cancel uploads in progress.

use roadstead_base::error::{RegistryError, status};
use roadstead_cluster::garbage;
use roadstead_proto::UploadId;
use roadstead_proto::rpc::admin::{ListUploadsRequest, Upload, UploadPage};
use tonic::Status;

use crate::{Tools, page_length, truncate_page};

pub(crate) async fn list(
    tools: &Tools,
    request: &ListUploadsRequest,
) -> Result<UploadPage, Status> {
    let from = garbage::after(&request.last);
    let length = page_length(request.limit);
    let found = tools
        .metadata
        .read(|view| garbage::uploads(view, &from, length + 1))
        .await;
    let (found, has_more) = truncate_page(found.map_err(status::of_metadata)?.items, length);
    let now_ms = tools.now_ms().await?;
    let uploads = found.into_iter().map(|(id, row)| Upload {
        id,
        repository: row.repository,
        offset: row.offset,
        started_at_unix_ms: row.started_at_unix_ms,
        idle_ms: now_ms.saturating_sub(row.updated_at_ms),
        owner_node: row.owner.unwrap_or_default().node,
    });
    Ok(UploadPage {
        uploads: uploads.collect(),
        has_more,
    })
}

pub(crate) async fn cancel(tools: &Tools, id: &str) -> Result<(), Status> {
    let access = tools.write_access()?;
    let unknown = || {
        Status::not_found(format!(
            "upload `{id}` not found; see `roadstead upload list`"
        ))
    };
    // A malformed ID is reported as not found.
    let parsed: UploadId = id.parse().map_err(|_| unknown())?;
    match tools.uploads.cancel_as_operator(access, parsed).await {
        Ok(()) => {
            tracing::info!(upload = id, "upload cancelled by operator");
            Ok(())
        }
        Err(RegistryError::UploadUnknown(_)) => Err(unknown()),
        Err(error) => Err(status::of(&error)),
    }
}
