//! Decides which untagged manifests may expire, and removes their attached tags with them.

use std::collections::BTreeMap;

use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{activity, image, policy};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{
    ApplyRetention, ContinueDeletion, ManifestName, Removal, RenewHold,
};

use crate::gc::CollectionError;
use crate::gc::worker::{Run, Worker};

/// A page of untagged manifests, divided by whether they are still in use.
#[derive(Default)]
pub(crate) struct Selection {
    pub(crate) expired: Vec<ManifestName>,
    /// The digests of the manifests that are kept, by repository.
    kept: BTreeMap<String, Vec<String>>,
    /// The tags attached to the expired manifests, by repository.
    attached: BTreeMap<String, Vec<Removal>>,
}

impl Selection {
    /// Divides the manifests, keeping those that were pulled after the cluster time `pulled_ms` or
    /// that are in use or that a tagged image needs.
    pub(crate) fn new(
        view: &dyn View,
        manifests: Vec<ManifestName>,
        pulled_ms: u64,
    ) -> Result<Self, Fault> {
        let mut selection = Self::default();
        for name in manifests {
            let Some(image) = image::find(view, &name.repository, &name.digest)? else {
                continue;
            };
            if image.holds.by_platform
                || image.holds.by_use
                || image.needed.pulled_at_ms > pulled_ms
            {
                let kept = selection.kept.entry(name.repository).or_default();
                kept.push(name.digest);
                continue;
            }
            if !image.attached_tags.is_empty() {
                let attached = selection.attached.entry(name.repository.clone());
                attached.or_default().extend(image.attached_tags);
            }
            selection.expired.push(name);
        }
        Ok(selection)
    }

    /// Like [`Self::new`], but allows for pulls that followed a recorded one too closely to be
    /// recorded.
    pub(crate) fn cautious(
        view: &dyn View,
        manifests: Vec<ManifestName>,
        pulled_ms: u64,
    ) -> Result<Self, Fault> {
        if manifests.is_empty() {
            return Ok(Self::default());
        }
        let pulled_ms = pulled_ms.saturating_sub(activity::resolution_ms(view)?);
        Self::new(view, manifests, pulled_ms)
    }
}

impl Worker {
    /// Resets the age of the kept manifests, so that later scans do not find them again.
    pub(crate) async fn renew_kept(
        &self,
        run: Run,
        selection: &Selection,
    ) -> Result<(), CollectionError> {
        for (repository, digests) in selection.kept.clone() {
            let _step = self.step(run, digests.len()).await?;
            let renew = Action::RenewHold(RenewHold {
                repository,
                digests,
            });
            // A refusal means that a manifest was deleted meanwhile.
            self.tools.metadata.propose(renew).await?;
        }
        Ok(())
    }

    /// Completes the deletions. `apply` keeps the attached tags of a manifest that did not expire.
    pub(crate) async fn finish_expiry(
        &self,
        run: Run,
        selection: Selection,
    ) -> Result<(), CollectionError> {
        self.finish_deletions(run, selection.expired).await?;
        for (repository, removals) in selection.attached {
            let revision = self
                .tools
                .metadata
                .read(|view| policy::revision(view))
                .await?;
            let _step = self.step(run, removals.len()).await?;
            self.propose(Action::ApplyRetention(ApplyRetention {
                revision,
                repository,
                removals,
                ..ApplyRetention::default()
            }))
            .await?;
        }
        Ok(())
    }

    /// Completes the deletion of manifests with many referrers, which takes several commands. Any
    /// other manifest costs one read.
    async fn finish_deletions(
        &self,
        run: Run,
        manifests: Vec<ManifestName>,
    ) -> Result<(), CollectionError> {
        for ManifestName { repository, digest } in manifests {
            let key = keys::deletion(&repository, &digest);
            loop {
                let query = |view: &dyn View| view.has(&key);
                let is_unfinished = self.tools.metadata.read(query).await?;
                if !is_unfinished {
                    break;
                }
                let next_step = ContinueDeletion {
                    repository: repository.clone(),
                    digest: digest.clone(),
                };
                let _step = self.step(run, 1).await?;
                self.propose(Action::ContinueDeletion(next_step)).await?;
            }
        }
        Ok(())
    }
}
