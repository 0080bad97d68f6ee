//! Who has removed an attachment or an image, and whether that deletion still holds.

use roadstead_base::net::agent::{Agent, CACHE_AGENT};
use roadstead_cluster::metadata::recovery::carry;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{deleted, retention};
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{Deleted, Event};
use roadstead_remote::sites::history::Trace;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Actor {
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
    pub(crate) fn of(event: &Event) -> Self {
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
pub struct Removal {
    pub(crate) at_ms: u64,
    pub(crate) at_unix_ms: u64,
    pub(crate) actor: Actor,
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

impl From<Deleted> for Removal {
    fn from(row: Deleted) -> Self {
        Self {
            at_ms: row.at_ms,
            at_unix_ms: row.at_unix_ms,
            actor: match row.cause() {
                _ if row.is_from_restore => Actor::Restore,
                Cause::Request | Cause::RepositoryDeletion => Actor::Client,
                Cause::Replication => Actor::Rule,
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

    /// `dropped` is the removal that has dropped the image since. A cache's removal means nothing.
    pub(crate) fn trace(&self, dropped: Option<Self>) -> Option<Trace> {
        let (at, by_rule) = (self.at_unix_ms, self.actor == Actor::Rule);
        let later = dropped.filter(|it| it.at_ms > self.at_ms);
        let holds = match self.actor {
            Actor::Cache => return None,
            Actor::Registry => false,
            // The restored state may lack the image without having dropped it.
            Actor::Restore => later.is_none(),
            Actor::Client | Actor::Rule => dropped.is_none(),
        };
        let is_clean_up =
            self.actor != Actor::Registry && later.is_some_and(|it| it.actor == self.actor);
        Some(match holds {
            true => Trace::Deleted {
                at,
                by_rule,
                is_replaced: false,
                since: None,
            },
            false => Trace::Removed { at, is_clean_up },
        })
    }
}

/// Returns the last removal of a manifest.
pub(super) fn last_removal(
    view: &dyn View,
    repository: &str,
    digest: &str,
) -> Result<Option<Removal>, Fault> {
    Ok(deleted::of(view, repository, digest)?.map(Removal::from))
}
