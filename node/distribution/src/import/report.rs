//! The counts and findings of one run.

use std::sync::Mutex;

use roadstead_base::runtime::mutex::lock;
use roadstead_proto::rpc::admin::{ImportFinding, ImportReport};
use tokio::sync::mpsc;

/// The default logs its findings.
#[derive(Debug, Default)]
pub struct Reporter {
    report: Mutex<ImportReport>,
    findings: Option<mpsc::Sender<ImportFinding>>,
}

impl Reporter {
    /// Sends findings to a client, and logs them once it has disconnected.
    pub fn sending_to(findings: mpsc::Sender<ImportFinding>) -> Self {
        Self {
            findings: Some(findings),
            ..Self::default()
        }
    }

    pub fn snapshot(&self) -> ImportReport {
        self.count(|report| *report)
    }

    pub(crate) fn count<T>(&self, update: impl FnOnce(&mut ImportReport) -> T) -> T {
        update(&mut lock(&self.report))
    }

    pub(crate) async fn skipped(&self, repository: &str, entry: String, reason: String) {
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

    pub(crate) async fn conflict(&self, repository: &str, entry: String) {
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

    pub(crate) fn log(&self, message: &str) {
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
