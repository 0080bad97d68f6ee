//! Lookups across repositories, limited to those that the caller may read.

use roadstead_cluster::read::{self, Page};
use roadstead_proto::{Digest, RepositoryName};

use super::Registry;
use super::limits::MOUNT_SOURCES_MAX;
use crate::auth::Principal;
use crate::base::error::RegistryError;
use crate::config::Action;

/// Number of repository names read in one scan.
const SCAN_ROWS: usize = 1_000;

impl Registry {
    /// Lists at most `limit` visible repositories after `last`. `has_more` ignores hidden ones.
    pub(crate) async fn catalog_for(
        &self,
        principal: &Principal,
        last: Option<&str>,
        limit: usize,
    ) -> Result<Page<String>, RegistryError> {
        let mut items = Vec::new();
        let mut page = self.catalog(last, limit + 1).await?;
        loop {
            let cursor = page.items.last().cloned();
            items.extend(
                page.items
                    .into_iter()
                    .filter(|name| principal.may_list(name)),
            );
            let has_more = items.len() > limit;
            if has_more || !page.has_more {
                items.truncate(limit);
                return Ok(Page { items, has_more });
            }
            tokio::task::yield_now().await;
            page = self.catalog(cursor.as_deref(), SCAN_ROWS).await?;
        }
    }

    /// Returns the readable repositories to try for a mount: `from`, or else those that contain the
    /// blob.
    pub(crate) async fn mount_sources(
        &self,
        principal: &Principal,
        digest: &Digest,
        from: Option<RepositoryName>,
    ) -> Result<Vec<RepositoryName>, RegistryError> {
        let candidates = match from {
            Some(from) => vec![from.to_string()],
            None => {
                let holders = self
                    .metadata
                    .read(|view| read::holders_of_blob(view, digest.as_str(), SCAN_ROWS));
                holders.await.map_err(RegistryError::metadata)?
            }
        };
        let readable = candidates
            .iter()
            .filter(|name| principal.may(Action::Pull, name));
        readable
            .take(MOUNT_SOURCES_MAX)
            .map(|name| Ok(name.parse()?))
            .collect()
    }
}
