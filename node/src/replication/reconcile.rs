//! Compares every selected tag of the source with the target.

use std::collections::BTreeSet;

use roadstead_proto::Reference;

use super::Error;
use super::rule::{Outcome, Pass};
use crate::config::Direction;

impl Pass<'_> {
    pub(super) async fn reconcile(&mut self) -> Result<(), Error> {
        // Public registries have no catalog, so literal names must work without one.
        let (mut named, mut listed) = (BTreeSet::new(), BTreeSet::new());
        let mut has_wildcards = false;
        for glob in &self.rule.config.repositories {
            if glob.as_str().contains(['*', '?']) {
                has_wildcards = true;
            } else {
                named.insert(glob.as_str().to_owned());
            }
        }
        if has_wildcards {
            match self.rule.source().repositories().await {
                Ok(names) => listed.extend(names),
                Err(error) => self.note("_catalog".to_owned(), Err(error)).await?,
            }
        }
        for name in named.union(&listed) {
            match self.repository(name).await {
                // Distribution's catalog includes repositories that have no tag list.
                Err(Error::Remote(error)) if error.is_not_found() && listed.contains(name) => {}
                result => {
                    self.note(name.clone(), result.map(|()| Outcome::Unchanged))
                        .await?
                }
            }
        }
        Ok(())
    }

    async fn repository(&mut self, name: &str) -> Result<(), Error> {
        let Some(mut pair) = self.rule.pair(name)? else {
            return Ok(());
        };
        let tags = self.rule.source().tags(&pair.source).await?;
        pair.tags = Some(tags.clone());
        for tag in &tags {
            self.copy(&pair, &Reference::Tag(tag.clone())).await?;
        }
        if self.rule.config.deletes && self.rule.config.direction == Direction::Pull {
            self.pull_deletions(&pair, &tags).await?;
        }
        Ok(())
    }
}
