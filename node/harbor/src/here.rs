//! Reads what this registry has, so that an import leaves it alone.

use roadstead_cluster::boxed;
use std::collections::HashSet;

use roadstead_client::error::CliError;
use roadstead_client::node::Node;
use roadstead_cluster::resources::KINDS;
use roadstead_proto::rpc::admin::trash_client::TrashClient;
use roadstead_proto::rpc::admin::{ListRepositoriesRequest, ListTrashRequest};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Resource, Visibility};
use serde_json::Value;

use crate::api::{Harbor, Project};
use crate::claims::{Here, is_from, is_imported, site};
use crate::limits::LOCAL_PAGE_ITEMS;

/// Lists the resources, repositories and trash. [`Here::project`] then decides about each project.
#[boxed]
pub async fn read(node: &Node) -> Result<Here, CliError> {
    let mut here = Here::default();
    // First, because this fails for a member, whose list of resources would be incomplete.
    let (mut client, mut last) = (node.client.clone(), Some(String::new()));
    while let Some(after) = last.take() {
        let request = ListRepositoriesRequest {
            last: after,
            limit: LOCAL_PAGE_ITEMS,
        };
        let page = node.reply(client.list_repositories(request).await)?;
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
        let page = node.reply(client.list_trash(request).await)?;
        for item in &page.items {
            here.add_repository(&item.repository, true);
        }
        next = page.next;
    }
    for kind in KINDS.iter().copied() {
        let entries = node.list_resources(kind, "").await?;
        for resource in entries.into_iter().filter_map(|it| it.resource) {
            here.add_resource(kind, resource);
        }
    }
    Ok(here)
}

fn imported_projects(here: &Here) -> impl Iterator<Item = &Resource> {
    here.all(Kind::Project).filter(|it| is_imported(it))
}

/// Returns the imported projects that others than their members can pull from.
pub(crate) fn open_projects(here: &Here) -> HashSet<String> {
    let open = imported_projects(here).filter(|resource| {
        matches!(&resource.spec, Some(Spec::Project(it)) if it.visibility() != Visibility::Private)
    });
    open.map(|it| it.name.clone()).collect()
}

/// Returns the projects that were imported from this Harbor, and that it no longer lists.
pub(crate) async fn deleted_projects(
    here: &Here,
    harbor: &Harbor,
    listed: &[Project],
) -> Result<HashSet<String>, CliError> {
    let listed: HashSet<_> = listed.iter().map(|it| it.name.as_str()).collect();
    let unlisted = imported_projects(here).filter(|it| !listed.contains(it.name.as_str()));
    let unlisted = Vec::from_iter(unlisted);
    if unlisted.is_empty() {
        return Ok(HashSet::new());
    }
    let administrator: Value = harbor.get("users/1", &[]).await?;
    let installed = administrator["creation_time"].as_str().map(site);
    let is_ours = |it: &&Resource| installed.as_deref().is_some_and(|site| is_from(it, site));
    let deleted = unlisted.into_iter().filter(is_ours);
    Ok(deleted.map(|it| it.name.clone()).collect())
}
