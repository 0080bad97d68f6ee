//! Usage reports, and the backfill of sizes after the feature level is raised.

use std::collections::BTreeSet;
use std::time::Duration;

use roadstead_base::error::Source;
use roadstead_base::runtime::leader::LeaderWorker;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::usage::Usage;
use roadstead_cluster::{Metadata, garbage, read, usage};
use roadstead_proto::rpc::metadata::BackfillUsage;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::policy::{PrefixSize, Quota, RepositorySize, UsagePage};
use roadstead_proto::rpc::state::PrefixUsage;

use crate::limits::{COMMAND_PAUSE, POLL_INTERVAL, REPOSITORIES_PER_PAGE};

/// One page of the repositories under `prefix`, after `last`.
pub fn page(view: &dyn View, prefix: &str, last: &str) -> Result<UsagePage, Fault> {
    let below = if prefix.is_empty() {
        String::new()
    } else {
        format!("{prefix}/")
    };
    let from = garbage::after(last.max(below.as_str()));
    let mut rows = garbage::repositories(view, &from, REPOSITORIES_PER_PAGE)?.items;
    rows.retain(|(name, _)| name.starts_with(&below));
    let total = usage::prefix(view, prefix)?;
    let mut page = UsagePage {
        size: total.size,
        pending: total.pending,
        next: rows
            .get(REPOSITORIES_PER_PAGE - 1)
            .map(|(name, _)| name.clone())
            .unwrap_or_default(),
        is_complete: usage::is_complete(view)?,
        ..UsagePage::default()
    };
    let mut prefixes = BTreeSet::new();
    for (name, _) in &rows {
        let child = usage::prefixes_of(name)
            .take_while(|it| *it != prefix)
            .last();
        prefixes.extend(child.filter(|it| *it != name.as_str()).map(str::to_owned));
    }
    if last.is_empty() {
        if let Some(row) = read::repository(view, prefix)? {
            rows.insert(0, (prefix.to_owned(), row));
        }
        let quotas = usage::quotas(view)?.into_iter().map(|(name, _)| name);
        prefixes.extend(quotas.filter(|name| {
            name.starts_with(&below) || usage::prefixes_of(prefix).any(|it| it == name.as_str())
        }));
    }
    for prefix in prefixes {
        let row = usage::prefix(view, &prefix)?;
        page.prefixes.push(prefix_size(prefix, row));
    }
    for (name, row) in rows.into_iter().filter(|(_, row)| !row.deleting) {
        page.repositories.push(RepositorySize {
            name,
            size: row.size,
            tags: row.tags,
            pushed_at_unix_ms: row.pushed_at_unix_ms,
        });
    }
    Ok(page)
}

fn prefix_size(prefix: String, row: PrefixUsage) -> PrefixSize {
    PrefixSize {
        prefix,
        size: row.size,
        limit: row.limit,
        pending: row.pending,
        manifest_bytes: row.manifest_bytes,
    }
}

/// Returns the bytes of a reported prefix that count toward its quota.
pub fn used(reported: &PrefixSize) -> u64 {
    Usage::from(PrefixUsage {
        size: reported.size,
        pending: reported.pending,
        ..PrefixUsage::default()
    })
    .used
}

/// The quotas that current usage exceeds.
pub fn exceeded(view: &dyn View, quotas: &[Quota]) -> Result<Vec<PrefixSize>, Fault> {
    let mut exceeded = Vec::new();
    for quota in quotas {
        let mut row = usage::prefix(view, &quota.prefix)?;
        row.limit = Some(quota.size);
        if Usage::from(row).used > quota.size {
            exceeded.push(prefix_size(quota.prefix.clone(), row));
        }
    }
    Ok(exceeded)
}

/// Proposes backfill steps until all older content is counted.
pub struct Backfill(pub Metadata);

impl LeaderWorker for Backfill {
    const NAME: &'static str = "usage backfill";

    async fn step(&mut self) -> Result<Duration, Source> {
        if self.0.read_local(|view| usage::is_complete(view))? {
            return Ok(POLL_INTERVAL);
        }
        self.0
            .propose(Action::BackfillUsage(BackfillUsage {}))
            .await?;
        Ok(COMMAND_PAUSE)
    }
}
