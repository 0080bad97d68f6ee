//! Tells retention which tags are in use at the other site of a rule that propagates deletions.

use std::collections::HashSet;

use roadstead_cluster::retention::Expiry;
use roadstead_cluster::unix_ms;
use roadstead_proto::{Reference, RepositoryName};

use super::Replicator;
use crate::base::remote_registry::Head;
use crate::config::Direction;

/// How recently a tag must have been used to stay, in milliseconds. Zero disables a condition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Windows {
    pub(crate) pushed_ms: u64,
    pub(crate) pulled_ms: u64,
}

impl Windows {
    fn keep(self, head: &Head) -> bool {
        let is_within = |window, time| unix_ms().saturating_sub(time) < window;
        // Other products report no times.
        let Some(pushed) = head.tag_time else {
            return false;
        };
        // Release 0.2.0 does not report pulls, so any of its images may be in use.
        let pulled = head.state.as_ref().map_or(u64::MAX, |it| it.pulled_until);
        is_within(self.pushed_ms, pushed) || is_within(self.pulled_ms, pulled)
    }
}

impl Replicator {
    /// The expired tags that another site uses, or that it cannot be asked about.
    pub(crate) async fn used_elsewhere(
        &self,
        repository: &str,
        expired: &[Expiry],
        windows: Windows,
    ) -> HashSet<String> {
        let mut used = HashSet::new();
        let mut rules = self.rules("");
        rules.retain(|rule| rule.config.deletes);
        for rule in rules {
            let name = match rule.config.direction {
                Direction::Push => rule.config.target_of(repository),
                Direction::Pull => rule.config.source_of(repository),
            };
            let Some(Ok(name)) = name.map(|name| name.parse::<RepositoryName>()) else {
                continue;
            };
            let mut has_failed = false;
            for Expiry { tag: expiry, .. } in expired {
                let Some(tag) = expiry.tag.parse().ok().filter(|it| rule.config.selects(it)) else {
                    continue;
                };
                if !has_failed {
                    match rule.route.remote.resolve(&name, &Reference::Tag(tag)).await {
                        Ok(Some(head))
                            if head.digest.as_str() == expiry.digest && windows.keep(&head) => {}
                        Ok(_) => continue,
                        Err(error) => {
                            tracing::warn!(
                                rule = rule.config.name,
                                repository,
                                %error,
                                "cannot ask the other site about pulls; retention keeps the tags"
                            );
                            has_failed = error.is_outage();
                        }
                    }
                }
                used.insert(expiry.tag.clone());
            }
        }
        used
    }
}
