//! Exports the projects, accounts and policy, and applies the export of another site.

mod plan;
pub mod reversal;
#[cfg(test)]
mod tests;

use roadstead_cluster::boxed;
use std::collections::BTreeSet;
use std::sync::Arc;

use roadstead_auth::Principal;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::metadata::pair;
use roadstead_cluster::resources::{Snapshot, export, kind_of};
use roadstead_cluster::{policy, unix_ms};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::resources::{
    AccountsExport, ApplyAccountsRequest, Kind, ResourceResults, TransferBasis,
};
use tokio::time::{sleep, timeout};

use self::plan::{Plan, Site};
use crate::limits::{ATTEMPTS_MAX, FIRST_CHANGE_TIMEOUT, RETRY_DELAY};
use crate::plan::removal;
use crate::{Operation, ResourceError, Resources, require};

impl Resources {
    #[boxed]
    pub async fn export_accounts(
        &self,
        principal: &Principal,
    ) -> Result<AccountsExport, ResourceError> {
        // The time precedes the read barrier, so the export has every change from before it.
        let exported_at_unix_ms = unix_ms();
        let (principal, _) = self.current(principal).await?;
        require(&principal, Operation::TransferAccounts, None)?;
        let metadata = self.metadata.clone();
        let found = spawn_blocking(move || metadata.read_local(export::read)).await??;
        Ok(AccountsExport {
            exported_at_unix_ms,
            ..found
        })
    }

    /// Makes this site equal to an export. Either every change takes effect, or none does.
    #[boxed]
    pub async fn apply_accounts(
        &self,
        principal: &Principal,
        request: ApplyAccountsRequest,
    ) -> Result<ResourceResults, ResourceError> {
        let request = Arc::new(request);
        for attempt in 1..=ATTEMPTS_MAX {
            let (principal, _) = self.current(principal).await?;
            require(&principal, Operation::TransferAccounts, None)?;
            let planned = Arc::clone(&request);
            let planning = move |site: Site| plan::make(&site, &planned);
            if let Some(results) = self.copy(Box::new(planning), request.dry_run).await? {
                return Ok(results);
            }
            sleep(RETRY_DELAY * attempt).await;
        }
        Err(ResourceError::contended())
    }

    /// Makes this follower equal to its primary, and returns what it could not apply. Returns `None`
    /// if the transfer is outdated.
    #[boxed]
    pub async fn follow(
        &self,
        export: AccountsExport,
        basis: TransferBasis,
    ) -> Result<Option<Vec<String>>, ResourceError> {
        let planning = move |site| plan::follow(site, export, basis);
        let results = self.copy(Box::new(planning), false).await?;
        Ok(results.map(|it| it.warnings))
    }

    /// Returns `None` if another change came first.
    async fn copy(
        &self,
        planning: Box<dyn FnOnce(Site) -> Result<Plan, ResourceError> + Send>,
        is_dry_run: bool,
    ) -> Result<Option<ResourceResults>, ResourceError> {
        let _turn = self.changing.lock().await;
        let _policy_turn = self.policies.turn.lock().await;
        Box::pin(self.metadata.read(|_| Ok(()))).await?;
        let (this, snapshot) = (self.clone(), self.metadata.resources()?);
        let is_first = snapshot.count() == 0;
        let planned = spawn_blocking(move || planning(this.site(&snapshot)?));
        let Plan { command, results } = planned.await??;
        if is_dry_run {
            return Ok(Some(results));
        }
        let command = Action::CopyAccounts(Box::new(command));
        match Box::pin(self.metadata.execute::<()>(command)).await {
            Err(error) if error.reason() == Some(Reason::RevisionStale) => return Ok(None),
            executed => executed?,
        }
        if is_first {
            let _ = timeout(FIRST_CHANGE_TIMEOUT, Box::pin(self.reach_members())).await;
        }
        Ok(Some(results))
    }

    fn site(&self, snapshot: &Snapshot) -> Result<Site, ResourceError> {
        let in_files = self.handlers.values().flat_map(|it| it.in_files());
        let in_files = in_files.map(|(resource, key)| ((kind_of(&resource), resource.name), key));
        let in_files = in_files.collect();
        Ok(self.metadata.read_local(|view| {
            let mut occupied = BTreeSet::new();
            for name in snapshot.all(Kind::Project).map(|entry| entry.name()) {
                if name.contains('/') && removal::decides_visibility(view, snapshot, name)? {
                    occupied.insert(name.to_owned());
                }
            }
            Ok(Site {
                occupied,
                revision: snapshot.revision(),
                policy_revision: policy::revision(view)?,
                accounts: export::read(view)?,
                last_applied: export::last_applied(view)?,
                webhooks: snapshot
                    .all(Kind::Webhook)
                    .map(|it| it.name().to_owned())
                    .collect(),
                in_files,
                has_access_rules: self.has_access_rules(),
                is_paired: pair::get(view)?.is_some(),
                has_policy_file: self.policies.file.is_some(),
                now_unix_ms: unix_ms(),
            })
        })?)
    }
}
