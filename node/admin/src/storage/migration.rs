//! The gRPC service for import and export.

use futures::{StreamExt, TryStreamExt};
use roadstead_base::conditions::review::UNTIL_ACCEPTED;
use roadstead_base::error::{status, with_causes};
use roadstead_base::integrity::marker::StoreGuard;
use roadstead_base::net::admin_api::EVENTS_BUFFERED;
use roadstead_cluster::garbage;
use roadstead_cluster::metadata::content::import::{accepts_export_marks, state};
use roadstead_distribution::export;
use roadstead_distribution::import::{Error, Importer, Reporter, mark_exported};
use roadstead_maintenance::verify::damaged::Damaged;
use roadstead_proto::Digest;
use roadstead_proto::rpc::admin::import_event::Event;
use roadstead_proto::rpc::admin::migration_server::Migration;
use roadstead_proto::rpc::admin::{
    BlobChunk, ContentsPage, ExportItem, ExportRequest, FinalizeImportRequest, GetBlobRequest,
    GetImportStatusRequest, ImportEvent, ImportStatus, ListContentsRequest, RunImportRequest,
    SetOriginTimesRequest, SetOriginTimesResponse,
};
use roadstead_proto::rpc::state::import::Phase;
use roadstead_registry::blobs::{object, recheck};
use roadstead_registry::{Registry, WriteAccess};
use roadstead_storage::Error as StoreError;
use tokio::sync::{mpsc, watch};
use tonic::{Request, Response, Status};

use crate::content::contents;
use crate::events::{EventSender, Events, events};
use crate::gateway::audit;
use crate::limits::PROGRESS_INTERVAL;
use crate::{RpcResult, Tools, parse};

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) tools: Tools,
    pub(crate) importer: Importer,
    pub(crate) registry: Registry,
    pub(crate) stopped: watch::Receiver<bool>,
}

#[derive(Clone, Copy)]
enum Job {
    Import {
        dry_run: bool,
    },
    Finalize {
        access: WriteAccess,
        discard_skipped: bool,
    },
}

#[tonic::async_trait]
impl Migration for Service {
    type RunImportStream = Events<ImportEvent>;
    type FinalizeImportStream = Events<ImportEvent>;
    type ExportStream = Events<ExportItem>;
    type GetBlobStream = Events<BlobChunk>;

    async fn get_import_status(
        &self,
        _: Request<GetImportStatusRequest>,
    ) -> RpcResult<ImportStatus> {
        let import = self.importer.state().await.map_err(import_status)?;
        let settings = self
            .tools
            .metadata
            .settings()
            .await
            .map_err(status::of_metadata)?;
        Ok(Response::new(ImportStatus {
            phase: import.phase().as_str_name().to_lowercase(),
            is_finalized: import.phase() >= Phase::Finalizing,
            prefix: import.prefix,
            cluster_id: settings.cluster_id,
        }))
    }

    async fn run_import(
        &self,
        request: Request<RunImportRequest>,
    ) -> RpcResult<Self::RunImportStream> {
        let RunImportRequest { dry_run } = request.into_inner();
        audit::arguments(format!("dry_run={dry_run}"));
        Ok(self.start(Job::Import { dry_run }))
    }

    async fn finalize_import(
        &self,
        request: Request<FinalizeImportRequest>,
    ) -> RpcResult<Self::FinalizeImportStream> {
        let FinalizeImportRequest { discard_skipped } = request.into_inner();
        audit::arguments(format!("discard_skipped={discard_skipped}"));
        let access = self.tools.write_access()?;
        Ok(self.start(Job::Finalize {
            access,
            discard_skipped,
        }))
    }

    async fn export(&self, request: Request<ExportRequest>) -> RpcResult<Self::ExportStream> {
        check_no_unfinished_import(&self.tools).await?;
        self.check_nothing_withheld()?;
        let items = export::list(self.tools.metadata.clone());
        let mut items = items.map_err(Error::from).boxed();
        let can_mark = self.tools.metadata.read(|view| accepts_export_marks(view));
        if request.into_inner().is_imported_tree && can_mark.await.map_err(status::of_metadata)? {
            items = mark_exported(self.importer.clone(), items);
        }
        Ok(Response::new(Box::pin(items.map_err(import_status))))
    }

