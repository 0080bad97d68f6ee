//! Keeps a tag from naming an image that is too new for a `minimumage` rule.
//!
//! A stored tag is served whenever the upstream is slow or has moved on. It is therefore set only
//! once the upstream still names the image after the wait, never to a release that was withdrawn.

use roadstead_base::error::RegistryError;
use roadstead_cluster::metadata::content::sightings;
use roadstead_cluster::unix_ms;
use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::policy::RecordSighting;
use roadstead_proto::{Digest, Reference, Tag};
use roadstead_registry::policy::gate_rules::Condition;

use crate::CachedRepository;

impl CachedRepository {
    /// Returns how old an image must be for this tag to name it, if an enforced rule applies.
    pub(crate) fn minimum_age_ms(&self, tag: &Tag) -> Result<Option<u64>, RegistryError> {
        // The gate reads cosign's tags from the registry, so those must be current.
        if is_attachment_tag(tag.as_str()) {
            return Ok(None);
        }
        // A scanner's database changes more often than most ages, so it would never arrive.
        let mut databases = self.state.tag_rules.databases.iter();
        if databases.any(|(name, listed)| *name == self.name && listed == tag) {
            return Ok(None);
        }
        let rules = self.registry().pull_rules().matching(self.name.as_str())?;
        let ages = rules.iter().filter_map(|rule| match rule.condition {
            Condition::MinimumAge(age_ms) if !rule.is_audit => Some(age_ms),
            _ => None,
        });
        Ok(ages.max())
    }

    /// Returns whether the tag must not name `newer` yet, which is stored. If so, this tells
    /// eviction to keep the tag's current image until then.
    pub(crate) async fn holds_back(
        &self,
        tag: &Tag,
        newer: &Digest,
    ) -> Result<bool, RegistryError> {
        let Some(age_ms) = self.minimum_age_ms(tag)? else {
            return Ok(false);
        };
        let (name, newer, now) = (self.name.as_str(), newer.as_str(), unix_ms());
        let seen = self
            .registry()
            .read_local(|view| sightings::first_seen(view, name, newer))?;
        let admitted_at = seen.unwrap_or(now).saturating_add(age_ms);
        if admitted_at <= now {
            return Ok(false);
        }
        self.record_sighting(newer, 0).await?;
        if let Some(current) = self.stored(&Reference::Tag(tag.clone()), 0).await? {
            self.record_sighting(&current.digest, admitted_at).await?;
        }
        Ok(true)
    }

    async fn record_sighting(
        &self,
        digest: &str,
        kept_until_unix_ms: u64,
    ) -> Result<(), RegistryError> {
        let registry = self.registry();
        let recorded = registry.read_rows(|view| sightings::recorded(view, digest))?;
        if recorded.is_some_and(|it| it.kept_until_unix_ms >= kept_until_unix_ms) {
            return Ok(());
        }
        self.mark(digest, kept_until_unix_ms).await
    }

    /// Records until when a tag serves a manifest in place of a newer one.
    pub(crate) async fn mark(
        &self,
        digest: &str,
        kept_until_unix_ms: u64,
    ) -> Result<(), RegistryError> {
        let action = Action::RecordSighting(RecordSighting {
            repository: self.name.to_string(),
            digest: digest.to_owned(),
            kept_until_unix_ms,
        });
        Ok(self.registry().metadata().execute(action).await?)
    }
}
