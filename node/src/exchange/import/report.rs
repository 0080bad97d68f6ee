//! The counts and findings of one run.

use std::sync::Mutex;

use roadstead_proto::rpc::admin::{ImportFinding, ImportReport};
use tokio::sync::mpsc;

use crate::base::mutex::lock;

/// The default logs its findings.
#[derive(Debug, Default)]
pub(crate) struct Reporter {
    report: Mutex<ImportReport>,
    findings: Option<mpsc::Sender<ImportFinding>>,
}

impl Reporter {
    /// Sends findings to a client, and logs them once it has disconnected.
    pub(crate) fn sending_to(findings: mpsc::Sender<ImportFinding>) -> Self {
        Self {
            findings: Some(findings),
            ..Self::default()
        }
    }

    pub(crate) fn snapshot(&self) -> ImportReport {
        self.count(|report| *report)
    }

    pub(super) fn count<T>(&self, update: impl FnOnce(&mut ImportReport) -> T) -> T {
        update(&mut lock(&self.report))
    }

    pub(super) async fn skipped(&self, repository: &str, entry: String, reason: String) {
        self.count(|report| report.skipped += 1);
        let repository = repository.to_owned();
        self.send(ImportFinding {
            repository,
            entry,
            reason,
            is_conflict: false,
        })
        .await;
    }

    pub(super) async fn conflict(&self, repository: &str, entry: String) {
        self.count(|report| report.conflicts += 1);
        let repository = repository.to_owned();
        let reason = "changed in both registries; Roadstead's change is kept".to_owned();
        self.send(ImportFinding {
            repository,
            entry,
            reason,
            is_conflict: true,
        })
        .await;
    }

    async fn send(&self, finding: ImportFinding) {
        if let Some(findings) = &self.findings
            && findings.send(finding.clone()).await.is_ok()
        {
            return;
        }
        let ImportFinding {
            repository,
            entry,
            reason,
            ..
        } = finding;
        tracing::warn!(repository, entry, reason, "entry not imported");
    }

    pub(super) fn log(&self, message: &str) {
        let ImportReport {
            repositories,
            manifests,
            tags,
            links,
            skipped,
            ..
        } = self.snapshot();
        tracing::info!(repositories, manifests, tags, links, skipped, "{message}");
    }
}
