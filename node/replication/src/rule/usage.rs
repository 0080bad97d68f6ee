//! Tells retention which tags are in use at the other site of a rule that propagates deletions.

use roadstead_cluster::boxed;
use std::collections::HashSet;

use roadstead_cluster::retention::Expiry;
use roadstead_cluster::unix_ms;
use roadstead_config::Direction;
use roadstead_proto::{Reference, RepositoryName};
use roadstead_remote::Head;

use crate::Replicator;

/// Returns whether another site may have pulled a tag within `window_ms`.
fn may_be_pulled(head: &Head, window_ms: u64) -> bool {
    // Other products report no times. A site that reports no pulls may use any of its images.
    let pulled = head.state.as_ref().map_or(u64::MAX, |it| it.pulled_until);
    head.tag_time.is_some() && unix_ms().saturating_sub(pulled) < window_ms
}

impl Replicator {
    /// The expired tags that another site has pulled within `window_ms`, or that it cannot be asked about.
    #[boxed]
    pub async fn used_elsewhere(
        &self,
        repository: &str,
        expired: &[Expiry],
        window_ms: u64,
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
                            if head.digest.as_str() == expiry.digest
                                && may_be_pulled(&head, window_ms) => {}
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
