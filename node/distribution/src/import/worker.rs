//! Imports that run without a client: at the first start, and after an interruption.

use roadstead_cluster::boxed;
use std::time::Duration;

use roadstead_base::error::Source;
use roadstead_base::runtime::leader::LeaderWorker;
use roadstead_cluster::metadata::View;
use roadstead_cluster::metadata::content::import::state;
use roadstead_cluster::{Metadata, read};
use roadstead_config::ImportMode;
use roadstead_proto::rpc::metadata::AdvanceImport;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::Import;
use roadstead_proto::rpc::state::import::Phase;
use roadstead_storage::BlobStore;

use super::limits::{IDLE_INTERVAL, PROGRESS_INTERVAL};
use super::{Error, Importer, Reporter, Tree};

/// Records that an import is due, if `mode` calls for one. Runs before the node serves, so that no
/// client sees the registry as empty.
#[boxed]
pub async fn schedule(
    mode: ImportMode,
    metadata: &Metadata,
    store: &dyn BlobStore,
) -> Result<(), Error> {
    let query = |view: &dyn View| {
        let is_empty = read::repositories(view, None, 1)?.items.is_empty();
        Ok((state(view)?.phase(), is_empty))
    };
    let (phase, is_empty) = metadata.read(query).await?;
    let is_due = match mode {
        ImportMode::Manual => return Ok(()),
        ImportMode::Unset => false,
        ImportMode::InPlace => true,
        ImportMode::InPlaceIfEmpty => is_empty,
    };
    if phase != Phase::None || !(is_due || is_empty) {
        return Ok(());
    }
    let located = Tree::locate(store).await;
    if !is_due {
        if matches!(located, Ok(Some(_))) {
            tracing::warn!(
                "found CNCF Distribution data in the object store; it is left untouched and this \
                 registry starts empty. Run `roadstead import` to serve it; see docs/guides/import.md"
            );
        }
    } else if let Some(prefix) = located? {
        let import = Some(Import {
            phase: Phase::Images.into(),
            prefix,
            is_automatic: true,
        });
        metadata
            .propose(Action::AdvanceImport(AdvanceImport { import }))
            .await?;
        // A follower must have applied the command before it serves.
        metadata.read(|_| Ok(())).await?;
    }
    Ok(())
}

/// Completes the first import or the finalization if a new leader finds it unfinished.
pub struct Resumer {
    importer: Importer,
    is_new_term: bool,
}

impl Resumer {
    pub fn new(importer: Importer) -> Self {
        Self {
            importer,
            is_new_term: true,
        }
    }

    async fn resume(&self, reporter: &Reporter) -> Result<(), Error> {
        let local = self.importer.metadata().read_local(|view| state(view))?;
        // Within a term, a manual import belongs to the node that received the request.
        let is_scheduled = local.is_automatic && local.phase() < Phase::Imported;
        if !self.is_new_term && !is_scheduled {
            return Ok(());
        }
        let import = self.importer.state().await?;
        match import.phase() {
            Phase::Images | Phase::Links => {
                tracing::info!("importing Distribution data in place");
                self.importer.scan(false, true, reporter).await
            }
            Phase::Finalizing => self.importer.complete_finalization(&import, reporter).await,
            Phase::None | Phase::Imported | Phase::Finalized => Ok(()),
        }
    }
}

impl LeaderWorker for Resumer {
    const NAME: &'static str = "import";
    const HAS_LONG_STEPS: bool = true;

    fn elected(&mut self) {
        self.is_new_term = true;
    }

    async fn step(&mut self) -> Result<Duration, Source> {
        let reporter = Reporter::default();
        let log_progress = async {
            loop {
                tokio::time::sleep(PROGRESS_INTERVAL).await;
                reporter.log("import in progress");
            }
        };
        tokio::select! {
            result = Box::pin(self.resume(&reporter)) => result?,
            () = log_progress => {}
        }
        self.is_new_term = false;
        Ok(IDLE_INTERVAL)
    }
}
