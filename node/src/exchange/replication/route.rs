//! The two sites of a rule, and what its passes remember. It does all I/O through those sites.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use roadstead_cluster::resources::export;
use roadstead_cluster::{activity, read};
use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::{Digest, Reference, RepositoryName};

use super::bandwidth::Bandwidth;
use super::compare::Terms;
use super::copier::{Memory, Pair, site_has};
use super::differences::Differences;
use super::limits::PREFIX_REPEATS_MAX;
use super::listed::Listed;
use super::listings::Focus;
use super::metrics::Counters;
use super::reconcile::Progress;
use super::site::{Home, RuleSite};
use super::{Error, forwarding};
use crate::base::error::RegistryError;
use crate::base::mutex::lock;
use crate::base::remote_registry::{Document, Head};
use crate::config::{Direction, ReplicationRule};
use crate::content::registry::{attachments, listing};

pub(super) struct Route {
    pub(super) config: ReplicationRule,
    pub(super) local: Box<dyn Home>,
    pub(super) remote: Arc<dyn RuleSite>,
    pub(super) bandwidth: Option<Bandwidth>,
    pub(super) counters: Counters,
    pub(super) memory: Arc<Memory>,
    pub(super) progress: Mutex<Progress>,
    pub(super) differences: Mutex<Differences>,
}

impl Route {
    pub(super) fn new(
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

    pub(super) fn is_push(&self) -> bool {
        self.config.direction == Direction::Push
    }

    /// The name of a pair's repository at this site.
    pub(super) fn local_name<'a>(&self, pair: &'a Pair) -> &'a RepositoryName {
        if self.is_push() {
            &pair.source
        } else {
            &pair.target
        }
    }

    pub(super) fn source(&self) -> &dyn RuleSite {
        match self.config.direction {
            Direction::Push => &*self.local,
            Direction::Pull => &*self.remote,
        }
    }

    pub(super) fn target(&self) -> &dyn RuleSite {
        match self.config.direction {
            Direction::Push => &*self.remote,
            Direction::Pull => &*self.local,
        }
    }

    /// `None` if the rule does not select the repository.
    pub(super) fn pair(&self, source: &str) -> Result<Option<Pair>, Error> {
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

    pub(super) async fn target_has(&self, pair: &Pair, digest: &Digest) -> Result<bool, Error> {
        site_has(self.target(), &pair.target, digest).await
    }

    /// Whether a local manifest came from Harbor. It is stored as a replica, but may be the only copy.
    pub(super) fn is_imported(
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
    pub(super) fn has_seen(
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
    pub(super) fn terms<'a>(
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
    pub(super) fn is_from_source(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        head: &Head,
    ) -> Result<bool, Error> {
        Ok(self.has_seen(name, reference)?.unwrap_or(head.is_replica()))
    }

    /// Returns a manifest of this site, also from its trash.
    pub(super) fn stored(&self, pair: &Pair, digest: &Digest) -> Result<Option<Document>, Error> {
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
    pub(super) async fn is_outage(&self, error: &Error) -> bool {
        match error {
            Error::Remote(error) if error.is_interruption() => !self.remote.is_reachable().await,
            error => error.is_outage(),
        }
    }
}
