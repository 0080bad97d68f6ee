//! Whether a rule selects anything, so that a typo or lost access does not pass for a finished copy.

use roadstead_cluster::boxed;
use std::collections::BTreeSet;
use std::time::Duration;

use roadstead_base::conditions::catalog::REPLICATION_FAILING;
use roadstead_base::conditions::content::covered_rule;
use roadstead_base::conditions::{CLUSTER, Found};
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::{Error, read};
use roadstead_config::{Direction, ReplicationRule};
use roadstead_proto::rpc::replication::RuleStatus;
use roadstead_proto::{RepositoryGlob, RepositoryName, Tag};
use tokio::task::yield_now;

use crate::limits::DIFFERENCES_MAX;
use crate::rule::route::Route;
use crate::{Replicator, Rule};

/// Repositories or tags that are read at a time.
const PAGE: usize = 1_024;

/// The longest that a condition lasts without another reconciliation.
const CONDITION_TIME_MAX: Duration = Duration::from_hours(24 * 30);

/// Why a reconciliation found nothing to copy.
#[derive(Clone, Copy)]
pub(crate) struct Mismatch {
    pub(crate) cause: &'static str,
    pub(crate) remedy: &'static str,
}

impl Mismatch {
    pub(crate) fn of_repositories(direction: Direction) -> Self {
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

    pub(crate) const OF_TAGS: Self = Self {
        cause: "no tag at the source matches `tags`",
        remedy: "check the patterns",
    };
}

/// See [`Route::unlisted`].
#[derive(Default)]
pub(crate) struct Unlisted {
    pub(crate) denied: Vec<String>,
    pub(crate) gone: BTreeSet<String>,
}

impl Route {
    /// Returns the repositories from which a pull rule has copied, and which the source's catalog no
    /// longer lists. A catalog silently omits what the account may not read.
    pub(crate) async fn unlisted(
        &self,
        catalog: &BTreeSet<String>,
    ) -> Result<Unlisted, crate::Error> {
        let (named, mut unlisted, mut last) = (self.named(), Unlisted::default(), None::<String>);
        while !self.is_push() {
            let after = last.as_deref();
            let names = self
                .local
                .read(|view| Ok(read::repositories(view, after, PAGE)?.items))?;
            for name in &names {
                let source = self.config.source_of(name);
                let source = source.filter(|it| !catalog.contains(it) && !named.contains(it));
                if let Some(Ok(source)) = source.map(|it| it.parse::<RepositoryName>())
                    && self.has_copies(name)?
                {
                    match self.source().tags(&source).await {
                        Err(crate::Error::Remote(error)) if error.is_denied() => {
                            unlisted.denied.push(source.to_string())
                        }
                        Err(error) if error.is_outage() => return Err(error),
                        _ => drop(unlisted.gone.insert(source.to_string())),
                    }
                }
            }
            if names.is_empty() {
                break;
            }
            last = names.last().cloned();
            yield_now().await;
        }
        Ok(unlisted)
    }

    /// Raises a condition for each pattern with copies that no longer matches anything in the catalog,
    /// and for each other repository that the account can no longer read. Returns whether there is none.
    pub(crate) fn check_patterns(&self, catalog: &BTreeSet<String>, unlisted: &Unlisted) -> bool {
        let (name, mut found) = (&self.config.name, Found::default());
        let mut lost = BTreeSet::new();
        for (source, is_denied) in unlisted
            .denied
            .iter()
            .map(|it| (it, true))
            .chain(unlisted.gone.iter().map(|it| (it, false)))
        {
            let mut globs = self.config.repositories.iter();
            let emptied = globs
                .find(|glob| glob.matches(source) && !catalog.iter().any(|it| glob.matches(it)));
            lost.extend(
                emptied
                    .map(RepositoryGlob::as_str)
                    .or(is_denied.then_some(source)),
            );
        }
        for pattern in lost.iter().take(DIFFERENCES_MAX) {
            let cause = format!(
                "replication rule `{name}` has copied from `{pattern}`, but the source no longer \
                 lists such a repository"
            );
            let condition = found.add(&REPLICATION_FAILING, CLUSTER, cause);
            condition.key = format!("{name} {pattern}");
            condition.remedy = "give the rule's account access again, or remove the pattern from the rule or exclude the name".to_owned();
        }
        self.raise("patterns", found);
        lost.is_empty()
    }

    /// The conditions end by themselves if this node stops running the rule.
    pub(crate) fn raise(&self, topic: &str, found: Found) {
        let source = format!("{topic} of rule {}", self.config.name);
        let time = self.config.interval.saturating_mul(2);
        self.local
            .raise(&source, found, time.min(CONDITION_TIME_MAX));
    }

    fn has_copies(&self, name: &str) -> Result<bool, Error> {
        let tags = self
            .local
            .read(|view| view.rows(&keys::tags(name), &[], PAGE))?;
        let mut copies = tags.iter().map(|it| &it.1).filter(|tag| tag.is_replica);
        Ok(copies.any(|tag| !tag.has_pull_rules || tag.pull_rules.contains(&self.config.name)))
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
    #[boxed]
    pub async fn warnings(&self, status: &RuleStatus) -> Result<Vec<String>, Error> {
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
    #[boxed]
    pub async fn has_content(&self, name: &str) -> Result<bool, Error> {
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
