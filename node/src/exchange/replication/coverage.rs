//! Whether a rule selects anything, so that a misspelled pattern does not pass for a finished copy.

use roadstead_cluster::{Error, read};
use tokio::task::yield_now;

use super::Replicator;
use crate::config::{Direction, ReplicationRule};

/// Repositories or tags that are read at a time.
const PAGE: usize = 1_024;

impl Replicator {
    /// Returns whether this registry has a tag that a rule sends, or that it would have fetched.
    pub(crate) async fn has_content(&self, name: &str) -> Result<bool, Error> {
        let Some(rule) = self.rules(name).pop() else {
            return Ok(false);
        };
        let (rule, mut last) = (&rule.config, None::<String>);
        loop {
            let after = last.as_deref();
            let page = (self.metadata).read_local(|view| read::repositories(view, after, PAGE))?;
            for repository in &page.items {
                let counterpart = match rule.direction {
                    Direction::Push => rule.target_of(repository),
                    Direction::Pull => rule.source_of(repository),
                };
                if counterpart.is_some() && self.has_selected_tag(rule, repository).await? {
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
        let mut last = None::<String>;
        loop {
            yield_now().await;
            let after = last.as_deref();
            let page = (self.metadata).read_local(|view| read::tags(view, name, after, PAGE))?;
            let Some(page) = page else {
                return Ok(false);
            };
            let mut tags = page.items.iter().filter_map(|tag| tag.parse().ok());
            if tags.any(|tag| rule.selects(&tag)) {
                return Ok(true);
            } else if !page.has_more {
                return Ok(false);
            }
            last = page.items.last().cloned();
        }
    }
}
