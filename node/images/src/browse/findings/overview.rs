//! The overview of vulnerabilities: the most widespread findings and the worst repositories.
//!
//! It is computed from the verdicts on each request. Stored totals could not be limited to what a
//! viewer may see. Memory grows with the distinct findings, the repositories and the images in use.

pub(crate) mod csv;
mod totals;

use roadstead_cluster::boxed;
use std::cmp::Reverse;

use roadstead_auth::Principal;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::scans::Id;
use roadstead_gate::vulnerabilities::{Counts, Severity};
use roadstead_proto::rpc::scans as rpc;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use self::totals::{Tally, Totals};
use super::running::{incomplete_sources, not_stored};
use super::scope::Scope;
use crate::browse::limits::{OVERVIEW_DEFAULT, OVERVIEW_MAX};
use crate::browse::{Browser, Coverage, Error};

/// The state of all images that the caller can pull.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = VulnerabilityOverview)]
pub struct Overview {
    pub coverage: Coverage,
    /// The same, for the images in use. All platforms and copies of one count as one.
    pub in_use: Coverage,
    /// When the oldest of the scanners' current databases was built.
    pub database_unix_ms: Option<u64>,
    /// Ordered by the images in use, then by severity, then by all images.
    pub findings: Vec<WidespreadFinding>,
    pub total_findings: u64,
    /// All distinct findings, by severity.
    #[serde(skip)]
    pub distinct: Counts,
    /// Those with a finding or an image in doubt, ordered by their counts.
    pub repositories: Vec<RepositoryRisk>,
    pub total_repositories: u64,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct WidespreadFinding {
    pub id: String,
    /// The highest rating in any image.
    pub severity: Severity,
    pub images: u64,
    pub images_in_use: u64,
    /// The images for which a fix exists.
    pub images_fixable: u64,
}

#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RepositoryRisk {
    pub repository: String,
    /// For each severity, the highest count of any image.
    pub counts: Counts,
    pub images_in_use: u64,
    pub coverage: Coverage,
}

/// The parameters of an overview. Empty texts select everything.
#[derive(Debug)]
pub struct OverviewQuery<'a> {
    pub repository: &'a str,
    pub only_in_use: bool,
    /// The lowest severity of the listed findings.
    pub severity: &'a str,
    pub limit: Option<usize>,
}

impl Browser {
    #[boxed]
    pub async fn vulnerability_overview(
        &self,
        principal: &Principal,
        query: &OverviewQuery<'_>,
    ) -> Result<Overview, Error> {
        let limit = query.limit.unwrap_or(OVERVIEW_DEFAULT);
        if !(1..=OVERVIEW_MAX).contains(&limit) {
            return Err(Error::Invalid(format!(
                "limit must be between 1 and {OVERVIEW_MAX}"
            )));
        }
        let lowest = match query.severity {
            "" => Some(rpc::Severity::Unknown),
            name => rpc::Severity::from_str_name(&name.to_ascii_uppercase()),
        };
        let invalid = "severity must be critical, high, medium, low or unknown";
        let lowest = lowest.ok_or_else(|| Error::Invalid(invalid.to_owned()))?;
        let scope = Scope::new(
            principal,
            query.repository,
            query.only_in_use,
            self.updates.clone(),
        )?;
        let resources = self.metadata.resources()?;
        let scope = scope.with_projects(&resources);
        self.read(move |view| compute(view, &scope, lowest, limit))
            .await
    }
}

impl Tally {
    fn severity(&self) -> Severity {
        let highest = rpc::Severity::try_from(self.severity);
        highest.unwrap_or_default().into()
    }
}

fn compute(
    view: &dyn View,
    scope: &Scope,
    lowest: rpc::Severity,
    limit: usize,
) -> Result<Overview, Fault> {
    let mut totals = Totals::new(lowest);
    let database_unix_ms = scope.for_each(view, true, |image| totals.add(&image))?;
    totals.finish(not_stored(view, scope)?);
    totals.in_use.incomplete_sources = incomplete_sources(view)?;
    if scope.only_in_use {
        totals.coverage.incomplete_sources = totals.in_use.incomplete_sources;
    }

    let cves = totals
        .cves
        .iter()
        .map(|(number, it)| (Id::Cve(*number), it));
    let others = totals.others.iter().map(|(id, it)| (Id::Other(id), it));
    let mut findings = Vec::from_iter(cves.chain(others));
    findings.sort_unstable_by_key(|(id, it)| (Reverse((it.in_use, it.severity, it.images)), *id));
    let mut distinct = Counts::default();
    for (_, tally) in &findings {
        distinct.add(tally.severity(), 1);
    }
    let finding = |(id, tally): &(Id<'_>, &Tally)| WidespreadFinding {
        id: id.to_string(),
        severity: tally.severity(),
        images: tally.images.into(),
        images_in_use: tally.in_use.into(),
        images_fixable: tally.fixable.into(),
    };

    let is_listed = |risk: &RepositoryRisk| {
        let mut counts = risk.counts.by_severity().into_iter();
        counts.any(|(severity, count)| count > 0 && rpc::Severity::from(severity) >= lowest)
            || !risk.coverage.doubts().is_empty()
    };
    let named = totals.repositories.into_iter();
    let named = named.map(|(repository, risk)| RepositoryRisk { repository, ..risk });
    let mut repositories = Vec::from_iter(named.filter(is_listed));
    repositories.sort_unstable_by(|a, b| {
        let by_risk = (&b.counts, b.images_in_use).cmp(&(&a.counts, a.images_in_use));
        by_risk.then_with(|| a.repository.cmp(&b.repository))
    });
    let total_repositories = repositories.len() as u64;
    repositories.truncate(limit);
    Ok(Overview {
        database_unix_ms,
        findings: findings.iter().take(limit).map(finding).collect(),
        total_findings: findings.len() as u64,
        distinct,
        repositories,
        total_repositories,
        coverage: totals.coverage,
        in_use: totals.in_use,
    })
}
