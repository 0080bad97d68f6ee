//! Explains why an account may or may not use an image. `access_check.html` shows the answer.

use roadstead_cluster::metadata::accounts;
use roadstead_cluster::{policy, read};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{ExplainProjectAccessRequest, Kind, ProjectAccess};
use roadstead_proto::{Reference, RepositoryName};

use super::feedback::Feedback;
use super::{Visit, WebError, parse_target};
use crate::auth::Principal;
use crate::base::error::RegistryError;
use crate::config::sign_in::Namespace;
use crate::config::{ROBOT_PREFIX, Role};
use crate::manage::resources::{Operation, allows};
use crate::supply_chain::gate::Decision;

pub(super) struct Answer {
    /// Empty for a client without credentials.
    pub(super) account: String,
    pub(super) action: String,
    pub(super) image: String,
    pub(super) access: ProjectAccess,
    /// Why the account may not be the one that was meant.
    pub(super) doubt: Option<String>,
    /// A robot's own grants, if the client may read them.
    pub(super) grants: Vec<String>,
    /// The nearest project around the repository.
    pub(super) project: Option<String>,
    /// `None` if the account has no access, or if nothing else is known to matter.
    pub(super) content: Option<Content>,
}

pub(super) enum Content {
    /// The decision of each policy, with its project.
    Stored(Vec<(Option<String>, Decision)>),
    /// Why no account may change it.
    Unchangeable(&'static str),
    /// A cache has yet to fetch it.
    Uncached,
    Missing,
}

impl Answer {
    /// Returns the class and the text of the conclusion.
    pub(super) fn verdict(&self) -> (&'static str, &'static str) {
        match &self.content {
            _ if !self.access.is_allowed => ("bad", "Denied: the account has no access"),
            Some(Content::Missing) => ("bad", "Fails: the image does not exist"),
            Some(Content::Unchangeable(_)) => ("bad", "Denied for every account"),
            Some(Content::Stored(all)) if all.iter().any(|it| it.1.stops()) => {
                ("bad", "Denied by the policy")
            }
            Some(Content::Stored(all)) if all.iter().all(|it| it.1.serves()) => ("good", "Allowed"),
            Some(_) => (
                "warn",
                "The account has access, but the image is not checked yet",
            ),
            None => ("good", "The account has access"),
        }
    }
}

/// Answers the question in the query, if it has one.
pub(super) async fn ask<'a>(visit: &'a Visit<'a>) -> (Feedback<'a>, Option<Answer>) {
    if visit.query.text("image").is_empty() {
        return (Feedback::none(visit), None);
    }
    match Box::pin(answer(visit)).await {
        Ok(answer) => (Feedback::none(visit), Some(answer)),
        Err(failure) => (Feedback::failed(visit, &failure), None),
    }
}

async fn answer(visit: &Visit<'_>) -> Result<Answer, WebError> {
    let (query, principal) = (&visit.query, visit.principal()?);
    let (name, reference) = parse_image(visit.without_host(query.text("image")))?;
    let account = Namespace::canonical(query.text("account"));
    let request = ExplainProjectAccessRequest {
        user: account.clone(),
        action: query.given("action").unwrap_or("pull").to_owned(),
        repository: name.to_string(),
        with_rules: true,
        ..ExplainProjectAccessRequest::default()
    };
    let access = visit.web.resources.explain(principal, &request).await?;
    let snapshot = visit.web.metadata.resources()?;
    let project = snapshot.projects_of(name.as_str()).next();
    let project = project.map(|(entry, _)| entry.name().to_owned());
    let reference = reference.map_or_else(|| "latest".parse(), Ok);
    let reference = reference.map_err(RegistryError::reference)?;
    let content = match request.action.as_str() {
        _ if !access.is_allowed => None,
        "pull" => Some(judge(visit, &account, &name, &reference).await?),
        _ => obstacle(visit, &name, &reference)?.map(Content::Unchangeable),
    };
    Ok(Answer {
        doubt: doubt(visit, &account).await?,
        grants: grants(visit, &account).await,
        image: match &reference {
            Reference::Tag(tag) => format!("{name}:{tag}"),
            Reference::Digest(digest) => format!("{name}@{digest}"),
        },
        project: project.filter(|it| allows(principal, Operation::ReadProject, Some(it))),
        content,
        action: request.action,
        account,
        access,
    })
}

/// Returns why a push or a deletion would fail despite access.
fn obstacle(
    visit: &Visit<'_>,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<Option<&'static str>, WebError> {
    if is_cached(visit, name) {
        return Ok(Some(
            "The repository is a cache, so clients cannot change it.",
        ));
    }
    let Reference::Tag(tag) = reference else {
        return Ok(None);
    };
    let (name, tag) = (name.as_str(), tag.as_str());
    let is_immutable = visit.web.metadata.read_local(|view| {
        Ok(read::tag(view, name, tag)?.is_some() && policy::is_immutable(view, name, tag)?)
    })?;
    Ok(is_immutable.then_some("The tag is immutable, so it cannot be moved or deleted."))
}

fn is_cached(visit: &Visit<'_>, name: &RepositoryName) -> bool {
    let cache = visit.shared.cache.as_ref();
    cache.is_some_and(|cache| cache.covers(name.as_str()))
}

/// A client ignores the tag of a reference that also has a digest.
fn parse_image(text: &str) -> Result<(RepositoryName, Option<Reference>), RegistryError> {
    match (text.split_once(':'), text.split_once('@')) {
        (Some((name, _)), Some((_, digest))) if !name.contains('@') => {
            parse_target(&format!("{name}@{digest}"))
        }
        _ => parse_target(text),
    }
}

async fn judge(
    visit: &Visit<'_>,
    account: &str,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<Content, WebError> {
    let found = visit.web.metadata.read_local(|view| match reference {
        Reference::Tag(tag) => {
            Ok(read::tag(view, name.as_str(), tag.as_str())?.map(|it| it.digest))
        }
        Reference::Digest(digest) => {
            let row = read::manifest(view, name.as_str(), digest.as_str())?;
            Ok(row.map(|_| digest.to_string()))
        }
    });
    Ok(match found? {
        Some(digest) => {
            let gate = &visit.shared.gate;
            let decision = gate.decisions_for(account, name, reference, &digest);
            Content::Stored(Box::pin(decision).await?)
        }
        None if is_cached(visit, name) => Content::Uncached,
        None => Content::Missing,
    })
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

/// Points out a name that is probably misspelled. Only an administrative role learns who exists.
async fn doubt(visit: &Visit<'_>, account: &str) -> Result<Option<String>, WebError> {
    let (web, admin) = (visit.web, Principal::trusted(Role::Admin));
    if account.is_empty()
        || account.starts_with(ROBOT_PREFIX)
        || visit.principal()?.role().is_none()
        || web.resources.get(&admin, Kind::User, account).await.is_ok()
    {
        return Ok(None);
    }
    let (has_signed_in, is_robot) = web.metadata.read_local(|view| {
        let (person, robot) = (accounts::get(view, account)?, read::robot(view, account)?);
        Ok((person.is_some(), robot.is_some()))
    })?;
    Ok(match (has_signed_in, is_robot) {
        (true, _) => None,
        (false, true) => Some(format!(
            "the robot of this name logs in as `{ROBOT_PREFIX}{account}`"
        )),
        (false, false) => Some(format!(
            "no local user is named `{account}`, and nobody has signed in under that name, so its \
             groups are unknown"
        )),
    })
}
