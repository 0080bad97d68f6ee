//! Changes a part of a stored resource.
//!
//! An edit names the version that it read, as a form of the web UI does. The node therefore refuses
//! it after a concurrent change, and keeps both parts of a delegated project.

use roadstead_cluster::resources::kind_name;
use roadstead_config::ADMIN_GROUP;
use roadstead_config::resources::validate;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{
    ApplyResourcesRequest, Document, Entry, Group, Kind, Resource, ResourceResults,
};
use tokio::time::sleep;
use tonic::Code;

use super::listing;
use crate::connection::remote::{CliError, Node};
use crate::limits::{EDIT_BACKOFF, EDIT_RETRIES_MAX};

/// Reads, changes and writes a resource, and starts again if another change came first.
pub(crate) async fn edit(
    node: &Node,
    kind: Kind,
    name: &str,
    mut change: impl AsyncFnMut(Resource) -> Result<Document, CliError>,
) -> Result<ResourceResults, CliError> {
    let mut retries = 0;
    loop {
        let entry = stored(node, kind, name).await?;
        let mut document = change(entry.resource.unwrap_or_default()).await?;
        document.version = Some(entry.version);
        let resource = document.resource.as_ref();
        resource.map_or(Ok(()), validate).map_err(CliError::usage)?;
        let request = ApplyResourcesRequest {
            documents: vec![document],
            ..ApplyResourcesRequest::default()
        };
        match node.resources().apply_resources(request).await {
            Ok(results) => return Ok(results.into_inner()),
            Err(status) if status.code() == Code::Aborted && retries < EDIT_RETRIES_MAX => {}
            Err(status) if status.code() == Code::Aborted => return Err(node.rejected(&status)),
            Err(status) => return Err(node.failed(&status)),
        }
        sleep(EDIT_BACKOFF.delay(retries)).await;
        retries += 1;
    }
}

/// Returns the document that stores a resource.
pub(crate) fn document_of(resource: Resource) -> Document {
    Document {
        resource: Some(resource),
        ..Document::default()
    }
}

async fn stored(node: &Node, kind: Kind, name: &str) -> Result<Entry, CliError> {
    let entry = match listing::entry(node, kind, name).await {
        // `init` names this group in the access rules, and its first member stores it.
        Err(error) if error.is_not_found() && (kind, name) == (Kind::Group, ADMIN_GROUP) => Entry {
            resource: Some(Resource {
                name: name.to_owned(),
                spec: Some(Spec::Group(Group::default())),
            }),
            ..Entry::default()
        },
        entry => entry?,
    };
    if !entry.source.is_empty() {
        return Err(CliError::refused(format!(
            "{} {name} is defined by `{}` in the node's configuration; change it there",
            kind_name(kind),
            entry.source
        )));
    }
    Ok(entry)
}
