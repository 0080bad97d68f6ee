//! Tells a pull-through cache whether moving a tag would keep a workload from starting again.

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::scans::{self, State};
use roadstead_cluster::unix_ms;
use roadstead_proto::RepositoryName;

use super::exemptions::is_running;
use super::vulnerabilities;
use crate::base::error::RegistryError;
use crate::content::gate_rules::{Condition, Vulnerabilities};
use crate::content::registry::Registry;
use crate::exchange::pull_through::Upgrade;
use crate::supply_chain::scan_queue::health;

pub(crate) fn judge_upgrade(
    registry: &Registry,
    repository: &RepositoryName,
    current: &str,
    newer: &str,
) -> Result<Upgrade, RegistryError> {
    let repository = repository.as_str();
    let rules = registry.pull_rules().matching(repository)?;
    registry.read_local(|view| {
        let mut upgrade = Upgrade::Unguarded;
        for rule in rules.iter().filter(|it| !it.is_audit) {
            if let Condition::Vulnerabilities(limits) = &rule.condition
                && rule.in_use_sources.is_some()
                // The tag may have moved on from the image that runs, to one that passes.
                && (is_running(view, rule, repository, current)?
                    || vulnerabilities::judge(view, limits, repository, current, unix_ms())?.is_ok())
            {
                upgrade = Upgrade::Admitted;
                for platform in scans::platforms(view, repository, newer)? {
                    if !is_running(view, rule, repository, &platform)?
                        && is_stopped(view, limits, repository, &platform)?
                    {
                        return Ok(Upgrade::Stopped);
                    }
                }
            }
        }
        Ok(upgrade)
    })
}

fn is_stopped(
    view: &dyn View,
    rule: &Vulnerabilities,
    repository: &str,
    digest: &str,
) -> Result<bool, Fault> {
    // Under `unscanned: allow`, the image would pass now and be refused a minute later.
    let scanners = scans::status(view)?.unwrap_or_default().databases;
    let awaits_verdict = scanners.values().any(health::is_active)
        && scans::state(view, repository, digest)? == State::Waiting;
    Ok(awaits_verdict
        || vulnerabilities::judge(view, rule, repository, digest, unix_ms())?.is_err())
}
