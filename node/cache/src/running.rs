//! Keeps a tag on an image that is served, while a `vulnerabilities` rule stops the upstream's newer one.

use std::slice;

use roadstead_base::error::RegistryError;
use roadstead_cluster::metadata::content::sightings;
use roadstead_cluster::{milliseconds, unix_ms};
use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use roadstead_registry::Registry;

use crate::limits::HOLD_TIME;
use crate::{CacheError, CachedRepository};

/// What the pull gate says about moving a tag from one stored image to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Upgrade {
    /// No rule with `inuse: allow` serves the current image.
    Unguarded,
    /// One does, and admits the stored platforms of the newer image.
    Admitted,
    Stopped,
}

/// What the pull gate and the scanner, which are in a higher layer, require of cached tags.
pub struct TagRules {
    /// Takes the digests of the current and the newer image.
    pub judge_upgrade: fn(&Registry, &RepositoryName, &str, &str) -> Result<Upgrade, RegistryError>,
    pub find_fallback:
        fn(&Registry, &RepositoryName, &Tag) -> Result<Option<Digest>, RegistryError>,
    /// `scanning.databases`
    pub databases: Vec<(RepositoryName, Tag)>,
}

impl CachedRepository {
    /// Moves a tag whose image is denied back to an earlier one that still runs. From then on,
    /// [`Self::keeps_running`] holds it there. If the move fails, the pull is denied.
    pub(crate) async fn fall_back(&self, tag: &Tag) -> Result<(), RegistryError> {
        let find_fallback = self.state.tag_rules.find_fallback;
        let Some(earlier) = find_fallback(self.registry(), &self.name, tag)? else {
            return Ok(());
        };
        let key = format!("{}:{tag}@{earlier}", self.name);
        let this = self.clone();
        let tag = tag.clone();
        let moving = async move {
            let moved = this.fetch_manifest(&earlier, slice::from_ref(&tag)).await;
            moved.map(Into::into)
        };
        let _ = self.shared(key, true, moving).await;
        Ok(())
    }

    /// Returns whether the tag must not name `newer` yet, which is stored.
    pub(crate) async fn keeps_running(
        &self,
        tag: &Tag,
        newer: &Digest,
    ) -> Result<bool, CacheError> {
        let current = self.stored(&Reference::Tag(tag.clone()), 0).await?;
        // The gate reads cosign's tags from the registry, so those must be current.
        let Some(current) = current.filter(|_| !is_attachment_tag(tag.as_str())) else {
            return Ok(false);
        };
        let judge_upgrade = self.state.tag_rules.judge_upgrade;
        let judge = || judge_upgrade(self.registry(), &self.name, &current.digest, newer.as_str());
        if judge()? == Upgrade::Unguarded {
            return Ok(false);
        }
        // No client asks for these while it gets the current image, and only a stored one is scanned.
        for platform in self.successors(tag, newer).await? {
            self.check_fetch(&platform)?;
            self.fetch_manifest(&platform, &[]).await?;
        }
        let is_held = judge()? == Upgrade::Stopped;
        let is_marked = self.registry().read_local(|view| {
            sightings::is_kept(view, self.name.as_str(), &current.digest, unix_ms())
        })?;
        // The mark tells the image's page, and must outlast the time between two pulls.
        match (is_held, is_marked) {
            (true, false) => {
                let until = unix_ms() + milliseconds(HOLD_TIME);
                self.mark(&current.digest, until).await?;
            }
            (false, true) => self.mark(&current.digest, unix_ms()).await?,
            _ => {}
        }
        Ok(is_held)
    }
}
