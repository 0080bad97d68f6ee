//! Listings, search and artifact details for the web UI, the JSON API and the CLI.
//!
//! Every query takes a principal and omits what it cannot pull, from counts too. Queries scan the
//! existing tables on blocking threads; each keeps only the rows nearest to its cursor, so memory
//! use is constant. Time grows with the repositories and tags in the principal's reach.
//!
//! There is no search index. An ordered one helps with neither substrings nor per-user counts, a
//! replicated one would cost every push a write and need a backfill, and one in memory would grow
//! with the registry.

mod affected;
mod artifact;
mod attachments;
mod chart;
mod config;
mod deletable;
mod document;
mod history;
mod images;
mod kind;
pub(crate) mod limits;
mod overview;
mod paging;
mod platforms;
mod prospect;
mod queries;
mod repositories;
mod running;
mod sboms;
mod scans;
mod scope;
mod search;
mod sorting;
mod summary;
mod tags;
#[cfg(test)]
mod tests;
mod text;
mod usage;
mod verdicts;

use lru::LruCache;
use roadstead_cluster::Metadata;
use roadstead_cluster::metadata::{Fault, Reach, Table, View, keys};
use roadstead_proto::RepositoryName;
use tokio::sync::{Mutex, Semaphore};

pub(crate) use self::affected::{Affected, AffectedImage};
pub(crate) use self::artifact::{Artifact, Child, Layer};
pub(crate) use self::attachments::Attachment;
pub(crate) use self::chart::{ChartFile, ChartText};
pub(crate) use self::history::TagChange;
pub(crate) use self::images::{Image, Images};
pub(crate) use self::kind::{Kind, is_sbom, predicate_label};
use self::limits::{CHARTS_MAX, PLATFORMS_CACHED, REPORTS_CACHED, SCAN_ROWS};
pub(crate) use self::overview::{Overview, OverviewQuery};
pub(crate) use self::paging::{Batch, Listing, Page, Parameters, Selection, Sort};
pub(crate) use self::prospect::{DENIED_ACCOUNT, Prospect, parse_image};
pub(crate) use self::queries::Queries;
pub(crate) use self::repositories::Repository;
pub(crate) use self::sboms::Sbom;
pub(crate) use self::scans::Scan;
pub(crate) use self::scope::Coverage;
pub(crate) use self::search::Hit;
pub(crate) use self::summary::Summary;
pub(crate) use self::text::{Pair, contains, present, short_digest};
pub(crate) use self::usage::{Grouping, UsageQuery, UsageReport, UsageRow};
pub(crate) use self::verdicts::Verdict;
use crate::auth::Principal;
use crate::base::error::RegistryError;
use crate::config::Action;
use crate::content::registry::Registry;
use crate::content::registry::repositories::confirm_overview;
use crate::exchange::pull_through;
use crate::supply_chain::gate::Gate;
use crate::supply_chain::scan_queue::Updates;
use crate::supply_chain::vulnerabilities::Report;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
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
pub(crate) struct Browser {
    metadata: Metadata,
    registry: Registry,
    gate: Gate,
    pub(crate) updates: Updates,
    pull_through: Option<pull_through::Cache>,
    pub(crate) queries: Queries,
    platforms: Cache<Option<String>>,
    reports: Cache<Report>,
    charts: Semaphore,
}

impl Browser {
    pub(crate) fn new(
        metadata: Metadata,
        registry: Registry,
        gate: Gate,
        updates: Updates,
        pull_through: Option<pull_through::Cache>,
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
