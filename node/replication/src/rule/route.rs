//! The two sites of a rule, and what its passes remember. It does all I/O through those sites.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use roadstead_base::error::RegistryError;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::resources::export;
use roadstead_cluster::{activity, read};
use roadstead_config::{Direction, ReplicationRule};
use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_registry::manifests::attachments;
use roadstead_registry::replicas::listing;
use roadstead_remote::{Document, Head};

use super::forwarding;
use crate::Error;
use crate::compare::Terms;
use crate::compare::differences::Differences;
use crate::compare::listed::Listed;
use crate::compare::listings::Focus;
use crate::compare::reconcile::Progress;
use crate::copy::bandwidth::Bandwidth;
use crate::copy::copier::{Memory, Pair, site_has};
use crate::limits::PREFIX_REPEATS_MAX;
use crate::metrics::Counters;
use crate::site::{Home, RuleSite};

pub(crate) struct Route {
    pub(crate) config: ReplicationRule,
    pub(crate) local: Box<dyn Home>,
    pub(crate) remote: Arc<dyn RuleSite>,
    pub(crate) bandwidth: Option<Bandwidth>,
    pub(crate) counters: Counters,
    pub(crate) memory: Arc<Memory>,
    pub(crate) progress: Mutex<Progress>,
    pub(crate) differences: Mutex<Differences>,
}

impl Route {
    pub(crate) fn new(
        config: &ReplicationRule,
        local: Box<dyn Home>,
        remote: Arc<dyn RuleSite>,
    ) -> Self {
        Self {
            config: config.clone(),
            local,
            remote,
            bandwidth: config.bandwidth.map(Bandwidth::new),
            counters: Counters::default(),
            memory: Arc::default(),
            progress: Mutex::default(),
            differences: Mutex::default(),
        }
    }

    pub(crate) fn is_push(&self) -> bool {
        self.config.direction == Direction::Push
    }

    /// The name of a pair's repository at this site.
    pub(crate) fn local_name<'a>(&self, pair: &'a Pair) -> &'a RepositoryName {
        if self.is_push() {
            &pair.source
        } else {
            &pair.target
        }
    }

    pub(crate) fn source(&self) -> &dyn RuleSite {
        match self.config.direction {
            Direction::Push => &*self.local,
            Direction::Pull => &*self.remote,
        }
    }

    pub(crate) fn target(&self) -> &dyn RuleSite {
        match self.config.direction {
            Direction::Push => &*self.remote,
            Direction::Pull => &*self.local,
        }
    }

    /// `None` if the rule does not select the repository.
    pub(crate) fn pair(&self, source: &str) -> Result<Option<Pair>, Error> {
        let (Some(target), Ok(name)) = (self.config.target_of(source), source.parse()) else {
            return Ok(None);
        };
        match self.config.direction {
            // Cached images are incomplete, and their eviction is not a deletion.
            Direction::Push if self.local.is_cache(source) => Ok(None),
            Direction::Pull if self.local.is_cache(&target) => {
                Err(RegistryError::CacheReadOnly.into())
            }
            _ if self.config.prefix_repeats(&target) > PREFIX_REPEATS_MAX => Err(Error::Loop),
            _ => Ok(Some(Pair::new(
                name,
                target.parse().map_err(RegistryError::from)?,
            ))),
        }
    }

    pub(crate) async fn target_has(&self, pair: &Pair, digest: &Digest) -> Result<bool, Error> {
        site_has(self.target(), &pair.target, digest).await
    }

    /// Whether a local manifest came from Harbor. It is stored as a replica, but may be the only copy.
    pub(crate) fn is_imported(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, Error> {
        let row = self
            .local
            .read(|view| activity::of(view, name.as_str(), digest.as_str()))?;
        Ok(row.origin_unix_ms > 0)
    }

    /// Whether this pull rule has found a local referrer, or a tag with its present digest, at the
    /// source. `None` if that was not replicated, or was copied below feature level 5.
    pub(crate) fn has_seen(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<bool>, Error> {
        let name = name.as_str();
        let rules = self.local.read(|view| {
            Ok(match reference {
                Reference::Tag(tag) => read::tag(view, name, tag.as_str())?
                    .and_then(|row| row.has_pull_rules.then_some(row.pull_rules)),
                Reference::Digest(digest) => read::manifest(view, name, digest.as_str())?
                    .and_then(|row| row.has_pull_rules.then_some(row.pull_rules)),
            })
        })?;
        Ok(rules.map(|rules| rules.contains(&self.config.name)))
    }

    /// Reads what a comparison needs of this site's metadata.
    pub(crate) fn terms<'a>(
        &'a self,
        pair: &Pair,
        listed: &Listed,
        focus: &'a Focus,
        is_requested: bool,
    ) -> Result<Terms<'a>, Error> {
        let (rule, mut earlier) = (&self.config, BTreeSet::new());
        for name in listed
            .source
            .entries
            .keys()
            .filter(|_| self.is_push() && rule.filters_tags())
        {
            if let Reference::Tag(tag) = name
                && rule.selects(tag)
                && !is_attachment_tag(tag.as_str())
            {
                earlier.extend(
                    self.local.read(|view| {
                        listing::values(view, pair.source.as_str(), tag, usize::MAX)
                    })?,
                );
            }
        }
        let progress = lock(&self.progress);
        Ok(Terms {
            rule,
            forwarding: self.local.read(|view| forwarding::of(view, rule))?,
            earlier,
            has_copied_policy: !self
                .local
                .read(|view| export::last_applied(view))?
                .origin
                .is_empty(),
            is_requested,
            focus,
            round: progress.round,
            untagged_since: if is_requested {
                0
            } else {
                progress.untagged_since
            },
        })
    }

    /// Whether a pull rule's source has had this, unlike what came from a bundle or another rule.
    pub(crate) fn is_from_source(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        head: &Head,
    ) -> Result<bool, Error> {
        Ok(self.has_seen(name, reference)?.unwrap_or(head.is_replica()))
    }

    /// Returns a manifest of this site, also from its trash.
    pub(crate) fn stored(&self, pair: &Pair, digest: &Digest) -> Result<Option<Document>, Error> {
        let name = self.local_name(pair).as_str();
        let found = self
            .local
            .read(|view| attachments::stored(view, name, digest.as_str()))?;
        let parsed = found.map(|(row, body)| {
            Document::parse(
                body,
                digest.algorithm(),
                row.media_type.parse().ok().as_ref(),
            )
        });
        Ok(parsed.transpose()?)
    }

    /// Whether other images would fail too.
    pub(crate) async fn is_outage(&self, error: &Error) -> bool {
        match error {
            Error::Remote(error) if error.is_interruption() => !self.remote.is_reachable().await,
            error => error.is_outage(),
        }
    }
}
