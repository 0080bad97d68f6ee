//! Checks quotas before a fetch. `apply` enforces them only when the blob is committed, which is
//! too late to send an error to a client that is already receiving it.

use roadstead_cluster::{read, usage};
use roadstead_proto::Digest;

use super::CachedRepository;
use crate::error::RegistryError;

impl CachedRepository {
    /// Fails if the blob cannot fit. Returns whether it may be streamed, which requires room for
    /// everything that can be spooled at the same time.
    pub(super) fn check_quotas(&self, digest: &Digest, size: u64) -> Result<bool, RegistryError> {
        let (tightest, is_new) = self.registry().read_local(|view| {
            let mut quotas = Vec::new();
            for prefix in usage::prefixes_of(self.name.as_str()) {
                let row = usage::prefix(view, prefix)?;
                quotas.extend(
                    row.limit
                        .map(|it| (it.saturating_sub(row.size), it, prefix)),
                );
            }
            let is_new = read::holders_of_blob(view, digest.as_str(), 1)?.is_empty();
            Ok((quotas.into_iter().min(), is_new))
        })?;
        match tightest {
            // A blob that another repository has may already count toward the quota.
            Some((free, limit, prefix)) if is_new && size > free => {
                Err(RegistryError::Denied(format!(
                    "quota exceeded for `{prefix}`: {free} of {limit} bytes are free, and the cache \
                     needs {size} for this blob; raise the quota, or set `proxy.maxsize` below it"
                )))
            }
            Some((free, ..)) => Ok(free >= self.state.config.spool_bytes),
            None => Ok(true),
        }
    }
}
