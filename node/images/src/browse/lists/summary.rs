//! What a listing shows of a tag or manifest.

use futures::{StreamExt, stream};
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{activity, policy, read, retention};
use roadstead_gate::Decision;
use roadstead_gate::signatures::Status;
use roadstead_proto::rpc::state::Tag;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_registry::manifests::omitted;
use serde::Serialize;
use utoipa::ToSchema;

use crate::browse::artifact::document;
use crate::browse::artifact::document::{Document, Entry};
use crate::browse::limits::{ENTRIES_MAX, PAGE_MAX, STORE_READS, STORE_TIMEOUT};
use crate::browse::{Browser, Kind, Verdict, present};

/// A tag, or a manifest that was requested by digest.
#[derive(Debug, Serialize, ToSchema)]
pub struct Summary {
    pub tag: Option<String>,
    pub digest: String,
    pub kind: Kind,
    pub media_type: String,
    pub artifact_type: String,
    pub platforms: Vec<String>,
    /// The other platforms of an index, which this site does not copy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub omitted_platforms: Vec<String>,
    /// Compressed bytes of distinct configs and layers, over all stored platforms.
    pub size: Option<u64>,
    /// For a copied tag, the time that the pusher claimed.
    pub pushed_at_unix_ms: u64,
    /// When a copied tag arrived here. Absent unless the pusher claimed another time.
    pub arrived_at_unix_ms: Option<u64>,
    /// The last recorded pull of the manifest, by any tag or by digest.
    pub pulled_at_unix_ms: Option<u64>,
    /// The number of pulls of the image, by any tag or by digest.
    pub pulls: u64,
    /// `unsigned`, `signed` (not checked), `verified`, `rejected` (by the policy) or `unknown`.
    #[schema(value_type = String)]
    pub signature: Status,
    /// Why the policy rejects the signatures.
    pub signature_error: Option<String>,
    pub is_immutable: bool,
    pub pull: Decision,
    /// Null unless the built-in scanner has connected and the manifest has an image.
    pub scan: Option<Verdict>,
    #[serde(skip)]
    config: Option<Digest>,
}

/// The push time of a tag, or else the time of its last change.
pub(crate) fn pushed_at(tag: &Tag) -> u64 {
    retention::push_time(tag).unwrap_or(tag.updated_at_unix_ms)
}

/// An old row may not record the arrival, but that cannot precede that of the manifest.
fn arrived_at(tag: &Tag, manifest_unix_ms: u64) -> Option<u64> {
    let arrived = tag.arrived_unix_ms.max(manifest_unix_ms);
    (tag.is_replica && arrived > pushed_at(tag)).then_some(arrived)
}

impl Summary {
    pub(crate) fn of(
        view: &dyn View,
        repository: &str,
        reference: &Reference,
    ) -> Result<Option<Self>, Fault> {
        match reference {
            Reference::Digest(digest) => Self::of_digest(view, repository, digest.as_str()),
            Reference::Tag(tag) => Self::of_tag(view, repository, tag.as_str()),
        }
    }

    pub(crate) fn of_tag(
        view: &dyn View,
        repository: &str,
        tag: &str,
    ) -> Result<Option<Self>, Fault> {
        let Some(row) = read::tag(view, repository, tag)? else {
            return Ok(None);
        };
        let is_immutable = policy::is_immutable(view, repository, tag)?;
        let stored_at = |it: &Self| it.arrived_at_unix_ms.unwrap_or(it.pushed_at_unix_ms);
        Ok(
            Self::of_digest(view, repository, &row.digest)?.map(|summary| Self {
                tag: Some(tag.to_owned()),
                pushed_at_unix_ms: pushed_at(&row),
                arrived_at_unix_ms: arrived_at(&row, stored_at(&summary)),
                is_immutable,
                ..summary
            }),
        )
    }

    pub(crate) fn of_digest(
        view: &dyn View,
        repository: &str,
        digest: &str,
    ) -> Result<Option<Self>, Fault> {
        let Some(row) = read::manifest(view, repository, digest)? else {
            return Ok(None);
        };
        let document = Document::brief(view, repository, digest)?;
        let (kind, artifact_type) = Kind::of(&row, &document);
        let omitted = omitted::of_row(view, repository, &row)?;
        let is_copied = |entry: &&Entry| !omitted.contains_key(entry.digest.as_str());
        let entries = document.manifests().iter().filter(is_copied);
        let platforms = entries.filter_map(Entry::platform);
        let mut platforms: Vec<_> = platforms.take(ENTRIES_MAX).collect();
        platforms.dedup();
        let used = activity::of(view, repository, digest)?;
        let origin = present(used.origin_unix_ms).filter(|it| *it < row.pushed_at_unix_ms);
        Ok(Some(Self {
            tag: None,
            digest: digest.to_owned(),
            kind,
            media_type: row.media_type,
            artifact_type,
            platforms,
            omitted_platforms: Vec::from_iter(omitted::names(&omitted)),
            size: document::size(view, repository, digest)?,
            pushed_at_unix_ms: origin.unwrap_or(row.pushed_at_unix_ms),
            arrived_at_unix_ms: origin.map(|_| row.pushed_at_unix_ms),
            pulled_at_unix_ms: present(used.pulled_at_unix_ms),
            pulls: used.pulls,
            signature: Status::Unknown,
            signature_error: None,
            is_immutable: false,
            pull: Decision::UNKNOWN,
            scan: Verdict::of(view, repository, digest)?,
            config: document
                .config
                .filter(|_| kind == Kind::Image)
                .map(|it| it.digest),
        }))
    }
}

impl Browser {
    /// Adds what depends on pending database updates or on the object store. A failing or slow store
    /// leaves its part unknown.
    pub(crate) async fn complete(
        &self,
        name: &RepositoryName,
        summaries: impl IntoIterator<Item = &mut Summary>,
    ) {
        let mut summaries = Vec::from_iter(summaries);
        let awaits_update = self
            .registry
            .read_local(|view| self.updates.are_pending(view))
            .unwrap_or(true);
        for summary in &mut summaries {
            if let Some(verdict) = &mut summary.scan {
                verdict.is_outdated |= awaits_update && verdict.scanned_at_unix_ms.is_some();
            }
        }
        for summaries in summaries.chunks_mut(PAGE_MAX) {
            let pending = summaries.iter_mut().map(|it| self.complete_one(name, it));
            let all = stream::iter(Vec::from_iter(pending)).buffer_unordered(STORE_READS);
            let all = tokio::time::timeout(STORE_TIMEOUT, all.collect::<()>());
            if all.await.is_err() {
                tracing::warn!(repository = %name, "timed out reading platforms and signatures");
                break;
            }
        }
    }

    async fn complete_one(&self, name: &RepositoryName, summary: &mut Summary) {
        // The signature lookup reads metadata inline, so let other requests run in between.
        tokio::task::yield_now().await;
        if let Ok(status) = self.gate.status(name, &summary.digest).await {
            summary.signature = status.clone();
            if let Status::Rejected(reason) = status {
                summary.signature_error = Some(reason);
            }
        }
        let reference = summary.tag.as_ref().unwrap_or(&summary.digest);
        if let Ok(reference) = reference.parse()
            && let Ok(decision) = self.gate.decision(name, &reference, &summary.digest).await
        {
            summary.pull = decision;
        }
        if let Some(config) = &summary.config {
            summary.platforms.extend(self.platform(name, config).await);
        }
    }
}
