//! Reads what this registry has, so that an import leaves it alone.

use roadstead_cluster::resources::KINDS;
use roadstead_proto::rpc::admin::trash_client::TrashClient;
use roadstead_proto::rpc::admin::{ListRepositoriesRequest, ListTrashRequest};

use crate::cli::remote::{CliError, Node};
use crate::cli::resources;
use crate::exchange::harbor::claims::Here;
use crate::exchange::harbor::limits::LOCAL_PAGE_ITEMS;

/// Lists the resources, repositories and trash. [`Here::project`] then decides about each project.
pub(super) async fn read(node: &Node) -> Result<Here, CliError> {
    let mut here = Here::default();
    // First, because this fails for a member, whose list of resources would be incomplete.
    let (mut client, mut last) = (node.client.clone(), Some(String::new()));
    while let Some(after) = last.take() {
        let request = ListRepositoriesRequest {
            last: after,
            limit: LOCAL_PAGE_ITEMS,
        };
        let page = client.list_repositories(request).await;
        let page = page.map_err(|status| node.failed(&status))?.into_inner();
        for repository in page.repositories {
            here.add_repository(&repository.name, false);
            last = page.has_more.then_some(repository.name);
        }
    }
    let (mut client, mut next) = (TrashClient::new(node.channel.clone()), Some(String::new()));
    while let Some(cursor) = next {
        let request = ListTrashRequest {
            cursor,
            limit: LOCAL_PAGE_ITEMS,
            ..ListTrashRequest::default()
        };
        let page = client.list_trash(request).await;
        let page = page.map_err(|status| node.failed(&status))?.into_inner();
        for item in &page.items {
            here.add_repository(&item.repository, true);
        }
        next = page.next;
    }
    for kind in KINDS.iter().copied() {
        let entries = resources::list(node, kind, "").await?;
        for resource in entries.into_iter().filter_map(|it| it.resource) {
            here.add_resource(kind, resource);
        }
    }
    Ok(here)
}
