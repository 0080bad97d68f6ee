//! Admin calls that list repositories and delete a repository with all its content.

use roadstead_auth::Principal;
use roadstead_base::error::{RegistryError, status};
use roadstead_cluster::RequestContext;
use roadstead_config::Action;
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::admin::{
    DeleteRepositoryRequest, DeletionProgress, ListRepositoriesRequest, Repository, RepositoryPage,
};
use roadstead_proto::rpc::state;
use roadstead_registry::repositories;
use roadstead_registry::repositories::Deletion;
use tokio::sync::watch;
use tonic::Status;

use crate::events::{Events, events};
use crate::gateway::members;
use crate::{Tools, page_length, truncate_page};

pub(crate) async fn list(
    tools: &Tools,
    reader: &Principal,
    request: &ListRepositoriesRequest,
) -> Result<RepositoryPage, Status> {
    let (length, sieve) = (page_length(request.limit), reader.sieve(Action::Pull));
    let (mut found, mut next) = (Vec::new(), Some(request.last.clone()));
    while let Some(last) = next.filter(|_| found.len() <= length) {
        let page =
            repositories::list(&tools.metadata, &last, crate::ADMINISTRATION_PAGE + 1).await?;
        next = page.last().map(|it| it.0.clone());
        found.extend(page.into_iter().filter(|it| sieve.may_list(&it.0)));
    }
    let (found, has_more) = truncate_page(found, length);
    let repositories = found.into_iter().map(|(name, row)| Repository {
        name,
        manifests: row.manifests,
        tags: row.tags,
        blobs: row.links,
        created_at_unix_ms: row.created_at_unix_ms,
        is_deleting: row.deleting,
    });
    Ok(RepositoryPage {
        repositories: repositories.collect(),
        has_more,
    })
}

/// Starts deleting a repository, or resumes a deletion in progress. The deletion continues if the
/// client disconnects.
pub(crate) async fn delete(
    tools: &Tools,
    stopped: &watch::Receiver<bool>,
    request: &tonic::Request<DeleteRepositoryRequest>,
) -> Result<Events<DeletionProgress>, Status> {
    let (member, request) = (members::member(request), request.get_ref());
    let access = tools.write_access()?;
    let name: RepositoryName = request
        .repository
        .parse()
        .map_err(RegistryError::NameInvalid)?;
    if let Some(member) = member {
        member.require(Action::Admin, &name)?;
        if request.purge {
            return Err(members::refuse("`--purge`"));
        }
    }
    let deletion = Deletion::begin(access, tools.metadata.clone(), name, request.purge).await;
    let deletion = deletion.map_err(|error| match error {
        RegistryError::NameUnknown(name) => Status::not_found(format!(
            "repository `{name}` not found; see `roadstead repository list`"
        )),
        error => status::of(&error),
    })?;
    let request = RequestContext::current();
    Ok(events(stopped, move |sender| async move {
        // A slow or absent client must not delay the deletion.
        let finished = deletion.finish(|left| drop(sender.try_send(Ok(progress(left, false)))));
        let last = match request.scope(finished).await {
            Ok(()) => Ok(progress(&state::Repository::default(), true)),
            Err(error) => Err(status::of(&error)),
        };
        let _ = sender.send(last).await;
    }))
}

fn progress(left: &state::Repository, is_finished: bool) -> DeletionProgress {
    DeletionProgress {
        manifests: left.manifests,
        tags: left.tags,
        blobs: left.links,
        is_finished,
    }
}
