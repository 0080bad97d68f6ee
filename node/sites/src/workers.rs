//! The leader's two workers: one stays in contact with the other site, and one compares the images
//! for a promotion or after an outage.

use std::collections::BTreeMap;
use std::time::Duration;

use roadstead_base::conditions;
use roadstead_base::conditions::catalog::{EXPORT_OVERDUE, SITE_PAIR_FAILING};
use roadstead_base::conditions::{CLUSTER, Found};
use roadstead_base::error::Source;
use roadstead_base::format::time;
use roadstead_base::runtime::leader::LeaderWorker;
use roadstead_cluster::metadata::pair;
use roadstead_cluster::resources::export;
use roadstead_cluster::unix_ms;
use roadstead_crash::bound;
use roadstead_proto::rpc::replication;
use roadstead_proto::rpc::resources::AppliedExport;
use roadstead_proto::rpc::sites::change_pair::{Change, Compared};
use roadstead_proto::rpc::state::Presence;
use roadstead_registry::audit::field;
use roadstead_replication::Rule;
use tokio::sync::mpsc;

use crate::Sites;
use crate::limits::{
    CONDITION_TIME, EXPORT_INTERVALS, EXPORT_OVERDUE_MS, POLL_INTERVAL, PROBLEM_MS, RETRY_DELAY,
};

pub(crate) struct Poller {
    sites: Sites,
    /// When each current problem began.
    since_unix_ms: BTreeMap<&'static str, u64>,
}

impl Poller {
    pub(crate) fn new(sites: Sites) -> Self {
        Self {
            sites,
            since_unix_ms: BTreeMap::new(),
        }
    }
}

impl LeaderWorker for Poller {
    const NAME: &'static str = "site pair";
    const HAS_OWN_CONDITION: bool = true;

    async fn step(&mut self) -> Result<Duration, Source> {
        let (sites, mut found) = (&self.sites, Found::default());
        let (pair, last) = (sites.metadata)
            .read_rows(|view| Ok((pair::get(view)?, export::last_applied(view)?)))?;
        check_exports(&last, unix_ms(), &mut found);
        let assessed = match pair {
            Some(_) => sites.assess().await?,
            None => None,
        };
        let (pair, assessment) = assessed.unwrap_or_default();
        let (known, now) = (std::mem::take(&mut self.since_unix_ms), unix_ms());
        for problem in assessment.problems {
            let Some(key) = problem.key else { continue };
            let since = known.get(key).copied().unwrap_or(now);
            self.since_unix_ms.insert(key, since);
            if now.saturating_sub(since) >= bound("ROADSTEAD_SITE_PROBLEM_MS", PROBLEM_MS) {
                let condition = found.add(&SITE_PAIR_FAILING, CLUSTER, problem.cause);
                (condition.key, condition.remedy) = (key.to_owned(), problem.remedy);
                condition.since_unix_ms = since;
            }
        }
        conditions::raise_for(sites.metadata.board(), Self::NAME, found, CONDITION_TIME);
        if !self.since_unix_ms.contains_key("contact") {
            if known.contains_key("contact") && pair.position.is_some() {
                // After a long outage, both rules would wait long before they try again.
                sites.change(Change::RequestComparison(Presence {})).await?;
            }
            Box::pin(sites.follow_descriptions(&pair)).await?;
        }
        Ok(POLL_INTERVAL)
    }
}

fn check_exports(last: &AppliedExport, now_unix_ms: u64, found: &mut Found) {
    let shortest = bound("ROADSTEAD_EXPORT_OVERDUE_MS", EXPORT_OVERDUE_MS);
    let limit = shortest.max(last.interval_ms.saturating_mul(EXPORT_INTERVALS));
    if last.interval_ms > 0 && now_unix_ms.saturating_sub(last.exported_at_unix_ms) > limit {
        let cause = format!(
            "the last export of accounts that this site applied is from {}, so what was revoked \
             since then still works here",
            time(last.exported_at_unix_ms)
        );
        found.add(&EXPORT_OVERDUE, CLUSTER, cause);
    }
}

pub(crate) struct Comparer(pub(crate) Sites);

impl LeaderWorker for Comparer {
    const NAME: &'static str = "site comparison";
    const HAS_LONG_STEPS: bool = true;

    async fn step(&mut self) -> Result<Duration, Source> {
        let Some(pair) = self.0.metadata.read_rows(|view| pair::get(view))? else {
            return Ok(POLL_INTERVAL);
        };
        let own = pair::own(&pair);
        if own.compared < own.requested {
            let difference = match self.0.rule(&pair) {
                Some(rule) => compare(&rule).await?,
                None => format!("rule {} is missing or invalid", pair.rule),
            };
            let result = Compared {
                requested: own.requested,
                difference: field(difference),
            };
            self.0.change(Change::Compared(result)).await?;
        }
        Ok(RETRY_DELAY)
    }
}

/// Runs a rule, and returns the first difference that it could not resolve.
async fn compare(rule: &Rule) -> Result<String, Source> {
    if let Some(obstacle) = rule.obstacle().await? {
        return Ok(obstacle);
    }
    rule.remote.resume_logins();
    let (listener, mut changes) = mpsc::channel::<replication::Change>(1);
    let collect = async {
        let mut first = None;
        while let Some(change) = changes.recv().await {
            if matches!(change.action.as_str(), "fail" | "keep") && !change.error.is_empty() {
                first.get_or_insert_with(|| format!("{}: {}", change.target, change.error));
            }
        }
        first.unwrap_or_default()
    };
    let (result, first) = tokio::join!(Box::pin(rule.reconcile(false, Some(listener))), collect);
    result.map(|()| first.trim_start_matches(": ").to_owned())
}
