//! Keeps the replicated document equal to the leader's `policy.file`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::rpc::state::AdminCall;

use super::limits::POLL_INTERVAL;
use super::{Policies, acting_as};
use crate::config::{ConfigError, policy_document};
use crate::error::{RegistryError, Source};
use crate::runtime::leader::LeaderWorker;

impl Policies {
    /// Applies the document read from `path` if it differs, and adds an audit entry.
    pub(crate) async fn apply_file(
        &self,
        path: &Path,
        document: Policy,
    ) -> Result<(), RegistryError> {
        if self.current().await?.policy.unwrap_or_default() == document {
            return Ok(());
        }
        let revision = self.replace(document).await?;
        let call = AdminCall {
            method: "ApplyPolicy".to_owned(),
            arguments: format!("revision={revision} file={}", path.display()),
            error: String::new(),
        };
        let recorded =
            acting_as("policy").scope(self.metadata.propose(Action::RecordAdminCall(call)));
        recorded.await.map(drop).map_err(RegistryError::metadata)
    }
}

/// Polls the file, and with it the key files that it names.
pub(crate) struct Watcher {
    policies: Policies,
    path: PathBuf,
    previous: Option<Result<Policy, ConfigError>>,
}

impl Watcher {
    pub(crate) fn new(policies: Policies, path: PathBuf) -> Self {
        Self {
            policies,
            path,
            previous: None,
        }
    }
}

impl LeaderWorker for Watcher {
    const NAME: &'static str = "policy file";

    async fn step(&mut self) -> Result<Duration, Source> {
        let path = self.path.clone();
        let loaded = tokio::task::spawn_blocking(move || policy_document::load(&path)).await?;
        let is_stable = self.previous.as_ref() == Some(&loaded);
        self.previous = Some(loaded.clone());
        self.policies
            .counts
            .file_invalid
            .set(i64::from(loaded.is_err()));
        match loaded {
            // Two polls must agree, because a partly written file can be valid.
            Ok(document) if is_stable => self.policies.apply_file(&self.path, document).await?,
            Err(error) if !is_stable => {
                tracing::error!(%error, "policy.file is invalid; keeping the current policy");
            }
            _ => {}
        }
        Ok(POLL_INTERVAL)
    }
}
