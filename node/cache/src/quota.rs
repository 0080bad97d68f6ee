//! Checks quotas before a fetch. `apply` enforces them only when the blob is committed, which is
//! too late to send an error to a client that is already receiving it.

use roadstead_base::error::{Denial, RegistryError};
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::metadata::events::notices;
use roadstead_cluster::{read, usage};
use roadstead_proto::Digest;
use roadstead_proto::rpc::metadata::QuotaExcess;
use roadstead_proto::rpc::metadata::command::Action;
use tokio::time::Instant;

use crate::CachedRepository;
use crate::limits::QUOTA_NOTICE_INTERVAL;

impl CachedRepository {
    /// Fails if the blob cannot fit. Returns whether it may be streamed, which requires room for
    /// everything that can be spooled at the same time.
    pub(crate) async fn check_quotas(
        &self,
        digest: &Digest,
        size: u64,
    ) -> Result<bool, RegistryError> {
        let (tightest, is_new) = self.registry().read_local(|view| {
            let mut quotas = Vec::new();
            for prefix in usage::prefixes_of(self.name.as_str()) {
                let row = usage::prefix(view, prefix)?;
                let used = usage::Usage::from(row).used;
                quotas.extend(
                    row.limit
                        .map(|it| (it.saturating_sub(used), it, prefix, used)),
                );
            }
            let is_new = read::holders_of_blob(view, digest.as_str(), 1)?.is_empty();
            Ok((quotas.into_iter().min(), is_new))
        })?;
        match tightest {
            // A blob that another repository has may already count toward the quota.
            Some((free, limit, prefix, used)) if is_new && size > free => {
                let excess = QuotaExcess {
                    prefix: prefix.to_owned(),
                    used_bytes: used,
                    limit_bytes: limit,
                    added_bytes: size,
                    ..QuotaExcess::default()
                };
                Box::pin(self.report_quota(digest, &excess)).await;
                let figures = format!(
                    "{free} of {limit} bytes are free, and the cache needs {size} for this blob"
                );
                let remedy = "raise the quota, or set `proxy.maxsize` below it";
                let denial = Denial::of_quota(&excess.prefix, "", &figures, remedy);
                Err(RegistryError::Denied(denial))
            }
            Some((free, ..)) => Ok(free >= self.state.config.spool_bytes),
            None => Ok(true),
        }
    }

    /// Records a notice, but not for every retry of every client.
    async fn report_quota(&self, digest: &Digest, excess: &QuotaExcess) {
        let metadata = self.state.transfers.metadata();
        {
            let mut reported = lock(&self.link().quota_reported);
            if reported.is_some_and(|at| at.elapsed() < QUOTA_NOTICE_INTERVAL) {
                return;
            }
            *reported = Some(Instant::now());
        }
        let notice = notices::quota_exceeded(self.name.as_str(), digest.as_str(), excess);
        if let Err(error) = metadata.propose(Action::RecordNotice(notice)).await {
            tracing::warn!(%error, "failed to record an exceeded quota");
        }
    }
}
