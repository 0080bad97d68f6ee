//! Blobs that clients pull without their manifest, as Homebrew does.
//!
//! Garbage collection would remove such a blob after its hold. A recorded pull extends the hold by
//! `ttl`, and makes the blob a candidate for eviction like an image.

use std::time::Duration;

use roadstead_base::error::Source;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Metadata, read};
use roadstead_proto::Digest;
use roadstead_proto::rpc::metadata::DeleteBlob;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use tokio::task::yield_now;

use crate::CachedRepository;
use crate::limits::{BLOB_KEPT_MAX, SCAN_ROWS};

/// A blob that a client has pulled, and that no manifest of its repository references.
pub(crate) struct Unreferenced {
    pub(crate) digest: String,
    pub(crate) pulled_at_unix_ms: u64,
    pub(crate) size: u64,
}

impl CachedRepository {
    pub fn record_blob_pull(&self, digest: &Digest) {
        let kept_for = match self.upstream().ttl {
            Duration::ZERO => BLOB_KEPT_MAX,
            ttl => ttl.min(BLOB_KEPT_MAX),
        };
        let pulls = &self.registry().pulls().blobs;
        pulls.record(self.name.as_str(), digest.as_str(), kept_for);
    }
}

/// Adds the blobs after `last` to `found`, and returns the last link that was read.
fn read_page(
    view: &dyn View,
    name: &str,
    last: &str,
    found: &mut Vec<Unreferenced>,
) -> Result<Option<String>, Fault> {
    let prefix = keys::links(name);
    let rows = view.rows(&prefix, &prefix.start_after(last), SCAN_ROWS)?;
    for (key, link) in rows.iter().filter(|(_, it)| it.pulled_at_unix_ms > 0) {
        let digest = keys::last_part(key);
        let linked = read::blob(view, name, &digest)?;
        if let Some(linked) = linked.filter(|it| it.hold_until_ms.is_some()) {
            found.push(Unreferenced {
                digest,
                pulled_at_unix_ms: link.pulled_at_unix_ms,
                size: linked.blob.size,
            });
        }
    }
    Ok(rows.last().map(|(key, _)| keys::last_part(key)))
}

pub(crate) async fn list(metadata: &Metadata, name: &str) -> Result<Vec<Unreferenced>, Source> {
    let (mut found, mut next) = (Vec::new(), Some(String::new()));
    while let Some(last) = next {
        next = metadata.read_local(|view| read_page(view, name, &last, &mut found))?;
        yield_now().await;
    }
    Ok(found)
}

/// Removes a blob, unless it was pulled after `pulled_at_unix_ms` or a manifest now references it.
/// Returns whether it is gone.
pub(crate) async fn evict(
    metadata: &Metadata,
    name: &str,
    digest: &str,
    pulled_at_unix_ms: u64,
) -> Result<bool, Source> {
    let link = metadata.read(|view| view.row(&keys::link(name, digest)));
    match link.await? {
        None => return Ok(true),
        Some(link) if link.pulled_at_unix_ms != pulled_at_unix_ms => return Ok(false),
        Some(_) => {}
    }
    let delete = DeleteBlob {
        repository: name.to_owned(),
        digest: digest.to_owned(),
    };
    match metadata.execute(Action::DeleteBlob(delete)).await {
        Ok(()) => Ok(true),
        Err(error) if error.reason() == Some(Reason::BlobUnknown) => Ok(true),
        Err(error) if error.reason() == Some(Reason::StillReferenced) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
