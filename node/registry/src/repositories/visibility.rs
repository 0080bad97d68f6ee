//! Lookups across repositories, limited to those that the caller may read.

use prost::Message;
use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::{Fault, Reach, Table, View};
use roadstead_cluster::read::{self, Page};
use roadstead_config::Action;
use roadstead_proto::rpc::state::Repository;
use roadstead_proto::{Digest, RepositoryName};

use crate::Registry;
use crate::limits::MOUNT_SOURCES_MAX;

/// Number of repository names read in one scan.
const SCAN_ROWS: usize = 1_000;

/// Returns the names among a page of rows, and where the next page starts.
fn repositories(
    view: &dyn View,
    reach: &Reach,
    from: &[u8],
    rows: usize,
) -> Result<(Vec<String>, Option<Vec<u8>>), Fault> {
    let (page, next) = reach.page(view, (Table::Repositories, &[]), from, rows)?;
    let mut names = Vec::new();
    for (key, row) in page {
        let row = Repository::decode(row.as_slice());
        if !row.map_err(|it| Fault::Corrupt(it.to_string()))?.deleting {
            names.push(keys::last_part(&key));
        }
    }
    Ok((names, next))
}

impl Registry {
    /// Lists at most `limit` visible repositories after `last`. `has_more` ignores hidden ones.
    #[boxed]
    pub async fn catalog_for(
        &self,
        principal: &Principal,
        last: Option<&str>,
        limit: usize,
    ) -> Result<Page<String>, RegistryError> {
        self.check_metadata().await?;
        // The client's reach costs a look at every project, and most clients fill a page without it.
        let (sieve, mut reach) = (principal.sieve(Action::Pull), Reach::everything());
        let (mut items, mut rows, mut is_first) = (Vec::new(), limit + 1, true);
        let mut next = Some(last.map_or_else(Vec::new, |it| keys::after(it.as_bytes())));
        while items.len() <= limit
            && let Some(from) = next
        {
            let names;
            (names, next) = self.read_local(|view| repositories(view, &reach, &from, rows))?;
            items.extend(names.into_iter().filter(|name| sieve.may_list(name)));
            if std::mem::take(&mut is_first) && items.len() <= limit && next.is_some() {
                (reach, rows) = (principal.reach(Action::Pull), SCAN_ROWS);
            }
            tokio::task::yield_now().await;
        }
        let confirmed = self.metadata.confirm_registry().await;
        confirmed.map_err(RegistryError::metadata)?;
        let has_more = items.len() > limit;
        items.truncate(limit);
        Ok(Page { items, has_more })
    }

    /// Returns the readable repositories to try for a mount: `from`, or else those that contain the
    /// blob.
    #[boxed]
    pub async fn mount_sources(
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
