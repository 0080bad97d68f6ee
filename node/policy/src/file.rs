//! Keeps the replicated document equal to the leader's `policy.file`.

use roadstead_cluster::boxed;
use std::path::{Path, PathBuf};

use roadstead_base::error::{RegistryError, with_causes};
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::metadata::pair::POLICY_FILE_USER;
use roadstead_cluster::reload::{Changes, poll_interval};
use roadstead_config::policy_document;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::rpc::state::AdminCall;
use roadstead_registry::audit;
use roadstead_registry::audit::acting_as;
use tokio::time::sleep;

use crate::{Policies, blocks, changes};

impl Policies {
    /// Applies the document read from `path` if it differs, and adds an audit entry.
    #[boxed]
    pub async fn apply_file(&self, path: &Path, mut document: Policy) -> Result<(), RegistryError> {
        let _turn = self.turn.lock().await;
        let current = self.current().await?.policy.unwrap_or_default();
        let kept = blocks::keep(&current, &mut document);
        if current == document {
            return Ok(());
        } else if let Some(kept) = kept {
            tracing::warn!("{kept}");
        }
        let changes = changes::describe(&current, &document);
        let context = acting_as(POLICY_FILE_USER);
        let revision = context.clone().scope(self.replace(document)).await?;
        let call = AdminCall {
            method: "ApplyPolicy".to_owned(),
            arguments: audit::details(format!(
                "revision={revision} file={}{changes}",
                path.display()
            )),
            error: String::new(),
        };
        let recorded = context.scope(self.metadata.propose(Action::RecordAdminCall(call)));
        recorded.await.map(drop).map_err(RegistryError::metadata)
    }
}

/// Polls the file, and with it the key files that it names, until the node stops. Every node
/// reports an invalid file, because any of them can become the leader.
#[boxed]
pub async fn watch(policies: Policies, path: PathBuf) {
    let status = policies.metadata.board().reload("policy.file");
    let mut changes = Changes::new(None);
    let mut warned = Vec::new();
    loop {
        let file = path.clone();
        let loading = spawn_blocking(move || policy_document::load_with_warnings(&file));
        let Ok(loaded) = loading.await else {
            return;
        };
        if let Ok((_, warnings)) = &loaded
            && *warnings != warned
        {
            for warning in warnings {
                tracing::warn!("{warning}");
            }
            warned.clone_from(warnings);
        }
        changes.observe(Some(loaded.map(|(document, _)| document)));
        let is_leader = policies.metadata.status().is_leader;
        let is_invalid = is_leader && matches!(changes.current(), Some(Err(_)));
        policies.counts.file_invalid.set(is_invalid.into());
        // While the file changes, its previous contents must not replace the stored policy.
        match changes.current().clone().filter(|_| !changes.is_pending()) {
            None => {}
            Some(Err(error)) => {
                let is_new = status.failed(&error.to_string());
                if is_new {
                    tracing::error!(%error, "policy.file is invalid; keeping the current policy");
                }
            }
            Some(Ok(_)) if !is_leader => status.succeeded(),
            Some(Ok(document)) => match policies.apply_file(&path, document).await {
                Ok(()) => status.succeeded(),
                // An outage is not a fault of the file, and has its own alerts.
                Err(RegistryError::Unavailable { .. }) => {}
                Err(error) => {
                    let error = with_causes(&error);
                    if status.failed(&error) {
                        tracing::error!(error, "cannot apply policy.file; retrying");
                    }
                }
            },
        }
        sleep(poll_interval()).await;
    }
}
