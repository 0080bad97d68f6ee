//! What happens to a request for an image once its account has access.

use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_cluster::{policy, read};
use roadstead_config::Action;
use roadstead_config::sign_in::Namespace;
use roadstead_gate::Decision;
use roadstead_proto::rpc::resources::{ExplainProjectAccessRequest, ImageAccess};
use roadstead_proto::{Reference, RepositoryName};
use roadstead_registry::policy::gate_rules::metrics::Outcome;

use super::{Browser, Error};

/// The verdict on a request that has no prospect.
pub const DENIED_ACCOUNT: &str = "Denied: the account has no access";

pub enum Prospect {
    /// The decision of each policy, with its project.
    Stored(Vec<(Option<String>, Decision)>),
    /// A cache has yet to fetch it.
    Uncached,
    Missing,
    /// Why no account may change it.
    Unchangeable(&'static str),
    Changeable,
}

/// Parses a repository name with an optional tag or digest. Like a client, it ignores the tag of a
/// name that has both.
pub fn parse_image(text: &str) -> Result<(RepositoryName, Option<Reference>), RegistryError> {
    let Some((name, rest)) = text.split_once([':', '@']) else {
        return Ok((text.trim_end_matches('/').parse()?, None));
    };
    let reference = rest.split_once('@').map_or(rest, |(_, digest)| digest);
    let reference = reference.parse().map_err(RegistryError::reference)?;
    Ok((name.parse()?, Some(reference)))
}

impl Prospect {
    pub fn fails(&self) -> bool {
        match self {
            Self::Stored(all) => all.iter().any(|(_, decision)| decision.stops()),
            Self::Missing | Self::Unchangeable(_) => true,
            Self::Uncached | Self::Changeable => false,
        }
    }

    /// Whether the result depends on content that a cache has yet to fetch.
    pub fn is_unchecked(&self) -> bool {
        match self {
            Self::Stored(all) => !self.fails() && !all.iter().all(|(_, it)| it.serves()),
            Self::Uncached => true,
            Self::Missing | Self::Unchangeable(_) | Self::Changeable => false,
        }
    }

    pub fn verdict(&self) -> &'static str {
        self.conclusion().1
    }

    /// The word for programs, and the text for people.
    fn conclusion(&self) -> (&'static str, &'static str) {
        match self {
            Self::Missing => ("missing", "Fails: the image does not exist"),
            Self::Unchangeable(_) => ("unchangeable", "Denied for every account"),
            Self::Changeable => ("allowed", "The account has access"),
            _ if self.fails() => ("refused", "Denied by the policy"),
            _ if self.is_unchecked() => (
                "unchecked",
                "The account has access, but the image is not checked yet",
            ),
            _ => ("allowed", "Allowed"),
        }
    }

    pub fn summary(&self) -> ImageAccess {
        let line = |text: &str| vec![text.to_owned()];
        let reasons = match self {
            Self::Stored(all) => Vec::from_iter(all.iter().flat_map(policy_reasons)),
            Self::Uncached => {
                line("the cache has not fetched this image; the policy applies once it has")
            }
            Self::Missing => line("the image does not exist"),
            Self::Unchangeable(reason) => line(reason),
            Self::Changeable => {
                line("a quota, or a setting such as read-only mode, can still stop it")
            }
        };
        let (result, verdict) = self.conclusion();
        ImageAccess {
            is_allowed: !self.fails(),
            result: result.to_owned(),
            verdict: verdict.to_owned(),
            reasons,
        }
    }
}

fn policy_reasons((project, decision): &(Option<String>, Decision)) -> Vec<String> {
    let policy = match project {
        Some(name) => format!("the policy of project {name}"),
        None => "the registry's policy".to_owned(),
    };
    let violations = decision.violations.iter().map(|breach| {
        let effect = match breach.result {
            Outcome::Denied => "refuses",
            Outcome::Waiting => "holds",
            _ => "only logs",
        };
        let (check, reason) = (breach.check, &breach.reason);
        format!("a {check} rule in {policy} {effect} the pull: the manifest {reason}")
    });
    let mut reasons = Vec::from_iter(violations);
    if reasons.is_empty() {
        reasons.push(match decision.serves() {
            true => format!("no rule in {policy} stops this image"),
            false => format!("{policy} applies once the cache has fetched every platform"),
        });
    }
    reasons
}

impl Browser {
    /// Judges the image of a request. The caller must be allowed to explain access to its repository.
    #[boxed]
    pub async fn prospect(&self, request: &ExplainProjectAccessRequest) -> Result<Prospect, Error> {
        let action: Action = request.action.parse().map_err(Error::Invalid)?;
        let name = request.repository.parse::<RepositoryName>();
        let name = name.map_err(|error| Error::Invalid(error.to_string()))?;
        let reference = request.reference.parse::<Reference>();
        let reference = reference.map_err(|error| Error::Invalid(error.to_string()))?;
        let cache = self.pull_through.as_ref();
        let is_cached = cache.is_some_and(|cache| cache.covers(name.as_str()));
        if action != Action::Pull {
            return self.prospect_of_change(name.as_str(), &reference, is_cached);
        }
        let digest = self.metadata.read_local(|view| match &reference {
            Reference::Tag(tag) => {
                Ok(read::tag(view, name.as_str(), tag.as_str())?.map(|it| it.digest))
            }
            Reference::Digest(digest) => {
                let row = read::manifest(view, name.as_str(), digest.as_str())?;
                Ok(row.map(|_| digest.to_string()))
            }
        })?;
        Ok(match digest {
            Some(digest) => {
                let account = Namespace::canonical(&request.user);
                let decisions = self
                    .gate
                    .decisions_for(&account, &name, &reference, &digest);
                Prospect::Stored(Box::pin(decisions).await?)
            }
            None if is_cached => Prospect::Uncached,
            None => Prospect::Missing,
        })
    }

    fn prospect_of_change(
        &self,
        name: &str,
        reference: &Reference,
        is_cached: bool,
    ) -> Result<Prospect, Error> {
        if is_cached {
            return Ok(Prospect::Unchangeable(
                "the repository is a cache, so clients cannot change it",
            ));
        }
        let Reference::Tag(tag) = reference else {
            return Ok(Prospect::Changeable);
        };
        let tag = tag.as_str();
        let is_immutable = self.metadata.read_local(|view| {
            Ok(read::tag(view, name, tag)?.is_some() && policy::is_immutable(view, name, tag)?)
        })?;
        Ok(match is_immutable {
            true => {
                Prospect::Unchangeable("the tag is immutable, so it cannot be moved or deleted")
            }
            false => Prospect::Changeable,
        })
    }
}
