//! Who has removed an attachment or an image, and whether that deletion still holds.

use roadstead_cluster::metadata::{Fault, View, carry, trash};
use roadstead_cluster::{events, read, retention};
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{Event, TrashRecord};

use crate::base::agent::{Agent, CACHE_AGENT, is_before_0_6};
use crate::base::remote_registry::history::Trace;
use crate::content::registry::limits::{EVENTS_PER_SEARCH_STEP, EVENTS_SEARCHED_MAX};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Actor {
    Client,
    Rule,
    /// A restore of the cluster, which has repeated a client's deletion.
    Restore,
    Cache,
    /// Retention or garbage collection. It also stands for an actor that is no longer known.
    #[default]
    Registry,
}

impl Actor {
    pub(super) fn of(event: &Event) -> Self {
        match &event.caller {
            _ if carry::is_from_restore(event) => Self::Restore,
            Some(it) if it.user_agent == CACHE_AGENT && it.address.is_empty() => Self::Cache,
            Some(it) if Agent::parse(&it.user_agent).is_replication() => Self::Rule,
            Some(_) if !retention::caused(event) => Self::Client,
            _ => Self::Registry,
        }
    }
}

/// When something was removed, and by whom. The times are 0 if they are unknown.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Removal {
    pub(super) at_ms: u64,
    pub(crate) at_unix_ms: u64,
    pub(super) actor: Actor,
}

impl From<&Event> for Removal {
    fn from(event: &Event) -> Self {
        Self {
            at_ms: event.at_ms,
            at_unix_ms: event.at_unix_ms,
            actor: Actor::of(event),
        }
    }
}

impl From<TrashRecord> for Removal {
    fn from(record: TrashRecord) -> Self {
        Self {
            at_ms: record.at_ms,
            at_unix_ms: record.at_unix_ms,
            actor: match record.cause() {
                Cause::Request | Cause::RepositoryDeletion => Actor::Client,
                Cause::Replication => Actor::Rule,
                Cause::CacheEviction => Actor::Cache,
                _ => Actor::Registry,
            },
        }
    }
}

impl Removal {
    /// A removal that follows everything that has happened.
    pub(super) const NOW: Self = Self {
        at_ms: u64::MAX,
        at_unix_ms: u64::MAX,
        actor: Actor::Registry,
    };

    /// Returns whether a release before 0.6 recorded this, under its own rules.
    pub(super) fn predates_rules(&self, view: &dyn View) -> Result<bool, Fault> {
        let events::Bounds { trimmed, last } = events::bounds(view)?;
        let (mut low, mut high, mut first) = (trimmed, last, None);
        while low < high {
            let middle = low + (high - low) / 2;
            match events::after(view, middle, 1)?.pop() {
                Some(event) if event.at_ms < self.at_ms => low = event.sequence,
                event => (high, first) = (middle, event),
            }
        }
        let caller = first.and_then(|event| event.caller);
        Ok(caller.is_some_and(|it| is_before_0_6(&it.node_instance)))
    }

    /// Release 0.5 kept a deletion that preceded that of the image's manifest, even afterwards.
    fn is_revocation_of_0_5(
        &self,
        view: &dyn View,
        repository: &str,
        subject: &str,
    ) -> Result<bool, Fault> {
        if !self.predates_rules(view)? {
            return Ok(false);
        }
        let image = read::manifest(view, repository, subject)?;
        if image.is_some_and(|row| row.pushed_at_unix_ms <= self.at_unix_ms) {
            return Ok(true);
        }
        let since_unix_ms = self.at_unix_ms.saturating_sub(trash::TOGETHER_MS);
        let logged = deletions(view, repository, subject, since_unix_ms)?.pop();
        let trashed = trash::removal_of(view, repository, subject)?;
        Ok(logged.map(|it| it.at_ms).or(trashed.map(|it| it.at_ms)) > Some(self.at_ms))
    }

    /// `dropped` is the removal that has dropped `subject` since. A cache's removal means nothing.
    pub(super) fn trace(
        &self,
        view: &dyn View,
        repository: &str,
        subject: &str,
        dropped: Option<Self>,
    ) -> Result<Option<Trace>, Fault> {
        let (at, by_rule) = (self.at_unix_ms, self.actor == Actor::Rule);
        let later = dropped.filter(|it| it.at_ms > self.at_ms);
        let holds = match self.actor {
            Actor::Cache => return Ok(None),
            Actor::Registry => false,
            // The restored state may lack the image without having dropped it.
            Actor::Restore => later.is_none(),
            Actor::Client | Actor::Rule => {
                dropped.is_none() || self.is_revocation_of_0_5(view, repository, subject)?
            }
        };
        let is_clean_up =
            self.actor != Actor::Registry && later.is_some_and(|it| it.actor == self.actor);
        Ok(Some(match holds {
            true => Trace::Deleted {
                at,
                by_rule,
                is_replaced: false,
                since: None,
            },
            false => Trace::Removed { at, is_clean_up },
        }))
    }
}

/// Returns the last removal of a manifest. The audit log is searched only back to a time.
pub(crate) fn last_removal(
    view: &dyn View,
    repository: &str,
    digest: &str,
    since_unix_ms: u64,
) -> Result<Option<Removal>, Fault> {
    if let Some(record) = trash::removal_of(view, repository, digest)? {
        return Ok(Some(record.into()));
    }
    let found = deletions(view, repository, digest, since_unix_ms)?;
    let mut own = found.iter().filter(|it| it.kind() == Kind::ManifestDelete);
    Ok(own.next().map(Removal::from))
}

/// Returns the recent deletions of a manifest or its repository since a time, newest first.
fn deletions(
    view: &dyn View,
    repository: &str,
    digest: &str,
    since_unix_ms: u64,
) -> Result<Vec<Event>, Fault> {
    let bounds = events::bounds(view)?;
    let oldest = bounds.last.saturating_sub(EVENTS_SEARCHED_MAX);
    let (oldest, mut end, mut found) = (oldest.max(bounds.trimmed), bounds.last, Vec::new());
    while end > oldest {
        let start = end.saturating_sub(EVENTS_PER_SEARCH_STEP).max(oldest);
        for event in events::between(view, start, end)?.into_iter().rev() {
            if event.at_unix_ms < since_unix_ms {
                return Ok(found);
            }
            let is_match = event.kind() == Kind::RepositoryDelete
                || event.kind() == Kind::ManifestDelete && event.digest == digest;
            if is_match && event.repository == repository {
                found.push(event);
            }
        }
        end = start;
    }
    Ok(found)
}
