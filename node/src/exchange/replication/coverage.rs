//! Whether a rule selects anything, so that a typo or lost access does not pass for a finished copy.

use std::collections::BTreeSet;
use std::time::Duration;

use roadstead_cluster::metadata::keys;
use roadstead_cluster::metadata::view::ViewExt;
use roadstead_cluster::{Error, read};
use roadstead_proto::rpc::replication::RuleStatus;
use roadstead_proto::{RepositoryGlob, Tag};
use tokio::task::yield_now;

use super::route::Route;
use super::{Replicator, Rule};
use crate::base::conditions::catalog::REPLICATION_FAILING;
use crate::base::conditions::content::covered_rule;
use crate::base::conditions::{CLUSTER, Found};
use crate::config::{Direction, ReplicationRule};

/// Repositories or tags that are read at a time.
const PAGE: usize = 1_024;

/// The longest that a condition lasts without another reconciliation.
const CONDITION_TIME_MAX: Duration = Duration::from_hours(24 * 30);

/// Why a reconciliation found nothing to copy.
#[derive(Clone, Copy)]
pub(super) struct Mismatch {
    pub(super) cause: &'static str,
    pub(super) remedy: &'static str,
}

impl Mismatch {
    pub(super) fn of_repositories(direction: Direction) -> Self {
        Self {
            cause: "no repository at the source matches `repositories`",
            remedy: match direction {
                Direction::Pull => {
                    "check the patterns, and that the account may list and read them"
                }
                Direction::Push => {
                    "check the patterns: a project needs `NAME/**`, and caches are never copied"
                }
            },
        }
    }

    pub(super) const OF_TAGS: Self = Self {
        cause: "no tag at the source matches `tags`",
        remedy: "check the patterns",
    };
}

impl Route {
    /// Raises a condition for each pattern of a pull rule that has copies here, and no longer matches
    /// anything in the source's catalog. A catalog silently omits what the account may not read.
    /// Returns whether there is no such pattern.
    pub(super) async fn check_patterns(&self, catalog: &BTreeSet<String>) -> Result<bool, Error> {
        let (name, mut found) = (&self.config.name, Found::default());
        let wildcards = self.config.repositories.iter();
        for glob in wildcards.filter(|glob| glob.as_str().contains(['*', '?'])) {
            if !catalog.iter().any(|it| glob.matches(it)) && self.has_copies(glob).await? {
                let pattern = glob.as_str();
                let cause = format!(
                    "replication rule `{name}` has copied from `{pattern}`, but the source no longer \
                     lists such a repository"
                );
                let condition = found.add(&REPLICATION_FAILING, CLUSTER, cause);
                condition.key = format!("{name} {pattern}");
                condition.remedy =
                    "give the rule's account access again, or remove the pattern".to_owned();
            }
        }
        let is_covered = found.0.is_empty();
        self.raise("patterns", found);
        Ok(is_covered)
    }

    /// The conditions end by themselves if this node stops running the rule.
    pub(super) fn raise(&self, topic: &str, found: Found) {
        let source = format!("{topic} of rule {}", self.config.name);
        let time = self.config.interval.saturating_mul(2);
        self.local
            .raise(&source, found, time.min(CONDITION_TIME_MAX));
    }

    async fn has_copies(&self, glob: &RepositoryGlob) -> Result<bool, Error> {
        let mut last = None::<String>;
        loop {
            let after = last.as_deref();
            let names = self
                .local
                .read(|view| Ok(read::repositories(view, after, PAGE)?.items))?;
            for name in &names {
                let source = self.config.source_of(name);
                if source.is_some_and(|source| glob.matches(&source)) {
                    let tags = self
                        .local
                        .read(|view| view.rows(&keys::tags(name), &[], PAGE))?;
                    if tags.iter().any(|(_, tag)| tag.is_replica) {
                        return Ok(true);
                    }
                }
            }
            if names.is_empty() {
                return Ok(false);
            }
            last = names.last().cloned();
            yield_now().await;
        }
    }
}

impl Drop for Rule {
    fn drop(&mut self) {
        for topic in ["patterns", "differences"] {
            self.route.raise(topic, Found::default());
        }
    }
}

impl Replicator {
    /// Describes why a rule copies less than intended. One that matches nothing raises no condition,
    /// because a rule may be created before its images.
    pub(crate) async fn warnings(&self, status: &RuleStatus) -> Result<Vec<String>, Error> {
        let name = &status.name;
        let mut warnings = self.conditions(name);
        let Some(direction) = self.rules(name).pop().map(|rule| rule.config.direction) else {
            return Ok(warnings);
        };
        let has_seen_source = direction == Direction::Push
            || status.last_success_unix_ms > 0 && status.last_error.is_empty();
        if has_seen_source && !self.has_content(name).await? {
            let remedy = Mismatch::of_repositories(direction).remedy;
            warnings.push(format!(
                "replication rule `{name}` copies nothing, because nothing matches it yet; {remedy}"
            ));
        }
        Ok(warnings)
    }

    /// Describes the cluster's conditions about what a rule selects.
    fn conditions(&self, name: &str) -> Vec<String> {
        let facts = self.metadata.board().facts();
        let own = facts
            .current
            .iter()
            .filter(|condition| covered_rule(condition) == Some(name));
        own.map(|condition| format!("{}; {}", condition.cause, condition.remedy))
            .collect()
    }

    /// Returns whether this registry has a tag that a rule sends, or that it has fetched.
    pub(crate) async fn has_content(&self, name: &str) -> Result<bool, Error> {
        let Some(rule) = self.rules(name).pop() else {
            return Ok(false);
        };
        let mut last = None::<String>;
        loop {
            let after = last.as_deref();
            let page = (self.metadata).read_local(|view| read::repositories(view, after, PAGE))?;
            for repository in &page.items {
                let is_selected = match rule.config.direction {
                    Direction::Push => matches!(rule.route.pair(repository), Ok(Some(_))),
                    Direction::Pull => rule.config.source_of(repository).is_some(),
                };
                if is_selected && self.has_selected_tag(&rule.config, repository).await? {
                    return Ok(true);
                }
            }
            if !page.has_more {
                return Ok(false);
            }
            last = page.items.last().cloned();
            yield_now().await;
        }
    }

    async fn has_selected_tag(&self, rule: &ReplicationRule, name: &str) -> Result<bool, Error> {
        let tags = keys::tags(name);
        let mut from = Vec::new();
        loop {
            yield_now().await;
            let rows = (self.metadata).read_local(|view| view.rows(&tags, &from, PAGE))?;
            for (key, row) in &rows {
                // A tag that was pushed here does not show that a pull rule works.
                let is_copied = rule.direction == Direction::Push || row.is_replica;
                if is_copied
                    && keys::last_part(key)
                        .parse::<Tag>()
                        .is_ok_and(|tag| rule.selects(&tag))
                {
                    return Ok(true);
                }
            }
            let Some((key, _)) = rows.last() else {
                return Ok(false);
            };
            from = keys::after(key);
        }
    }
}
