//! Decides whether content fits into the quotas of its repository.
//!
//! A quota limits what images reference. Pending blobs and the manifests themselves each have a
//! limit that derives from it.

use roadstead_proto::rpc::metadata::{QuotaExcess, Response};
use roadstead_proto::rpc::state::PrefixUsage;

use super::{Share, prefix, prefixes_of, share_under};
use crate::metadata::level;
use crate::metadata::limits::{PENDING_QUOTA_FACTOR, QUOTA_MANIFEST_BYTES, QUOTA_MANIFEST_DIVISOR};
use crate::metadata::state::refusal::refuse_quota;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};

/// The bytes under a prefix, as its quota counts them.
#[derive(Debug, Clone, Copy)]
pub struct Usage {
    /// What counts toward the quota.
    pub used: u64,
    /// Blobs that no manifest references yet.
    pub pending: u64,
    /// The manifests themselves.
    pub manifests: u64,
    /// The quota. Without one, the limits that derive from it have no meaning.
    pub limit: Option<u64>,
}

impl From<PrefixUsage> for Usage {
    fn from(row: PrefixUsage) -> Self {
        Self {
            used: row.size.saturating_sub(row.pending),
            pending: row.pending,
            manifests: row.manifest_bytes,
            limit: row.limit,
        }
    }
}

impl Usage {
    /// Returns what is left of the quota.
    pub fn free(&self) -> u64 {
        self.limit.unwrap_or(0).saturating_sub(self.used)
    }

    /// Returns the allowance for pending blobs.
    pub fn pending_limit(&self) -> u64 {
        self.limit.unwrap_or(0).saturating_mul(PENDING_QUOTA_FACTOR)
    }

    /// Returns what is left of that allowance.
    pub fn free_for_pending(&self) -> u64 {
        self.pending_limit().saturating_sub(self.pending)
    }

    /// Returns the allowance for manifests.
    pub fn manifest_limit(&self) -> u64 {
        let quota = self.limit.unwrap_or(0);
        let (least, most) = QUOTA_MANIFEST_BYTES;
        quota.clamp(least, most).max(quota / QUOTA_MANIFEST_DIVISOR)
    }
}

/// Returns the prefixes of a repository that have a quota.
fn limited<'r, V: View + ?Sized>(
    view: &V,
    repository: &'r str,
) -> Result<Vec<(&'r str, PrefixUsage)>, Fault> {
    let mut found = Vec::new();
    for name in prefixes_of(repository).filter(|name| !name.is_empty()) {
        let row = prefix(view, name)?;
        found.extend(row.limit.map(|_| (name, row)));
    }
    Ok(found)
}

/// Returns whether the pending blobs and the manifests of a repository are counted.
pub(in crate::metadata) fn is_detailed<V: View + ?Sized>(
    view: &V,
    repository: &str,
) -> Result<bool, Fault> {
    Ok(!limited(view, repository)?.is_empty()
        && read::feature_level(view)? >= level::QUOTA_ALLOWANCES)
}

fn excess(
    prefix: &str,
    used_bytes: u64,
    limit_bytes: u64,
    added_bytes: u64,
) -> Option<QuotaExcess> {
    (added_bytes > limit_bytes.saturating_sub(used_bytes)).then(|| QuotaExcess {
        prefix: prefix.to_owned(),
        used_bytes,
        limit_bytes,
        added_bytes,
        ..QuotaExcess::default()
    })
}

fn refusal<V: View + ?Sized>(
    view: &V,
    excess: Option<QuotaExcess>,
) -> Result<Option<Response>, Fault> {
    excess
        .map(|it| Ok(refuse_quota(it, read::feature_level(view)?)))
        .transpose()
}

/// Returns the quota that referencing these distinct blobs, given with their sizes, would exceed.
pub fn image_excess<V: View + ?Sized>(
    view: &V,
    repository: &str,
    blobs: &[(&str, u64)],
) -> Result<Option<QuotaExcess>, Fault> {
    if blobs.is_empty() {
        return Ok(None);
    }
    let total = blobs
        .iter()
        .fold(0_u64, |sum, blob| sum.saturating_add(blob.1));
    for (name, row) in limited(view, repository)? {
        let used = Usage::from(row).used;
        if total <= row.limit().saturating_sub(used) {
            continue;
        }
        let mut added = 0_u64;
        for (digest, size) in blobs {
            if share_under(view, digest, name)? < Share::Referenced {
                added = added.saturating_add(*size);
            }
        }
        if let Some(excess) = excess(name, used, row.limit(), added) {
            return Ok(Some(excess));
        }
    }
    Ok(None)
}

/// Returns the prefix and the free bytes of each quota that does not count a blob yet.
pub fn room_for<'r>(
    view: &dyn View,
    repository: &'r str,
    digest: &str,
) -> Result<Vec<(&'r str, u64)>, Fault> {
    let mut quotas = Vec::new();
    for (name, row) in limited(view, repository)? {
        if share_under(view, digest, name)? < Share::Referenced {
            quotas.push((name, row.limit().saturating_sub(Usage::from(row).used)));
        }
    }
    Ok(quotas)
}

/// Returns a refusal if referencing these distinct blobs, given with their sizes, would exceed a quota.
pub(in crate::metadata) fn check_quotas<V: View + ?Sized>(
    view: &V,
    repository: &str,
    blobs: &[(&str, u64)],
) -> Result<Option<Response>, Fault> {
    refusal(view, image_excess(view, repository, blobs)?)
}

/// Returns the limit that linking a blob would exceed. An empty digest stands for a new blob.
pub fn upload_excess<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
    size: u64,
) -> Result<Option<QuotaExcess>, Fault> {
    if let Some(excess) = image_excess(view, repository, &[(digest, size)])? {
        return Ok(Some(excess));
    }
    for (name, row) in limited(view, repository)? {
        if let Some(excess) = excess(name, row.pending, Usage::from(row).pending_limit(), size)
            && share_under(view, digest, name)? == Share::None
            && !view.any(&keys::references(repository, digest))?
        {
            let pending_for_ms = Some(row.pending_until_ms.saturating_sub(read::now_ms(view)?));
            return Ok(Some(QuotaExcess {
                pending_for_ms,
                ..excess
            }));
        }
    }
    Ok(None)
}

pub(in crate::metadata) fn check_upload<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
    size: u64,
) -> Result<Option<Response>, Fault> {
    refusal(view, upload_excess(view, repository, digest, size)?)
}

/// Returns the size of the largest new blob that fits, if the repository has a quota.
pub fn headroom(view: &dyn View, repository: &str) -> Result<Option<u64>, Fault> {
    let free = |(_, row): (_, PrefixUsage)| {
        let usage = Usage::from(row);
        usage.free().min(usage.free_for_pending())
    };
    Ok(limited(view, repository)?.into_iter().map(free).min())
}

/// Returns a refusal if a new manifest of this size does not fit.
pub(in crate::metadata) fn check_manifest<V: View + ?Sized>(
    view: &V,
    repository: &str,
    size: u64,
) -> Result<Option<Response>, Fault> {
    for (name, row) in limited(view, repository)? {
        let limit = Usage::from(row).manifest_limit();
        if let Some(excess) = excess(name, row.manifest_bytes, limit, size)
            && read::feature_level(view)? >= level::QUOTA_ALLOWANCES
        {
            return refusal(
                view,
                Some(QuotaExcess {
                    is_for_manifests: true,
                    ..excess
                }),
            );
        }
    }
    Ok(None)
}
