//! The `Trash` service.

use roadstead_auth::Principal;
use roadstead_base::error::OperationError;
use roadstead_cluster::RequestContext;
use roadstead_gate::Gate;
use roadstead_images::browse::{Parameters, Queries, Sort, present};
use roadstead_images::trash;
use roadstead_images::trash::Filter;
use roadstead_proto::rpc::admin::restore_from_trash_request::Selection;
use roadstead_proto::rpc::admin::trash_server::Trash;
use roadstead_proto::rpc::admin::{
    ListTrashRequest, PurgeFromTrashRequest, RestoreFromTrashRequest, TrashPage, TrashProgress,
};
use roadstead_registry::manifests::image_deletion::Target;
use roadstead_replication::Replicator;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::events::{EventSender, Events, events};
use crate::gateway::{audit, members};
use crate::{RpcResult, Tools, parse_optional};

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) tools: Tools,
    pub(crate) queries: Queries,
    pub(crate) replicator: Replicator,
    pub(crate) gate: Option<Gate>,
    pub(crate) stopped: watch::Receiver<bool>,
}

/// Sends running totals to a client, unless it is slow.
#[derive(Clone)]
struct Reporter(EventSender<TrashProgress>);

impl Reporter {
    fn send(&self, totals: &TrashProgress) {
        let _ = self.0.try_send(Ok(TrashProgress {
            tags: totals.tags,
            manifests: totals.manifests,
            ..TrashProgress::default()
        }));
    }
}

impl Service {
    /// Runs `work` on behalf of the caller until it ends or the client disconnects.
    fn stream<F>(&self, work: impl FnOnce(Reporter) -> F) -> Response<Events<TrashProgress>>
    where
        F: Future<Output = Result<TrashProgress, OperationError>> + Send + 'static,
    {
        Response::new(events(&self.stopped, |client| {
            let work = RequestContext::current().scope(work(Reporter(client.clone())));
            async move {
                tokio::select! {
                    last = work => drop(client.send(last.map_err(Status::from)).await),
                    () = client.closed() => {}
                }
            }
        }))
    }
}

#[tonic::async_trait]
impl Trash for Service {
    type RestoreFromTrashStream = Events<TrashProgress>;
    type PurgeFromTrashStream = Events<TrashProgress>;

    async fn list_trash(&self, request: Request<ListTrashRequest>) -> RpcResult<TrashPage> {
        let (member, request) = (members::member(&request), request.into_inner());
        let filter = Filter {
            repositories: parse_optional(&request.repository)?,
            run: present(request.run),
        };
        let parameters = Parameters {
            cursor: &request.cursor,
            limit: present(request.limit as usize),
            ..Parameters::default()
        };
        let listing = parameters
            .listing(Sort::TRASH)
            .map_err(super::browse::failed)?;
        let page = trash::list(
            &self.tools.metadata,
            &self.queries,
            &member.map_or(Principal::UNRESTRICTED, |it| it.principal),
            filter,
            listing,
        )
        .await?;
        Ok(Response::new(TrashPage {
            items: page.items,
            total: page.total,
            is_partial: page.is_partial,
            next: page.next,
        }))
    }

    async fn restore_from_trash(
        &self,
        request: Request<RestoreFromTrashRequest>,
    ) -> RpcResult<Events<TrashProgress>> {
        let (access, metadata) = (self.tools.write_access()?, self.tools.metadata.clone());
        let (member, gate) = (members::member(&request), self.gate.clone());
        match request.into_inner().selection {
            Some(Selection::Target(target)) => {
                audit::arguments(format!("target={target}"));
                let target: Target = target.parse()?;
                if let Some(member) = member {
                    member.require_restore(&target.repository)?;
                }
                Ok(self.stream(|client| async move {
                    trash::restore(access, &metadata, gate, &target, &|it| client.send(it)).await
                }))
            }

            Some(Selection::Run(run)) => {
                audit::arguments(format!("run={run}"));
                Ok(self.stream(|client| async move {
                    let principal = member.map_or(Principal::UNRESTRICTED, |it| it.principal);
                    trash::restore_run(access, &metadata, gate, &principal, run, &|it| {
                        client.send(it)
                    })
                    .await
                }))
            }
            None => Err(Status::invalid_argument("specify a target or a run")),
        }
    }

    async fn purge_from_trash(
        &self,
        request: Request<PurgeFromTrashRequest>,
    ) -> RpcResult<Events<TrashProgress>> {
        let PurgeFromTrashRequest { target, dry_run } = request.into_inner();
        audit::arguments(format!("target={target} dry_run={dry_run}"));
        let (target, metadata) = (target.parse::<Target>()?, self.tools.metadata.clone());
        let access = (!dry_run).then(|| self.tools.write_access()).transpose()?;
        let replicas = self.replicator.describe_copies(target.repository.as_str());
        Ok(self.stream(|client| async move {
            let mut totals =
                trash::purge(access, &metadata, &target, &|it| client.send(it)).await?;
            totals.survivors.extend(replicas);
            Ok(totals)
        }))
    }
}
