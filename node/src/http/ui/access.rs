//! Explains why an account may or may not use an image. `access_check.html` shows the answer.

use roadstead_cluster::metadata::accounts;
use roadstead_cluster::read;
use roadstead_proto::rpc::resources::{ExplainProjectAccessRequest, Kind, ProjectAccess};
use roadstead_proto::{Reference, RepositoryName};

use super::feedback::Feedback;
use super::{Visit, WebError, parse_target};
use crate::auth::Principal;
use crate::base::error::RegistryError;
use crate::config::sign_in::Namespace;
use crate::config::{ROBOT_PREFIX, Role};
use crate::supply_chain::gate::Decision;

pub(super) struct Answer {
    /// Empty for a client without credentials.
    pub(super) account: String,
    pub(super) action: String,
    pub(super) image: String,
    pub(super) access: ProjectAccess,
    /// Why the account may not be the one that was meant.
    pub(super) doubt: Option<String>,
    /// `None` unless the account may pull from the repository.
    pub(super) content: Option<Content>,
}

pub(super) enum Content {
    Stored(Decision),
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
            Some(Content::Stored(gate)) if gate.stops() => ("bad", "Denied by the policy"),
            Some(Content::Stored(gate)) if gate.serves() => ("good", "Allowed"),
            Some(_) => (
                "warn",
                "The account has access, but the image is not checked yet",
            ),
            None => ("good", "Allowed"),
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
    // People paste whole image references.
    let host = format!("{}/", visit.layout("").host);
    let image = query.text("image");
    let image = image.split_once(&host).map_or(image, |(_, rest)| rest);
    let (name, reference) = parse_image(image)?;
    let account = Namespace::canonical(query.text("account"));
    let request = ExplainProjectAccessRequest {
        user: account.clone(),
        action: query.given("action").unwrap_or("pull").to_owned(),
        repository: name.to_string(),
        with_rules: true,
        ..ExplainProjectAccessRequest::default()
    };
    let access = visit.web.resources.explain(principal, &request).await?;
    let mut answer = Answer {
        doubt: doubt(visit, &account).await?,
        image: name.to_string(),
        content: None,
        action: request.action,
        account,
        access,
    };
    if answer.action == "pull" && answer.access.is_allowed {
        let reference = reference.map_or_else(|| "latest".parse(), Ok);
        let reference = reference.map_err(RegistryError::reference)?;
        answer.image += &match &reference {
            Reference::Tag(tag) => format!(":{tag}"),
            Reference::Digest(digest) => format!("@{digest}"),
        };
        answer.content = Some(judge(visit, &answer.account, &name, &reference).await?);
    }
    Ok(answer)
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
    let cache = visit.shared.cache.as_ref();
    Ok(match found? {
        Some(digest) => {
            let gate = &visit.shared.gate;
            let decision = gate.decision_for(account, name, reference, &digest);
            Content::Stored(Box::pin(decision).await?)
        }
        None if cache.is_some_and(|cache| cache.covers(name.as_str())) => Content::Uncached,
        None => Content::Missing,
    })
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
