//! What the members of a project should know about, each with its remedy.

use roadstead_cluster::resources::project_of;
use roadstead_cluster::{Error, Metadata, read, usage};
use roadstead_proto::rpc::resources::Kind;

use super::expiry;
use super::limits::QUOTA_WARNING_PERCENT;
use crate::base::conditions::{self, Found};
use crate::base::integrity::ownership::{self, Refusal};

pub(super) fn of_project(metadata: &Metadata, project: &str) -> Result<Vec<String>, Error> {
    let mut found = Found(conditions::of_project(project));
    expiry::refresh(metadata, project, &mut found)?;
    let found = found.0.iter();
    let mut problems = Vec::from_iter(found.map(|it| format!("{}; {}", it.cause, it.remedy)));
    problems.extend(suspended_webhooks(metadata, project)?);
    // Members cannot see the usage of what is around their project.
    for prefix in usage::prefixes_of(project).filter(|it| *it != project) {
        let row = metadata.read_rows(|view| usage::prefix(view, prefix))?;
        if row.limit.is_some_and(|it| {
            row.size.saturating_mul(100) >= it.saturating_mul(QUOTA_WARNING_PERCENT)
        }) {
            let whose = if prefix.is_empty() {
                "the registry"
            } else {
                prefix
            };
            problems.push(format!(
                "the quota of {whose}, which includes this project, is at least \
                 {QUOTA_WARNING_PERCENT}% used; delete images, or ask an administrator to raise it"
            ));
        }
    }
    Ok(problems)
}

/// Returns why no webhook is called, if that is so.
pub(crate) fn suspension(metadata: &Metadata) -> Result<Option<Refusal>, Error> {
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
