//! A rule at run time, and the bookkeeping of one pass over it.

use std::collections::{BTreeSet, HashSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use roadstead_cluster::{activity, events, image, read};
use roadstead_proto::rpc::replication::Change;
use roadstead_proto::rpc::state::Event;
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use tokio::sync::mpsc;

use super::Error;
use super::bandwidth::Bandwidth;
use super::copier::{Memory, Outcome, Pair, site_has};
use super::limits::{HISTORY_MAX, MERGE_REPEATS_MAX, PREFIX_REPEATS_MAX};
use super::metrics::Counters;
use super::reconcile::Progress;
use super::site::{RuleSite, Site, absent_if_denied};
use crate::base::agent::Agent;
use crate::base::error::RegistryError;
use crate::base::image::Signatures;
use crate::base::live_settings::Version;
use crate::base::remote_registry::Client;
use crate::config::{Direction, ReplicationRule};
use crate::content::registry::Transfers;
use crate::exchange::pull_through::Cache;

const WITHHELD: &str = "a signature or other attachment was deleted at the target, so it is not \
                        copied; to undo that, run `roadstead trash restore` there, attach it there, \
                        or set `force: true` in the rule";

pub(crate) struct Rule {
    pub(crate) config: ReplicationRule,
    /// `None` for a rule of the file.
    pub(super) version: Option<Version>,
    cache: Cache,
    pub(super) local: Transfers,
    pub(super) remote: Arc<Client>,
    pub(super) bandwidth: Option<Bandwidth>,
    pub(super) counters: Counters,
    pub(super) memory: Arc<Memory>,
    /// The image that a rate limit interrupted, and its manifests that are complete.
    pub(super) partial: Mutex<Option<(String, HashSet<Digest>)>>,
    pub(super) progress: Mutex<Progress>,
    /// Held from reading a tag to writing it, so that an older value cannot overtake a newer one.
    pub(super) turn: tokio::sync::Mutex<()>,
    /// Set when something failed that the next reconciliation must repair.
    pub(super) needs_repair: AtomicBool,
}

/// The recent past of a local tag.
pub(super) struct History {
    pub(super) changed_at_unix_ms: Option<u64>,
    pub(super) digests: Vec<Digest>,
    /// Whether the last change came over the network, as from a bundle or another site's rule.
    pub(super) is_from_client: bool,
}

impl Rule {
    pub(super) fn new(
        config: &ReplicationRule,
        cache: &Cache,
        remote: Arc<Client>,
        local: &Transfers,
    ) -> Self {
        Self {
            config: config.clone(),
            version: None,
            cache: cache.clone(),
            local: local.clone(),
            remote,
            bandwidth: config.bandwidth.map(Bandwidth::new),
            counters: Counters::default(),
            memory: Arc::default(),
            partial: Mutex::default(),
            progress: Mutex::default(),
            turn: tokio::sync::Mutex::new(()),
            needs_repair: AtomicBool::new(false),
        }
    }

    pub(super) fn follows_events(&self) -> bool {
        self.config.follows_events()
    }

    /// Fails once the rule's resource has been changed or deleted.
    pub(super) fn check_current(&self) -> Result<(), Error> {
        match &self.version {
            Some(version) if !version.is_current(self.local.metadata()) => Err(Error::Retired),
            _ => Ok(()),
        }
    }

    pub(super) fn source(&self) -> &dyn RuleSite {
        match self.config.direction {
            Direction::Push => &self.local,
            Direction::Pull => &*self.remote,
        }
    }

    pub(super) fn target(&self) -> &dyn RuleSite {
        match self.config.direction {
            Direction::Push => &*self.remote,
            Direction::Pull => &self.local,
        }
    }

    /// `None` if the rule does not select the repository.
    pub(super) fn pair(&self, source: &str) -> Result<Option<Pair>, Error> {
        let (Some(target), Ok(name)) = (self.config.target_of(source), source.parse()) else {
            return Ok(None);
        };
        match self.config.direction {
            // Cached images are incomplete, and their eviction is not a deletion.
            Direction::Push if self.cache.covers(source) => Ok(None),
            Direction::Pull if self.cache.covers(&target) => {
                Err(RegistryError::CacheReadOnly.into())
            }
            _ if self.config.prefix_repeats(&target) > PREFIX_REPEATS_MAX => Err(Error::Loop),
            _ => Ok(Some(Pair {
                source: name,
                target: target.parse().map_err(RegistryError::from)?,
                tags: None,
            })),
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
        let metadata = self.local.metadata();
        let row = metadata.read_local(|view| activity::of(view, name.as_str(), digest.as_str()))?;
        Ok(row.origin_unix_ms > 0)
    }

    /// Whether this pull rule has found a local referrer, or a tag with its present digest, at the
    /// source. `None` if that was not replicated, or was copied below feature level 5.
    pub(super) fn has_seen(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<bool>, Error> {
        let (metadata, name) = (self.local.metadata(), name.as_str());
        let rules = metadata.read_local(|view| {
            Ok(match reference {
                Reference::Tag(tag) => read::tag(view, name, tag.as_str())?
                    .and_then(|row| row.has_pull_rules.then_some(row.pull_rules)),
                Reference::Digest(digest) => read::manifest(view, name, digest.as_str())?
                    .and_then(|row| row.has_pull_rules.then_some(row.pull_rules)),
            })
        })?;
        Ok(rules.map(|rules| rules.contains(&self.config.name)))
    }

    /// Whether a local image has a referrer that this pull rule has not yet found at the source.
    pub(super) fn has_unseen_referrer(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, Error> {
        let metadata = self.local.metadata();
        let image =
            metadata.read_local(|view| image::find(view, name.as_str(), digest.as_str()))?;
        let members = image.into_iter().flat_map(|image| image.members);
        for member in members.filter_map(|member| member.parse().ok()) {
            if self.has_seen(name, &Reference::Digest(member))? == Some(false) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn history(&self, name: &RepositoryName, tag: &Tag) -> Result<History, Error> {
        let changes = self.local.metadata().read_local(|view| {
            events::tag_history(view, name.as_str(), tag.as_str(), u64::MAX, HISTORY_MAX)
        })?;
        let digests = changes
            .iter()
            .flat_map(|it| [&it.digest, &it.previous_digest])
            .filter_map(|it| it.parse().ok());
        let caller = changes.first().and_then(|event| event.caller.as_ref());
        Ok(History {
            is_from_client: caller.is_some_and(|caller| !caller.address.is_empty()),
            changed_at_unix_ms: changes.first().map(|it| it.at_unix_ms),
            digests: Vec::from_iter(digests.collect::<BTreeSet<Digest>>()),
        })
    }

    /// When a client deleted a local tag, if a client had also pushed it here with this digest.
    pub(super) fn own_deletion_unix_ms(
        &self,
        name: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
    ) -> Result<Option<u64>, Error> {
        let changes = self.local.metadata().read_local(|view| {
            events::tag_history(view, name.as_str(), tag.as_str(), u64::MAX, HISTORY_MAX)
        })?;
        let is_own = |event: &Event| {
            let caller = event.caller.as_ref();
            caller.is_some_and(|caller| !Agent::parse(&caller.user_agent).is_copier())
        };
        let was_pushed = changes
            .iter()
            .any(|event| event.digest == digest.as_str() && is_own(event));
        let deletion = changes
            .first()
            .filter(|event| event.digest.is_empty() && is_own(event));
        Ok(deletion
            .filter(|_| was_pushed)
            .map(|event| event.at_unix_ms))
    }

    /// The signatures in former values of the source's tag, as far as either site still has those.
    pub(super) async fn former_signatures(
        &self,
        pair: &Pair,
        lists: &[Digest],
    ) -> Result<Signatures, Error> {
        let (local, remote) = match self.config.direction {
            Direction::Push => (&pair.source, &pair.target),
            Direction::Pull => (&pair.target, &pair.source),
        };
        let mut signatures = Signatures::default();
        for digest in lists {
            let document = match self.local.manifest(local, digest).await? {
                None => absent_if_denied(Site::manifest(&*self.remote, remote, digest).await)?,
                document => document,
            };
            signatures.add(
                document
                    .map(|it| Signatures::of(&it.body))
                    .unwrap_or_default(),
            );
        }
        Ok(signatures)
    }

    /// Whether other images would fail too.
    async fn is_outage(&self, error: &Error) -> bool {
        match error {
            Error::Remote(error) if error.is_interruption() => !self.remote.is_reachable().await,
            error => error.is_outage(),
        }
    }
}

/// One reconciliation, or one batch of events.
pub(super) struct Pass<'a> {
    pub(super) rule: &'a Rule,
    pub(super) is_dry_run: bool,
    /// Whether to wait for the end of a rate limit instead of failing.
    pub(super) is_patient: bool,
    pub(super) listener: Option<mpsc::Sender<Change>>,
    /// The first failure.
    pub(super) error: Option<String>,
    /// The image of the first failure, by its name at the target. Empty for the whole pass.
    pub(super) failed: String,
    /// The images whose failure may be temporary. An empty name stands for the whole pass.
    pub(super) retryable: Vec<String>,
    /// How often the current merge has been repeated.
    pub(super) merge_repeats: u32,
}

impl<'a> Pass<'a> {
    pub(super) fn new(rule: &'a Rule) -> Self {
        Self {
            rule,
            is_dry_run: false,
            is_patient: false,
            listener: None,
            error: None,
            failed: String::new(),
            retryable: Vec::new(),
            merge_repeats: 0,
        }
    }

    /// Returns whether to repeat a step. If a rate limit stopped it, this waits for the limit to end.
    pub(super) async fn repeats(&mut self, result: &Result<Outcome, Error>) -> bool {
        if matches!(result, Err(Error::ListChanged)) && self.merge_repeats < MERGE_REPEATS_MAX {
            self.merge_repeats += 1;
            return true;
        }
        self.merge_repeats = 0;
        let delay = result.as_ref().err().and_then(Error::retry_after);
        let Some(delay) = delay.filter(|_| self.is_patient) else {
            return false;
        };
        tracing::warn!(
            rule = self.rule.config.name,
            ?delay,
            "replication is rate limited"
        );
        tokio::time::sleep(delay).await;
        true
    }

    /// Reports that the rule has nothing to copy, which is probably a mistake.
    pub(super) async fn warn(&mut self, reason: &str) {
        tracing::warn!(
            rule = self.rule.config.name,
            reason,
            "replication rule matches nothing"
        );
        let change = Change {
            error: reason.to_owned(),
            ..Change::default()
        };
        self.report("warn", change).await;
    }

    /// Records a result. Fails only for an outage, so that one bad image does not block the rest.
    pub(super) async fn note(
        &mut self,
        target: String,
        result: Result<Outcome, Error>,
    ) -> Result<(), Error> {
        let reason = match result {
            Ok(Outcome::Withheld) => WITHHELD,
            _ => "",
        };
        let (action, bytes) = match result {
            Ok(Outcome::Unchanged) => return Ok(()),
            Ok(Outcome::Copied { bytes }) => ("copy", bytes),
            Ok(Outcome::Repaired { bytes }) => ("repair", bytes),
            Ok(Outcome::Deleted) => ("delete", 0),
            Ok(Outcome::Kept | Outcome::Withheld) => ("keep", 0),
            Err(error) => {
                if self.rule.is_outage(&error).await {
                    return Err(error);
                }
                self.fail(target, error).await;
                return Ok(());
            }
        };
        if !self.is_dry_run {
            tracing::info!(
                rule = self.rule.config.name,
                action,
                image = target,
                bytes,
                "replicated"
            );
        }
        self.report(
            action,
            Change {
                target,
                bytes,
                error: reason.to_owned(),
                ..Change::default()
            },
        )
        .await;
        Ok(())
    }

    pub(super) async fn fail(&mut self, target: String, error: Error) {
        if error.is_outage() || matches!(&error, Error::Remote(it) if it.is_transient()) {
            self.retryable.push(target.clone());
        }
        let error = error.to_string();
        tracing::warn!(
            rule = self.rule.config.name,
            image = target,
            error,
            "replication failed"
        );
        let separator = if target.is_empty() { "" } else { ": " };
        if self.error.is_none() {
            self.error = Some(format!("{target}{separator}{error}"));
            self.failed.clone_from(&target);
        }
        self.report(
            "fail",
            Change {
                target,
                error,
                ..Change::default()
            },
        )
        .await;
    }

    async fn report(&mut self, action: &'static str, change: Change) {
        if !self.is_dry_run {
            self.rule.counters.count(action);
        }
        let change = Change {
            rule: self.rule.config.name.clone(),
            action: action.to_owned(),
            ..change
        };
        if let Some(listener) = &self.listener {
            // The pass continues without a client that has disconnected.
            let _ = listener.send(change).await;
        }
    }
}
