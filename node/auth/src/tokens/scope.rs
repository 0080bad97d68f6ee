//! Scopes of the registry token protocol, such as `repository:team/app:pull,push`.

use roadstead_proto::RepositoryName;
use serde::{Deserialize, Serialize};

use super::token::null_as_default;

/// One entry of a token's `access` claim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    #[serde(rename = "type")]
    kind: String,
    /// Set by external token servers only.
    #[serde(default, deserialize_with = "null_as_default", skip_serializing)]
    class: String,
    name: String,
    #[serde(default, deserialize_with = "null_as_default")]
    actions: Vec<String>,
}

impl Scope {
    /// Parses a requested scope. Unknown resources and actions are dropped, because a token
    /// server grants the part of a request that it can.
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, rest) = text.split_once(':')?;
        let (name, requested) = rest.rsplit_once(':')?;
        // Docker appends a class, as in `repository(plugin)`.
        let kind = kind.split('(').next()?;
        let is_known = match kind {
            "repository" => name.parse::<RepositoryName>().is_ok(),
            "registry" => name == "catalog",
            _ => false,
        };
        let actions = ["pull", "push", "delete", "*"]
            .into_iter()
            .filter(|action| requested.split(',').any(|it| it == *action));
        is_known.then(|| Self {
            kind: kind.to_owned(),
            class: String::new(),
            name: name.to_owned(),
            actions: actions.map(str::to_owned).collect(),
        })
    }

    /// Whether the scope is for this repository class. The default class is `image`.
    pub(crate) fn has_class(&self, class: &str) -> bool {
        self.class == class || self.class.is_empty() && class == "image"
    }

    pub fn repository(&self) -> Option<&str> {
        (self.kind == "repository").then_some(&self.name)
    }

    /// Returns the repository of a scope that asks for nothing but its pulls.
    pub fn only_pulled(&self) -> Option<&str> {
        let is_pull = self.kind == "repository" && self.actions.iter().all(|it| it == "pull");
        is_pull.then_some(&self.name)
    }

    pub(crate) fn is_only_pull_of(&self, repository: &str) -> bool {
        self.only_pulled() == Some(repository)
    }

    pub(crate) fn covers(&self, kind: &str, name: &str, action: &str) -> bool {
        self.kind == kind
            && self.name == name
            && self.actions.iter().any(|it| it == action || it == "*")
    }
}
