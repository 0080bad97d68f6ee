//! Tests an upstream or the remote registry of a rule, whether in a node or from a file.

use roadstead_cluster::boxed;
use std::str::FromStr;

use roadstead_config::{Direction, Remote, ReplicationRule, Upstream};
use roadstead_proto::rpc::replication::TestStep;
use roadstead_proto::{Reference, RepositoryName};
use roadstead_remote::{Client, Subject};

const AGENT: &str = "roadstead-test";

/// An image at the remote registry.
#[derive(Debug, Clone)]
pub struct Image(RepositoryName, Option<Reference>);

impl FromStr for Image {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, reference) = match text.split_once(['@', ':']) {
            Some((name, reference)) => (name, Some(reference.parse::<Reference>())),
            None => (text, None),
        };
        let name = name.parse::<RepositoryName>();
        Ok(Self(
            name.map_err(|error| error.to_string())?,
            reference.transpose().map_err(|error| error.to_string())?,
        ))
    }
}

/// The registries that a configuration or a node connects to.
pub struct Remotes {
    pub upstreams: Vec<Upstream>,
    pub rules: Vec<ReplicationRule>,
}

impl Remotes {
    /// Keeps those with a name, which an upstream and a rule may share. Fails if there is none.
    pub fn named(mut self, name: &str) -> Result<Self, String> {
        let rules = self.rules.iter().map(|rule| rule.name.as_str());
        let known = Vec::from_iter(self.upstreams.iter().map(Upstream::name).chain(rules));
        if known.is_empty() {
            return Err("no upstream or rule is configured".to_owned());
        } else if !known.contains(&name) {
            let known = known.join(", ");
            return Err(format!(
                "no upstream or rule is named `{name}`; use one of: {known}"
            ));
        }
        self.upstreams.retain(|upstream| upstream.name() == name);
        self.rules.retain(|rule| rule.name == name);
        Ok(self)
    }

    #[boxed]
    pub async fn test(&self, image: Option<Image>) -> Result<Vec<TestStep>, String> {
        let mut steps = Vec::new();
        for upstream in &self.upstreams {
            steps.extend(Box::pin(test(&upstream.remote, None, image.clone())).await?);
        }
        for rule in &self.rules {
            steps.extend(Box::pin(test(&rule.remote, Some(rule), image.clone())).await?);
        }
        Ok(steps)
    }
}

async fn test(
    remote: &Remote,
    rule: Option<&ReplicationRule>,
    image: Option<Image>,
) -> Result<Vec<TestStep>, String> {
    let pull_rule = rule.filter(|rule| rule.direction == Direction::Pull);
    let globs = rule.into_iter().flat_map(|rule| &rule.repositories);
    let (patterns, names): (Vec<_>, Vec<_>) = globs
        .map(|glob| glob.as_str())
        .partition(|glob| glob.contains(['*', '?']));
    let named = names.first().and_then(|name| match rule?.direction {
        Direction::Pull => name.parse::<RepositoryName>().ok(),
        Direction::Push => rule?.target_of(name)?.parse().ok(),
    });
    let others = names
        .iter()
        .skip(1)
        .filter(|_| pull_rule.is_some() && image.is_none());
    let others = others.filter_map(|name| name.parse().ok()).collect();
    let (repository, reference) = image.map_or((named, None), |it| (Some(it.0), it.1));
    let subject = Subject {
        repository,
        others,
        reference,
        selects: &|name| pull_rule.is_none_or(|rule| rule.target_of(name).is_some()),
        needs_catalog: pull_rule.is_some() && !patterns.is_empty(),
        is_target: rule.is_some() && pull_rule.is_none(),
    };
    let mut client = Client::new(remote, AGENT)?;
    if rule.is_some() {
        client = client.direct_to_roadstead();
    }
    Ok(client.diagnose(subject).await)
}
