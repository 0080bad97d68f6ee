//! Explains why an account may or may not use an image, and lists who may. `access_check.html`
//! shows the answer.

pub(super) mod robots;

use roadstead_base::error::RegistryError;
use roadstead_config::ROBOT_PREFIX;
use roadstead_config::sign_in::Namespace;
use roadstead_images::browse::{DENIED_ACCOUNT, Prospect, parse_image};
use roadstead_projects::{Explanation, Operation, allows, show_holder, show_status};
use roadstead_proto::Reference;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{
    AccessHolder, AccessList, ExplainProjectAccessRequest, Kind, ListAccessRequest, ProjectAccess,
};

use super::page::feedback::Feedback;
use super::{Visit, WebError};

pub(crate) enum Answer {
    Check(Box<Check>),
    List(List),
}

pub(crate) struct Check {
    /// Empty for a client without credentials.
    pub(super) account: String,
    pub(super) action: String,
    pub(super) image: String,
    pub(super) access: ProjectAccess,
    pub(super) reasons: Vec<String>,
    /// A robot's own grants, if the client may read them.
    pub(super) grants: Vec<String>,
    /// The nearest project around the repository.
    pub(super) project: Option<String>,
    /// `None` if the account has no access.
    pub(super) prospect: Option<Prospect>,
}

pub(crate) struct List {
    pub(super) request: ListAccessRequest,
    pub(super) rows: Vec<Row>,
    pub(super) is_complete: bool,
    pub(super) notes: Vec<String>,
}

pub(super) struct Row {
    pub(super) who: String,
    pub(super) status: String,
    /// The class of the status's badge.
    pub(super) tone: &'static str,
    pub(super) sources: Vec<String>,
}

impl Check {
    /// Returns the class and the text of the conclusion.
    pub(super) fn verdict(&self) -> (&'static str, &'static str) {
        match &self.prospect {
            None => ("bad", DENIED_ACCOUNT),
            Some(prospect) if prospect.fails() => ("bad", prospect.verdict()),
            Some(prospect) if prospect.is_unchecked() => ("warn", prospect.verdict()),
            Some(prospect) => ("good", prospect.verdict()),
        }
    }
}

impl From<AccessHolder> for Row {
    fn from(holder: AccessHolder) -> Self {
        Self {
            who: show_holder(&holder),
            status: show_status(&holder),
            tone: match holder.status.as_str() {
                "active" => "good",
                "unverified" => "warn",
                _ => "bad",
            },
            sources: Vec::from_iter(holder.sources.into_iter().map(|source| source.description)),
        }
    }
}

/// Answers the question in the query, if it has one.
pub(super) async fn ask<'a>(visit: &'a Visit<'a>) -> (Feedback<'a>, Option<Answer>) {
    let answer = if !visit.query.text("image").is_empty() {
        Box::pin(check(visit)).await
    } else if !visit.query.text("repository").is_empty() {
        Box::pin(list(visit)).await
    } else {
        return (Feedback::none(visit), None);
    };
    match answer {
        Ok(answer) => (Feedback::none(visit), Some(answer)),
        Err(failure) => (Feedback::failed(visit, &failure), None),
    }
}

async fn check(visit: &Visit<'_>) -> Result<Answer, WebError> {
    let (query, principal) = (&visit.query, visit.principal()?);
    let (name, reference) = parse_image(visit.without_host(query.text("image")))?;
    let reference = reference.map_or_else(|| "latest".parse(), Ok);
    let reference = reference.map_err(RegistryError::reference)?;
    let request = ExplainProjectAccessRequest {
        user: Namespace::canonical(query.text("account")),
        action: query.given("action").unwrap_or("pull").to_owned(),
        repository: name.to_string(),
        reference: reference.to_string(),
        with_rules: true,
        ..ExplainProjectAccessRequest::default()
    };
    let Explanation { access, words } = visit.web.resources.explain(principal, &request).await?;
    let snapshot = visit.web.metadata.resources()?;
    let project = snapshot.projects_of(name.as_str()).next();
    let project = project.map(|(entry, _)| entry.name().to_owned());
    let prospect = match access.is_allowed {
        true => Some(Box::pin(visit.web.browser.prospect(&request)).await?),
        false => None,
    };
    Ok(Answer::Check(Box::new(Check {
        grants: grants(visit, &request.user).await,
        image: match &reference {
            Reference::Tag(tag) => format!("{name}:{tag}"),
            Reference::Digest(digest) => format!("{name}@{digest}"),
        },
        project: project.filter(|it| allows(principal, Operation::ReadProject, Some(it))),
        prospect,
        action: request.action,
        account: request.user,
        reasons: words,
        access,
    })))
}

async fn list(visit: &Visit<'_>) -> Result<Answer, WebError> {
    let (query, principal) = (&visit.query, visit.principal()?);
    let (name, _) = parse_image(visit.without_host(query.text("repository")))?;
    let request = ListAccessRequest {
        repository: name.to_string(),
        action: query.given("right").unwrap_or("push").to_owned(),
    };
    let AccessList {
        holders,
        is_complete,
        notes,
    } = visit.web.resources.holders(principal, &request).await?;
    Ok(Answer::List(List {
        request,
        rows: holders.into_iter().map(Row::from).collect(),
        is_complete,
        notes,
    }))
}

async fn grants(visit: &Visit<'_>, account: &str) -> Vec<String> {
    let (Some(name), Ok(principal)) = (account.strip_prefix(ROBOT_PREFIX), visit.principal())
    else {
        return Vec::new();
    };
    let entry = visit.web.resources.get(principal, Kind::Robot, name).await;
    let Some(Spec::Robot(robot)) = entry.ok().and_then(|entry| entry.resource?.spec) else {
        return Vec::new();
    };
    let grants = robot.grants.iter();
    Vec::from_iter(grants.map(|grant| format!("{}:{}", grant.repository, grant.actions.join(","))))
}