    async fn get_blob(&self, request: Request<GetBlobRequest>) -> RpcResult<Self::GetBlobStream> {
        self.check_nothing_withheld()?;
        let digest = request.into_inner().digest;
        let blob = self
            .tools
            .metadata
            .read(|view| garbage::blob(view, &digest))
            .await;
        let blob = blob
            .map_err(status::of_metadata)?
            .ok_or_else(|| Status::not_found("blob not found"))?;
        let guard = self.tools.verifier.guard().clone();
        let digest = parse::<Digest>(&digest)?;
        let reader = match object::open(self.importer.store(), &blob, None).await {
            Ok(reader) => recheck::verified(&guard, &digest, reader),
            Err(error) => return Err(read_status(guard, digest, error).await),
        };
        let chunks = reader.into_chunks().map_ok(|data| BlobChunk { data });
        let failed = move |error| {
            let status = read_status(guard.clone(), digest.clone(), error);
            async { Err(status.await) }
        };
        Ok(Response::new(Box::pin(chunks.or_else(failed))))
    }

    async fn list_contents(
        &self,
        request: Request<ListContentsRequest>,
    ) -> RpcResult<ContentsPage> {
        let page = contents::list(&self.tools, &self.registry, request.into_inner());
        Ok(Response::new(page.await?))
    }

    async fn set_origin_times(
        &self,
        request: Request<SetOriginTimesRequest>,
    ) -> RpcResult<SetOriginTimesResponse> {
        contents::set_times(&self.tools, request.into_inner()).await?;
        Ok(Response::new(SetOriginTimesResponse {}))
    }
}

impl Service {
    /// An export has every image, so it would copy those that a restore withholds.
    fn check_nothing_withheld(&self) -> Result<(), Status> {
        let withheld = self
            .tools
            .metadata
            .withheld()
            .map_err(status::of_metadata)?;
        match withheld.is_some_and(|withheld| withheld.has_images()) {
            true => Err(Status::failed_precondition(format!(
                "cannot export, because a restore withholds some images {UNTIL_ACCEPTED}"
            ))),
            false => Ok(()),
        }
    }

    fn start(&self, job: Job) -> Response<Events<ImportEvent>> {
        let importer = self.importer.clone();
        Response::new(events(&self.stopped, move |client| {
            run(importer, job, client)
        }))
    }
}

pub(crate) async fn check_no_unfinished_import(tools: &Tools) -> Result<(), Status> {
    let import = tools.metadata.read(|view| state(view)).await;
    match import.map_err(status::of_metadata)?.phase() {
        Phase::Images | Phase::Links => Err(Status::failed_precondition(
            "an import is unfinished; wait for it, or complete it with `roadstead import`",
        )),
        _ => Ok(()),
    }
}

async fn run(importer: Importer, job: Job, client: EventSender<ImportEvent>) {
    let (sender, mut findings) = mpsc::channel(EVENTS_BUFFERED);
    let reporter = Reporter::sending_to(sender);
    let mut work = Box::pin(async {
        match job {
            Job::Import { dry_run } => importer.run(dry_run, &reporter).await,
            Job::Finalize {
                access,
                discard_skipped,
            } => importer.finalize(access, discard_skipped, &reporter).await,
        }
    });
    let send = |event| client.send(Ok(ImportEvent { event: Some(event) }));
    let mut ticks = tokio::time::interval(PROGRESS_INTERVAL);
    let result = loop {
        let event = tokio::select! {
            result = &mut work => break result,
            Some(finding) = findings.recv() => Event::Finding(finding),
            _ = ticks.tick() => Event::Progress(reporter.snapshot()),
        };
        if send(event).await.is_err() {
            if matches!(job, Job::Import { dry_run: true }) {
                return;
            }
            findings.close();
        }
    };
    while let Ok(finding) = findings.try_recv() {
        let _ = send(Event::Finding(finding)).await;
    }
    let _ = match result {
        Ok(()) => send(Event::Report(reporter.snapshot())).await,
        Err(error) => {
            tracing::warn!(error = with_causes(&error), "import stopped");
            client.send(Err(import_status(error))).await
        }
    };
}

fn import_status(error: Error) -> Status {
    match error {
        Error::NoTree => Status::not_found(error.to_string()),
        Error::Damaged(reason) | Error::Refused(reason) => Status::failed_precondition(reason),
        Error::Metadata(error) => status::of_metadata(error),
        Error::Guard(_) | Error::Store(_) => Status::unavailable(format!(
            "{}; run the command again to resume",
            with_causes(&error)
        )),
    }
}

/// Marks a lost blob as damaged, and names the images that need it.
async fn read_status(guard: StoreGuard, digest: Digest, error: StoreError) -> Status {
    let mut reason = with_causes(&error);
    if !error.is_damage() {
        return Status::unavailable(reason);
    }
    recheck::suspect(&guard, &digest).await;
    if let Ok(Some(damaged)) = guard
        .metadata()
        .read(|view| Damaged::read(view, digest.as_str()))
        .await
        && !damaged.images.is_empty()
    {
        reason += &format!(
            "; push one of its images again, and repeat the export: {}",
            damaged.images.join(", ")
        );
    }
    Status::data_loss(reason)
}
