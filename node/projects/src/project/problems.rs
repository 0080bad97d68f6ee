//! What the members of a project should know about, each with its remedy.

use roadstead_base::conditions::Found;
use roadstead_base::conditions::catalog::{ALLOWANCE_FULL, IN_USE_REFUSED};
use roadstead_base::format::size;
use roadstead_base::integrity::ownership;
use roadstead_base::integrity::ownership::Refusal;
use roadstead_cluster::resources::{is_within, project_of};
use roadstead_cluster::{Error, Metadata, read, usage};
use roadstead_config::resources::quota_warning;
use roadstead_gate::scan_queue::health;
use roadstead_policy::usage::{exceeded, used};
use roadstead_proto::rpc::policy::{Policy, Quota};
use roadstead_proto::rpc::resources::Kind;

use super::{idle_rules, quotas};
use crate::accounts::expiry;
use crate::limits::QUOTA_WARNING_PERCENT;

pub(crate) fn of_project(metadata: &Metadata, project: &str) -> Result<Vec<String>, Error> {
    let mut found = Found(metadata.board().facts().current.clone());
    let refused = take_refused_images(project, &mut found);
    found.0.retain(|condition| condition.project == project);
    expiry::refresh(metadata, project, &mut found)?;
    // The cluster's list lags behind a push.
    found
        .0
        .retain(|condition| condition.name != ALLOWANCE_FULL.name || condition.key != project);
    let own = metadata.read_rows(|view| usage::prefix(view, project))?;
    quotas::check(project, project, own.into(), &mut found);
    let found = found.0.iter();
    let mut problems = Vec::from_iter(found.map(|it| format!("{}; {}", it.cause, it.remedy)));
    problems.extend(refused);
    problems.extend(suspended_webhooks(metadata, project)?);
    // Members cannot see the usage of what is around their project.
    for prefix in usage::prefixes_of(project).filter(|it| *it != project) {
        let row = metadata.read_rows(|view| usage::prefix(view, prefix))?;
        let usage = usage::Usage::from(row);
        let is_full = |limit| quotas::is_nearly_full(usage.used, limit);
        if usage.limit.is_some_and(is_full) {
            let whose = if prefix.is_empty() {
                "the registry"
            } else {
                prefix
            };
            problems.push(format!(
                "the quota of {whose}, which includes this project, is at least \
                 {QUOTA_WARNING_PERCENT}% used; delete images, or ask an administrator to raise it"
            ));
        } else if quotas::has_full_allowance(usage) {
            problems.push(format!(
                "an allowance of the quota of {prefix}, which includes this project, is full, so \
                 pushes can fail; ask an administrator to run `roadstead doctor`"
            ));
        }
    }
    Ok(problems)
}

/// A project is told of its images, whichever policy refuses them. A guest may not see their workloads.
fn take_refused_images(project: &str, found: &mut Found) -> Vec<String> {
    let refused = found.0.extract_if(.., |it| it.name == IN_USE_REFUSED.name);
    let is_own = |image: &str| {
        let parts = image.split_once('@');
        parts.is_some_and(|(repository, _)| is_within(repository, project))
    };
    let own = refused.filter(|condition| is_own(&condition.key));
    Vec::from_iter(own.map(|condition| {
        let (image, remedy) = (condition.key, condition.remedy);
        format!("`{image}` is in use, but the pull gate refuses it: {remedy}")
    }))
}

/// Returns why rules of a policy may not work as intended.
pub fn policy_warnings(metadata: &Metadata, policy: &Policy) -> Result<Vec<String>, Error> {
    let mut warnings = rule_warnings(metadata, policy)?;
    warnings.extend(quota_warnings(metadata, &policy.quotas)?);
    Ok(warnings)
}

pub(crate) fn rule_warnings(metadata: &Metadata, policy: &Policy) -> Result<Vec<String>, Error> {
    let mut warnings = Vec::from_iter(health::warning(metadata, policy));
    warnings.extend(idle_rules::warnings(metadata, policy)?);
    Ok(warnings)
}

pub(crate) fn quota_warnings(metadata: &Metadata, quotas: &[Quota]) -> Result<Vec<String>, Error> {
    let mut warnings = Vec::new();
    for quota in quotas {
        warnings.extend(quota_warning(&quota.prefix, quota.size));
    }
    for quota in metadata.read_local(|view| exceeded(view, quotas))? {
        warnings.push(format!(
            "{} already exceeds its quota: {} of {}",
            quota.prefix,
            size(used(&quota)),
            size(quota.limit())
        ));
    }
    Ok(warnings)
}

/// Returns why no webhook is called, if that is so.
pub fn suspension(metadata: &Metadata) -> Result<Option<Refusal>, Error> {
    let settings = metadata.read_local(|view| read::settings(view))?;
    Ok(settings.and_then(|it| ownership::check_settings(&it).err()))
}

fn suspended_webhooks(metadata: &Metadata, project: &str) -> Result<Option<String>, Error> {
    let (snapshot, start) = (metadata.resources()?, format!("{project}+"));
    let first = snapshot.after(Kind::Webhook, &start).next();
    if first.is_none_or(|it| project_of(Kind::Webhook, it.name()) != Some(project)) {
        return Ok(None);
    }
    Ok(suspension(metadata)?.map(|refusal| match refusal {
        Refusal::Unverified => "webhooks are suspended after a restore; their events wait until \
                                an administrator runs `roadstead verify`"
            .to_owned(),
        refusal => refusal.to_string(),
    }))
}
