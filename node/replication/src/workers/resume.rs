//! Holds push rules after an explicit restore, until an operator resumes them.
//!
//! Restored tags are older than what the rule sent before, so a target would be rewound. The wait
//! is stored as the reconciliation error of the rule's cursor, which needs no new feature level.

use roadstead_cluster::boxed;
use std::collections::BTreeSet;

use roadstead_base::integrity::ownership;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::resources::Snapshot;
use roadstead_cluster::resources::cursors::{HELD, RULE_PREFIX};
use roadstead_cluster::{Metadata, events, unix_ms};
use roadstead_config::{Direction, NodeConfig, Replication};
use roadstead_proto::Reference;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{AdvanceCursor, OpenCursor};
use roadstead_proto::rpc::resources::Kind as ResourceKind;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::state::{Cursor, Reconciliation};

use crate::cursor_name;
use crate::rule::Rule;
use crate::rule::route::Route;

fn is_held(cursor: &Cursor) -> bool {
    let state = cursor.reconciliation.as_ref();
    state.is_some_and(|state| state.error == HELD)
}

/// The rules that a restore of this state must hold. A rule that `config` lacks may be a push rule
/// on another node.
pub fn rules_to_hold(view: &dyn View, config: &Replication) -> Result<Vec<String>, Fault> {
    let mut names = BTreeSet::new();
    for (name, _) in events::cursors(view)? {
        names.extend(name.strip_prefix(RULE_PREFIX).map(str::to_owned));
    }
    for entry in Snapshot::default()
        .updated(view)?
        .all(ResourceKind::ReplicationRule)
    {
        if matches!(entry.spec(), Some(Spec::ReplicationRule(rule)) if !rule.is_push) {
            names.remove(entry.name());
        }
    }
    for rule in &config.rules {
        match rule.direction {
            Direction::Push => names.insert(rule.name.clone()),
            Direction::Pull => names.remove(&rule.name),
        };
    }
    Ok(Vec::from_iter(names))
}

/// Makes a rule wait, and registers it if necessary.
#[boxed]
pub async fn hold(metadata: &Metadata, rule: &str) -> Result<(), roadstead_cluster::Error> {
    let name = cursor_name(rule);
    // If this is refused, the rule has no cursor and cannot run either.
    let open = Action::OpenCursor(OpenCursor { name });
    metadata.propose(open).await?;
    set_error(metadata, rule, HELD).await
}

/// Holds push rules that first appear between a restore and its verification. They may have been
/// added after the backup was taken.
#[boxed]
pub async fn hold_new(
    config: &NodeConfig,
    metadata: &Metadata,
) -> Result<(), roadstead_cluster::Error> {
    // Such a node is unverified after every start.
    if config.archive.is_only_copy || !metadata.settings().await?.verify_due {
        return Ok(());
    }
    for rule in &config.replication.rules {
        let name = cursor_name(&rule.name);
        let cursor = metadata.read(|view| events::cursor(view, &name)).await?;
        let is_new = cursor.is_none_or(|cursor| cursor.reconciliation.is_none());
        if rule.direction == Direction::Push && is_new {
            hold(metadata, &rule.name).await?;
        }
    }
    Ok(())
}

async fn set_error(
    metadata: &Metadata,
    rule: &str,
    error: &str,
) -> Result<(), roadstead_cluster::Error> {
    let name = cursor_name(rule);
    let cursor = metadata.read(|view| events::cursor(view, &name)).await?;
    let mut state: Reconciliation = cursor.and_then(|it| it.reconciliation).unwrap_or_default();
    error.clone_into(&mut state.error);
    // The wait counts as lag, so that a forgotten rule raises an alert.
    state.behind_since_unix_ms = (!error.is_empty()).then(unix_ms);
    let advance = AdvanceCursor {
        name,
        reconciliation: Some(state),
        ..AdvanceCursor::default()
    };
    metadata.propose(Action::AdvanceCursor(advance)).await?;
    Ok(())
}

impl Route {
    pub(crate) fn awaits_resume(&self) -> Result<bool, roadstead_cluster::Error> {
        let name = cursor_name(&self.config.name);
        let cursor = self.local.read(|view| events::cursor(view, &name))?;
        Ok(self.is_push() && cursor.as_ref().is_some_and(is_held))
    }
}

impl Rule {
    pub fn name(&self) -> &str {
        &self.config.name
    }

    /// Whether the rule waits for `replication resume`, according to the local state.
    pub fn awaits_resume(&self) -> Result<bool, roadstead_cluster::Error> {
        self.route.awaits_resume()
    }

    /// Why the rule must not change either site now.
    #[boxed]
    pub async fn obstacle(&self) -> Result<Option<String>, roadstead_cluster::Error> {
        if let Err(retired) = self.check_current() {
            return Ok(Some(retired.to_string()));
        }
        let refusal = ownership::check(self.local.metadata()).await.err();
        Ok(match (refusal, self.awaits_resume()?) {
            (None, false) => None,
            (None, true) => Some(HELD.to_owned()),
            (Some(refusal @ ownership::Refusal::Unverified), true) => {
                Some(format!("{refusal}, then `roadstead replication resume`"))
            }
            (Some(refusal), _) => Some(refusal.to_string()),
        })
    }

    /// Ends the wait.
    #[boxed]
    pub async fn resume(&self) -> Result<(), roadstead_cluster::Error> {
        set_error(self.local.metadata(), &self.config.name, "").await
    }

    /// The digest of `repository:tag` at the target, if it exists there.
    #[boxed]
    pub async fn current_digest(&self, target: &str) -> Option<String> {
        let (name, tag) = target.split_once(':')?;
        let reference = Reference::Tag(tag.parse().ok()?);
        let name = name.parse().ok()?;
        let head = self.route.target().resolve(&name, &reference).await;
        Some(head.ok()??.digest.to_string())
    }
}
