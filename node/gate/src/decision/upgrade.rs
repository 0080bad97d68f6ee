//! Tells a pull-through cache which image a tag must name, so that its workload can start again.

use roadstead_base::error::RegistryError;
use roadstead_cache::Upgrade;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::scans::{self, State};
use roadstead_cluster::{events, policy, read, unix_ms};
use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::{Digest, RepositoryName, Tag};
use roadstead_registry::Registry;
use roadstead_registry::policy::gate_rules::{Condition, Rule, Vulnerabilities};

use crate::Violation;
use crate::limits::TAG_CHANGES_MAX;
use crate::rules::exemptions::is_running;
use crate::rules::vulnerabilities;
use crate::scan_queue::health;

pub fn judge_upgrade(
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

/// Returns the latest earlier image of a tag that still runs, if a rule with `inuse: allow` denies the
/// present one.
pub fn find_fallback(
    registry: &Registry,
    repository: &RepositoryName,
    tag: &Tag,
) -> Result<Option<Digest>, RegistryError> {
    let name = repository.as_str();
    let rules = registry.pull_rules().matching(name)?;
    for rule in rules
        .iter()
        .filter(|rule| !rule.is_audit && rule.in_use_sources.is_some())
    {
        let denied = registry.read_local(|view| denied_image(view, rule, name, tag.as_str()))?;
        let Some(denied) = denied else { continue };
        let running = registry.read_local(|view| running_images(view, rule, name, tag.as_str()))?;
        for earlier in running {
            let digest: Digest = earlier.parse()?;
            // Unless the upgrade is stopped, the next revalidation would move the tag forward again.
            if !registry.pull_rules().is_blocked(repository, &digest)?
                && judge_upgrade(registry, repository, &earlier, &denied)? == Upgrade::Stopped
            {
                return Ok(Some(digest));
            }
        }
    }
    Ok(None)
}

/// Returns the image of a tag that the cache may move, if a rule denies it for its findings.
fn denied_image(
    view: &dyn View,
    rule: &Rule,
    repository: &str,
    tag: &str,
) -> Result<Option<String>, Fault> {
    let Condition::Vulnerabilities(limits) = &rule.condition else {
        return Ok(None);
    };
    let digest = read::tag(view, repository, tag)?.unwrap_or_default().digest;
    if is_attachment_tag(tag)
        || !is_cached(view, repository, &digest)?
        || policy::is_immutable(view, repository, tag)?
        || is_running(view, rule, repository, &digest)?
    {
        return Ok(None);
    }
    let verdict = vulnerabilities::judge(view, limits, repository, &digest, unix_ms())?;
    Ok(matches!(verdict, Err(Violation::Other(_))).then_some(digest))
}

/// Returns the cached images that a tag has had and that a rule exempts, latest first.
fn running_images(
    view: &dyn View,
    rule: &Rule,
    repository: &str,
    tag: &str,
) -> Result<Vec<String>, Fault> {
    let mut running = Vec::new();
    for change in events::tag_history(view, repository, tag, u64::MAX, TAG_CHANGES_MAX)? {
        let digest = change.previous_digest;
        if is_cached(view, repository, &digest)? && is_running(view, rule, repository, &digest)? {
            running.push(digest);
        }
    }
    Ok(running)
}

fn is_cached(view: &dyn View, repository: &str, digest: &str) -> Result<bool, Fault> {
    Ok(read::manifest(view, repository, digest)?.is_some_and(|row| row.is_cached))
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
