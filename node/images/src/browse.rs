//! Listings, search and artifact details for the web UI, the JSON API and the CLI.
//!
//! Every query takes a principal and omits what it cannot pull, from counts too. Queries scan the
//! existing tables on blocking threads; each keeps only the rows nearest to its cursor, so memory
//! use is constant. Time grows with the repositories and tags in the principal's reach.
//!
//! There is no search index. An ordered one helps with neither substrings nor per-user counts, a
//! replicated one would cost every push a write and need a backfill, and one in memory would grow
//! with the registry.

mod artifact;
mod deletable;
mod findings;
pub mod limits;
mod lists;
mod prospect;
mod queries;
#[cfg(test)]
mod tests;
mod text;
mod usage;

use lru::LruCache;
use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_cluster::Metadata;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::{Fault, Reach, Table, View};
use roadstead_config::Action;
use roadstead_gate::Gate;
use roadstead_gate::scan_queue::Updates;
use roadstead_gate::vulnerabilities::Report;
use roadstead_proto::RepositoryName;
use roadstead_registry::Registry;
use roadstead_registry::repositories::confirm_overview;
use tokio::sync::{Mutex, Semaphore};

pub use self::artifact::attachments::Attachment;
pub use self::artifact::chart::{ChartFile, ChartText};
pub use self::artifact::kind::{Kind, is_sbom, predicate_label};
pub use self::artifact::sboms::Sbom;
pub use self::artifact::{Artifact, Child, Layer};
pub use self::findings::affected::{Affected, AffectedImage};
pub use self::findings::overview::{Overview, OverviewQuery};
pub use self::findings::scans::Scan;
pub use self::findings::scope::Coverage;
pub(crate) use self::findings::verdicts::Verdict;
use self::limits::{CHARTS_MAX, PLATFORMS_CACHED, REPORTS_CACHED, SCAN_ROWS};
pub use self::lists::history::TagChange;
pub use self::lists::images::{Image, Images};
pub(crate) use self::lists::paging::Selection;
pub use self::lists::paging::{Batch, Listing, Page, Parameters, Sort};
pub use self::lists::repositories::Repository;
pub use self::lists::search::Hit;
pub use self::lists::summary::Summary;
pub use self::prospect::{DENIED_ACCOUNT, Prospect, parse_image};
pub use self::queries::Queries;
pub(crate) use self::text::contains;
pub use self::text::{Pair, present, short_digest};
pub use self::usage::{Grouping, UsageQuery, UsageReport, UsageRow};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A parameter is invalid.
    #[error("{0}")]
    Invalid(String),
    #[error(transparent)]
    Registry(#[from] RegistryError),
    #[error(transparent)]
    Metadata(#[from] roadstead_cluster::Error),
}

/// Values derived from blobs, by repository and digest.
type Cache<T> = Mutex<LruCache<(String, String), T>>;

#[derive(Debug)]
pub struct Browser {
    metadata: Metadata,
    registry: Registry,
    gate: Gate,
    pub updates: Updates,
    pull_through: Option<roadstead_cache::Cache>,
    pub queries: Queries,
    platforms: Cache<Option<String>>,
    reports: Cache<Report>,
    charts: Semaphore,
}

impl Browser {
    pub fn new(
        metadata: Metadata,
        registry: Registry,
        gate: Gate,
        updates: Updates,
        pull_through: Option<roadstead_cache::Cache>,
    ) -> Self {
        Self {
            metadata,
            registry,
            gate,
            updates,
            pull_through,
            queries: Queries::default(),
            platforms: Mutex::new(LruCache::sparse(PLATFORMS_CACHED)),
            reports: Mutex::new(LruCache::sparse(REPORTS_CACHED)),
            charts: Semaphore::new(CHARTS_MAX),
        }
    }

    /// A linearizable read that may take long.
    async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&dyn View) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Error> {
        self.registry.check_metadata().await?;
        let metadata = self.metadata.clone();
        let found = self
            .queries
            .run(move || metadata.read_local(query))
            .await??;
        confirm_overview(&self.metadata).await?;
        Ok(found)
    }
}

/// Makes a repository that the principal cannot pull indistinguishable from a missing one.
fn authorize(principal: &Principal, name: &RepositoryName) -> Result<(), RegistryError> {
    if principal.may(Action::Pull, name.as_str()) {
        Ok(())
    } else {
        Err(RegistryError::NameUnknown(name.clone()))
    }
}

/// Visits the key parts and the encoded value of each row under `prefix`, in constant memory.
fn walk<const PARTS: usize>(
    view: &dyn View,
    table: Table,
    prefix: &[u8],
    mut visit: impl FnMut([&str; PARTS], &[u8]) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let mut from = Vec::new();
    loop {
        let rows = view.scan(table, prefix, &from, SCAN_ROWS)?;
        for (key, row) in &rows {
            let malformed = || Fault::Corrupt(format!("malformed key in `{}`", table.name()));
            visit(keys::split(key).ok_or_else(malformed)?, row)?;
        }
        match rows.last() {
            Some((key, _)) if rows.len() == SCAN_ROWS => from = keys::after(key),
            _ => return Ok(()),
        }
    }
}

/// Like [`walk`], for the rows in reach. Their keys continue with a repository after `front`.
fn walk_within<const PARTS: usize>(
    view: &dyn View,
    reach: &Reach,
    (table, front): (Table, &[u8]),
    mut visit: impl FnMut([&str; PARTS], &[u8]) -> Result<(), Fault>,
) -> Result<(), Fault> {
    reach.for_each(view, (table, front), |key, row| {
        let malformed = || Fault::Corrupt(format!("malformed key in `{}`", table.name()));
        visit(keys::split(key).ok_or_else(malformed)?, &row)
    })
}

fn decode<R: prost::Message + Default>(row: &[u8]) -> Result<R, Fault> {
    R::decode(row).map_err(|error| Fault::Corrupt(error.to_string()))
}
