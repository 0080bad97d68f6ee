//! Adopts the data of CNCF Distribution in place.
//!
//! `tree` reads Distribution's files, `plan` compares one link file with the metadata, and `scan`
//! commits the differences. `worker` completes an automatic or interrupted import. `push_time`
//! orders tags for retention, and `cross_check` guards finalizing against incomplete listings.

mod cross_check;
mod exported;
mod limits;
mod plan;
mod push_time;
mod record;
mod report;
mod scan;
mod tree;
mod worker;

use roadstead_cluster::boxed;
use std::collections::BTreeMap;
use std::sync::Arc;

use futures::StreamExt;
use roadstead_base::error::outcome;
use roadstead_base::integrity::marker::{GuardError, StoreGuard};
use roadstead_base::runtime::quorum::QuorumError;
use roadstead_cluster::metadata::content::import::state;
use roadstead_cluster::{Metadata, garbage};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{AdvanceImport, ReleaseImported};
use roadstead_proto::rpc::state::Import;
use roadstead_proto::rpc::state::import::Phase;
use roadstead_registry::{Policy, WriteAccess};
use roadstead_storage::path::distribution::Layout;
use roadstead_storage::{BlobStore, Error as StoreError};
use tokio::sync::Mutex;

use self::cross_check::cross_check;
pub use self::exported::mark_exported;
use self::limits::BATCH_ENTRIES_MAX;
pub(crate) use self::record::{StoredTag, encode_record};
pub use self::report::Reporter;
use self::scan::Scan;
pub use self::tree::Tree;
pub use self::worker::{Resumer, schedule};

