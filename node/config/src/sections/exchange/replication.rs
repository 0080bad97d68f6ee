//! The `replication` section: rules that copy images to or from other registries.

use std::time::Duration;

use roadstead_proto::selector::{TagSelector, check_pattern, check_range, matches_any};
use roadstead_proto::{RepositoryGlob, Tag, platform};
use schemars::JsonSchema;
use serde::Deserialize;
use url::Url;

use super::finish_all;
use super::remote::{Limit, Prefix, RegistryUrl, Remote, RemoteKeys, warn_of_half_login};
use crate::reading::{As, Place, form, text_form};
use crate::values::Glob;

pub const RULES_MAX: usize = 100;

/// Below this many bytes per second, registries time out uploads.
const BANDWIDTH_MIN: u64 = 64 << 10;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Replication {
    pub rules: Vec<ReplicationRule>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Direction {
    Push,
    Pull,
}

impl Direction {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Push => "push",
            Self::Pull => "pull",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct ReplicationRule {
    /// Unique name that identifies the rule's progress.
    #[serde(with = "As::<Name>")]
    pub name: String,
    /// `push` to the remote registry, or `pull` from it.
    pub direction: Direction,
    #[serde(rename = "..remote", with = "As::<Other>")]
    pub remote: Remote,
    /// Globs of the source repositories to copy.
    #[serde(with = "As::<Vec<Glob>>")]
    #[schemars(extend("need" = "required"))]
    pub repositories: Vec<RepositoryGlob>,
    /// Globs of source repositories to skip.
    #[serde(rename = "exclude.repositories", with = "As::<Vec<Glob>>")]
    excluded_repositories: Vec<RepositoryGlob>,
    /// Patterns of the tags to copy: globs, or regular expressions such as `/^v\d+$/`.
    #[serde(with = "As::<Vec<TagPattern>>")]
    #[schemars(extend("otherwise" = "all tags"))]
    tags: Vec<String>,
    /// Patterns of tags to skip.
    #[serde(with = "As::<Vec<TagPattern>>")]
    except: Vec<String>,
    /// Copy only tags with a version in this range, such as `>=1.20 <2`.
    #[serde(with = "As::<Option<Range>>")]
    versions: Option<String>,
    /// Another name for `except`.
    #[serde(rename = "exclude.tags", with = "As::<Vec<TagPattern>>")]
    excluded_tags: Vec<String>,
    /// Platforms to copy of each index, such as `linux/amd64`. Digests and signatures stay valid.
    #[serde(with = "As::<Vec<Platform>>")]
    #[schemars(extend("otherwise" = "all platforms"))]
    pub platforms: Vec<String>,
    /// Prefix to remove from names. Repositories outside it are skipped.
    #[serde(rename = "sourceprefix", with = "As::<Prefix>")]
    #[schemars(extend("default" = "", "unset" = "false"))]
    source_prefix: String,
    /// Prefix to add to names.
    #[serde(rename = "targetprefix", with = "As::<Prefix>")]
    #[schemars(extend("default" = "", "unset" = "false"))]
    target_prefix: String,
    /// Propagate deletions.
    #[serde(rename = "delete")]
    pub deletes: bool,
    /// Overwrite tags that were pushed more recently at the target.
    #[serde(rename = "force")]
    pub forces: bool,
    /// Copy only on `roadstead replication run`.
    #[serde(rename = "manual")]
    pub is_manual: bool,
    /// Delay between reconciliations.
    #[schemars(extend("default" = "1h", "shortest" = "1s"))]
    pub interval: Duration,
    /// Maximum blob bytes per second, at least `64KiB`.
    #[serde(with = "As::<Limit>")]
    #[schemars(extend("otherwise" = "no limit"))]
    pub bandwidth: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct OtherKeys {
    /// URL of the remote registry.
    #[serde(with = "As::<RegistryUrl>")]
    url: Url,
    #[serde(rename = "..remote")]
    remote: RemoteKeys,
}

form!(Other: OtherKeys => Remote, |keys| Ok(keys.remote.at(keys.url)));

form!(Platform: String => String, |text| {
    platform::parse(&text).map_err(|error| error.to_string())
});

text_form!(Name => String, "up to 128 letters, digits and `._-`", |text| {
    text.parse::<Tag>().ok().map(|name| name.to_string())
});

form!(TagPattern: String => String, |text| {
    check_pattern(&text).map_err(|error| format!("has an {error}"))?;
    Ok(text)
});

form!(Range: String => String, |text| {
    check_range(&text).map_err(|error| format!("has an {error}"))?;
    Ok(text)
});

impl ReplicationRule {
    /// Returns whether it pushes changes and deletions as they happen, under the same names.
    pub fn is_mirror(&self) -> bool {
        self.direction == Direction::Push
            && self.deletes
            && !self.is_manual
            && self.source_prefix.is_empty()
            && self.target_prefix.is_empty()
    }

    /// Returns the name at the target, if the rule selects the source repository.
    pub fn target_of(&self, source: &str) -> Option<String> {
        let matches = |globs: &[RepositoryGlob]| globs.iter().any(|glob| glob.matches(source));
        let rest = source.strip_prefix(&self.source_prefix)?;
        (matches(&self.repositories) && !matches(&self.excluded_repositories))
            .then(|| format!("{}{rest}", self.target_prefix))
    }

    /// Returns the name at the source, if the rule copies into this repository.
    pub fn source_of(&self, target: &str) -> Option<String> {
        let rest = target.strip_prefix(&self.target_prefix)?;
        let source = format!("{}{rest}", self.source_prefix);
        self.target_of(&source).map(|_| source)
    }

    /// Returns the patterns of the local repositories that a pull rule writes to.
    pub fn local_targets(&self) -> Vec<String> {
        let pulled = self.repositories.iter();
        let rests = pulled.map(|it| {
            it.as_str()
                .strip_prefix(&self.source_prefix)
                .unwrap_or("**")
        });
        rests
            .map(|rest| format!("{}{rest}", self.target_prefix))
            .collect()
    }

    /// Describes which deletions the rule passes on, and where to.
    pub fn deletion_scope(&self) -> String {
        let globs = [&self.repositories, &self.excluded_repositories];
        let globs = globs.map(|it| Vec::from_iter(it.iter().map(RepositoryGlob::as_str)));
        let skipped = [&self.excluded_tags[..], &self.except].concat();
        let mut tags = vec![self.tags.clone(), skipped];
        tags.extend(self.versions.clone().map(|range| vec![range]));
        let names = [
            self.remote.url.as_str(),
            &self.source_prefix,
            &self.target_prefix,
        ];
        serde_json::json!([self.deletes, globs, tags, names]).to_string()
    }

    pub fn follows_events(&self) -> bool {
        self.direction == Direction::Push && !self.is_manual
    }

    /// Counts the parent components of a name that equal the last component of `targetprefix`.
    pub fn prefix_repeats(&self, target: &str) -> usize {
        let last = self.target_prefix.rsplit('/').nth(1);
        target
            .rsplit('/')
            .skip(1)
            .filter(|it| Some(*it) == last)
            .count()
    }

    /// Returns whether a glob can match a name below `sourceprefix`.
    fn can_reach(&self, glob: &RepositoryGlob) -> bool {
        let prefix = self.source_prefix.as_str();
        match glob.as_str().split_once(['*', '?']) {
            Some((start, _)) => start.starts_with(prefix) || prefix.starts_with(start),
            None => glob.as_str().starts_with(prefix),
        }
    }

    fn selector(&self) -> TagSelector<'_> {
        TagSelector {
            tags: &self.tags,
            except: &self.except,
            versions: self.versions.as_deref().unwrap_or_default(),
        }
    }

    pub fn selects(&self, tag: &Tag) -> bool {
        self.selector().selects(tag.as_str()) && !matches_any(&self.excluded_tags, tag.as_str())
    }

    pub fn filters_tags(&self) -> bool {
        !self.selector().is_empty() || !self.excluded_tags.is_empty()
    }

    /// Checks that the keys of the rule are consistent.
    pub(crate) fn check(&self, at: &Place<'_>) {
        warn_of_half_login(at);
        if self.bandwidth.is_some_and(|bytes| bytes < BANDWIDTH_MIN) {
            at.refuse("bandwidth", "must be at least 64KiB");
        }
        if self.is_manual && self.deletes && self.direction == Direction::Push {
            at.refuse(
                "delete",
                "needs the event log, which a manual push rule does not follow",
            );
        }
        if let Some(glob) = self.repositories.iter().find(|it| !self.can_reach(it)) {
            let (glob, prefix) = (glob.as_str(), &self.source_prefix);
            let problem = format!(
                "has {glob}, which is outside sourceprefix; use full names, such as {prefix}{glob}"
            );
            at.refuse("repositories", problem);
        }
    }
}

impl Replication {
    pub(crate) fn finish(self, at: &Place<'_>) -> Self {
        let finish = |rule: ReplicationRule, at: &Place<'_>, others: &[ReplicationRule]| {
            rule.check(at);
            if others.iter().any(|other| other.name == rule.name) {
                at.refuse("name", "is already used by another rule");
            }
            Some(rule)
        };
        let rules = finish_all(&at.at("rules"), self.rules, RULES_MAX, finish);
        Self { rules }
    }
}