/// What an operator must know after an import.
pub const LIVE_DATA_WARNING: &str = "docker/registry/v2 now holds live data: do not delete it \
    or run Distribution's garbage collector on it";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// One entry cannot be imported. A scan reports it and continues.
    #[error("{0}")]
    Damaged(String),
    #[error(
        "the store has no repositories under docker/registry/v2; use Distribution's `storage` settings"
    )]
    NoTree,
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Guard(#[from] GuardError),
    #[error(transparent)]
    Metadata(#[from] roadstead_cluster::Error),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl QuorumError for Error {
    fn lacks_quorum(&self) -> bool {
        matches!(self, Self::Metadata(error) if error.lacks_quorum())
    }
}

/// Runs imports. Concurrent runs on different nodes are safe, because `apply` rechecks each entry.
#[derive(Debug, Clone)]
pub struct Importer {
    guard: StoreGuard,
    policy: Arc<Policy>,
    /// Avoids duplicate work on one node.
    running: Arc<Mutex<()>>,
}

impl Importer {
    pub fn new(guard: StoreGuard, policy: Policy) -> Self {
        Self {
            guard,
            policy: Arc::new(policy),
            running: Arc::default(),
        }
    }

    pub fn metadata(&self) -> &Metadata {
        self.guard.metadata()
    }

    pub fn store(&self) -> &dyn BlobStore {
        self.guard.store()
    }

    #[boxed]
    pub async fn state(&self) -> Result<Import, Error> {
        Ok(self.metadata().read(|view| state(view)).await?)
    }

    pub fn tree(&self, import: &Import) -> Tree<'_> {
        Tree::new(self.store(), Layout::at(&import.prefix))
    }

    /// Imports what changed in the tree since the last run.
    #[boxed]
    pub async fn run(&self, dry_run: bool, reporter: &Reporter) -> Result<(), Error> {
        self.scan(dry_run, false, reporter).await
    }

    /// An unattended import stays unfinished while a file is unreadable, so that it is repeated.
    async fn scan(
        &self,
        dry_run: bool,
        is_unattended: bool,
        reporter: &Reporter,
    ) -> Result<(), Error> {
        let _running = self.running.lock().await;
        let mut import = self.state().await?;
        if import.phase() >= Phase::Finalizing {
            return Err(Error::Refused(
                "the import was finalized and cannot be repeated".to_owned(),
            ));
        }
        if import.phase() == Phase::None {
            import.prefix = Tree::locate(self.store()).await?.ok_or(Error::NoTree)?;
        }
        let scan = Scan {
            importer: self,
            tree: self.tree(&import),
            reporter,
            dry_run,
        };
        let repositories = scan.repositories().await?;
        if !dry_run {
            self.advance(&import, Phase::Images).await?;
        }
        scan.images(&repositories).await?;
        if !dry_run {
            self.advance(&import, Phase::Links).await?;
        }
        scan.links(&repositories).await?;
        if is_unattended && let Some(reason) = scan.tree.unreadable.get() {
            return Err(Error::Refused(format!(
                "{reason}; to finish without it, run `roadstead import`"
            )));
        }
        if !dry_run {
            self.advance(&import, Phase::Imported).await?;
            reporter.log("import complete");
            tracing::warn!("{LIVE_DATA_WARNING}");
        }
        Ok(())
    }

    /// Hands the tree's blobs over to garbage collection, unless that would lose content.
    #[boxed]
    pub async fn finalize(
        &self,
        _: WriteAccess,
        discard_skipped: bool,
        reporter: &Reporter,
    ) -> Result<(), Error> {
        let import = self.state().await?;
        match import.phase() {
            Phase::None => {
                return Err(Error::Refused(
                    "nothing was imported; run `roadstead import` first".to_owned(),
                ));
            }
            Phase::Images | Phase::Links | Phase::Imported => {
                self.prepare_finalization(discard_skipped, reporter).await?;
                self.advance(&import, Phase::Finalizing).await?;
            }
            Phase::Finalizing => {}
            Phase::Finalized => return Ok(()),
        }
        self.complete_finalization(&import, reporter).await
    }

    /// Imports once more, and fails if ending the import now would lose content of the tree. Does
    /// nothing unless an import is open.
    #[boxed]
    pub async fn prepare_finalization(
        &self,
        discard_skipped: bool,
        reporter: &Reporter,
    ) -> Result<(), Error> {
        let import = self.state().await?;
        if !(Phase::Images..=Phase::Imported).contains(&import.phase()) {
            return Ok(());
        }
        self.run(false, reporter).await?;
        check_final(reporter, discard_skipped)?;
        let scan = Scan {
            importer: self,
            tree: self.tree(&import),
            reporter,
            dry_run: true,
        };
        cross_check(&scan).await
    }

    /// Completes a finalization that a move between stores has begun.
    #[boxed]
    pub async fn resume_finalization(&self) -> Result<(), Error> {
        let import = self.state().await?;
        if import.phase() != Phase::Finalizing {
            return Ok(());
        }
        self.complete_finalization(&import, &Reporter::default())
            .await
    }

    /// Finalizes again in a store that a move has copied the blobs to, but not the tree's links.
    #[boxed]
    pub async fn release_moved(&self) -> Result<(), Error> {
        let import = self.state().await?;
        // If the store has a tree of its own, its files are not the move's.
        if import.phase() < Phase::Imported || Tree::locate(self.store()).await?.is_some() {
            return Ok(());
        }
        self.advance(&import, Phase::Finalizing).await?;
        self.complete_finalization(&import, &Reporter::default())
            .await
    }

    /// Completes a finalization whose checks have passed.
    async fn complete_finalization(
        &self,
        import: &Import,
        reporter: &Reporter,
    ) -> Result<(), Error> {
        self.release_unused(import, reporter).await?;
        self.advance(import, Phase::Finalized).await?;
        tracing::info!("import finalized");
        Ok(())
    }

    async fn release_unused(&self, import: &Import, reporter: &Reporter) -> Result<(), Error> {
        let listing = self.store().list(&Layout::at(&import.prefix).blobs());
        let mut pages = listing.chunks(BATCH_ENTRIES_MAX);
        while let Some(page) = pages.next().await {
            let mut objects = BTreeMap::new();
            for entry in page {
                let object = match entry {
                    Err(StoreError::InvalidKey { .. }) => continue,
                    entry => entry?,
                };
                let key = object.key.as_str();
                if key.ends_with("/data")
                    && self
                        .metadata()
                        .read_local(|view| garbage::object(view, key))?
                        .is_none()
                {
                    objects.insert(key.to_owned(), object.size);
                }
            }
            if !objects.is_empty() {
                reporter.count(|report| {
                    report.released_files += objects.len() as u64;
                    report.released_bytes += objects.values().sum::<u64>();
                });
                self.propose(Action::ReleaseImported(ReleaseImported { objects }))
                    .await?;
            }
        }
        Ok(())
    }

    async fn advance(&self, import: &Import, phase: Phase) -> Result<(), Error> {
        let import = Some(Import {
            phase: phase.into(),
            ..import.clone()
        });
        self.propose(Action::AdvanceImport(AdvanceImport { import }))
            .await
    }

    async fn propose(&self, action: Action) -> Result<(), Error> {
        // An unmounted store looks like a tree from which everything was removed.
        self.guard.recheck().await?;
        match outcome(self.metadata().propose(action).await?) {
            Ok(_) => Ok(()),
            Err(refused) => Err(Error::Refused(format!(
                "the import was interrupted ({}); check `roadstead import status` and run it again",
                refused.reason().as_str_name()
            ))),
        }
    }
}

fn check_final(reporter: &Reporter, discard_skipped: bool) -> Result<(), Error> {
    let report = reporter.snapshot();
    let reason = if report.manifests_added + report.tags_updated + report.tags_removed > 0 {
        "the tree had new changes, which are now imported; make sure that Distribution is \
         stopped, then finalize again"
    } else if report.skipped > 0 && !discard_skipped {
        "the blobs of skipped entries would be deleted; repair the entries, or pass \
         --discard-skipped"
    } else {
        return Ok(());
    };
    Err(Error::Refused(format!("not finalized: {reason}")))
}
