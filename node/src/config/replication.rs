//! The `replication` section: rules that copy images to or from other registries.

use std::time::Duration;

use roadstead_proto::{RepositoryGlob, Tag, wildcard};

use super::reader::{Section, expected};
use super::remote::{self, Remote, invalid};
use super::schema::{Key, Shape};

pub(crate) const RULES_MAX: usize = 100;
const INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Below this many bytes per second, registries time out uploads.
const BANDWIDTH_MIN: u64 = 64 << 10;

pub(super) const KEYS: &[Key] = &[Key::list("rules", &Shape::Section(RULE))];

pub(super) const RULE: &[Key] = &[
    Key::string(
        "name",
        "Unique name that identifies the rule's progress. Required.",
    ),
    Key::string(
        "direction",
        "`push` to the remote registry, or `pull` from it. Required.",
    ),
    Key::string("url", "URL of the remote registry. Required."),
    remote::USERNAME,
    remote::PASSWORD,
    remote::EXEC,
    remote::CA,
    remote::TRUSTED_REALMS,
    Key::strings(
        "repositories",
        "Globs of the source repositories to copy. Required.",
    ),
    Key::strings("tags", "Globs of the tags to copy.").default("all tags"),
    Key::section(
        "exclude",
        &[
            Key::strings("repositories", "Globs of source repositories to skip."),
            Key::strings("tags", "Globs of tags to skip."),
        ],
    ),
    Key::string(
        "sourceprefix",
        "Prefix to remove from names. Repositories outside it are skipped.",
    ),
    Key::string("targetprefix", "Prefix to add to names."),
    Key::boolean("delete", "Propagate deletions.").default("false"),
    Key::boolean(
        "force",
        "Overwrite tags that were pushed more recently at the target.",
    )
    .default("false"),
    Key::boolean("manual", "Copy only on `roadstead replication run`.").default("false"),
    Key::duration("interval", "Delay between reconciliations.").default("1h"),
    Key::size(
        "bandwidth",
        "Maximum blob bytes per second, at least `64KiB`.",
    )
    .default("no limit"),
];

/// Replication settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Replication {
    pub(crate) rules: Vec<ReplicationRule>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Push,
    Pull,
}

impl Direction {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Push => "push",
            Self::Pull => "pull",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReplicationRule {
    pub(crate) name: String,
    pub(crate) direction: Direction,
    pub(crate) remote: Remote,
    pub(crate) repositories: Vec<RepositoryGlob>,
    excluded_repositories: Vec<RepositoryGlob>,
    tags: Vec<String>,
    excluded_tags: Vec<String>,
    source_prefix: String,
    target_prefix: String,
    pub(crate) deletes: bool,
    pub(crate) forces: bool,
    pub(crate) is_manual: bool,
    pub(crate) interval: Duration,
    pub(crate) bandwidth: Option<u64>,
}

impl ReplicationRule {
    /// Returns the name at the target, if the rule selects the source repository.
    pub(crate) fn target_of(&self, source: &str) -> Option<String> {
        let matches = |globs: &[RepositoryGlob]| globs.iter().any(|glob| glob.matches(source));
        let rest = source.strip_prefix(&self.source_prefix)?;
        (matches(&self.repositories) && !matches(&self.excluded_repositories))
            .then(|| format!("{}{rest}", self.target_prefix))
    }

    /// Returns the name at the source, if the rule copies into this repository.
    pub(crate) fn source_of(&self, target: &str) -> Option<String> {
        let rest = target.strip_prefix(&self.target_prefix)?;
        let source = format!("{}{rest}", self.source_prefix);
        self.target_of(&source).map(|_| source)
    }

    /// Returns the patterns of the local repositories that a pull rule writes to.
    pub(crate) fn local_targets(&self) -> Vec<String> {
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

    pub(crate) fn follows_events(&self) -> bool {
        self.direction == Direction::Push && !self.is_manual
    }

    /// Counts the parent components of a name that equal the last component of `targetprefix`.
    pub(crate) fn prefix_repeats(&self, target: &str) -> usize {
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

    pub(crate) fn selects(&self, tag: &Tag) -> bool {
        let matches = |globs: &[String]| {
            globs
                .iter()
                .any(|glob| wildcard::matches(glob, tag.as_str()))
        };
        (self.tags.is_empty() || matches(&self.tags)) && !matches(&self.excluded_tags)
    }

    pub(crate) fn filters_tags(&self) -> bool {
        !self.tags.is_empty() || !self.excluded_tags.is_empty()
    }
}

impl Replication {
    pub(super) fn read(root: &mut Section<'_>) -> Self {
        let mut section = root.section("replication");
        let mut rules: Vec<ReplicationRule> = Vec::new();
        for mut item in section.sections("rules") {
            let Some(rule) = rule(&mut item) else {
                continue;
            };
            if rules.iter().any(|other| other.name == rule.name) {
                invalid(&mut item, "name", "is already used by another rule");
            }
            rules.push(rule);
        }
        if rules.len() > RULES_MAX {
            invalid(
                &mut section,
                "rules",
                &format!("has more than {RULES_MAX} entries"),
            );
        }
        Self { rules }
    }
}

/// Reads a rule, and checks that its keys are consistent.
pub(super) fn rule(section: &mut Section<'_>) -> Option<ReplicationRule> {
    let rule = read_keys(section)?;
    if rule.is_manual && rule.deletes && rule.direction == Direction::Push {
        invalid(
            section,
            "delete",
            "needs the event log, which a manual push rule does not follow",
        );
    }
    if let Some(glob) = rule.repositories.iter().find(|it| !rule.can_reach(it)) {
        let (glob, prefix) = (glob.as_str(), &rule.source_prefix);
        let problem = format!(
            "has {glob}, which is outside sourceprefix; use full names, such as {prefix}{glob}"
        );
        invalid(section, "repositories", &problem);
    }
    Some(rule)
}

fn read_keys(section: &mut Section<'_>) -> Option<ReplicationRule> {
    let a_name = expected("up to 128 letters, digits and `._-`", "to-backup");
    let a_direction = expected("push or pull", "push");
    let globs = expected("a list of globs", "[\"**\"]");
    for (key, wanted) in [
        ("name", a_name),
        ("direction", a_direction),
        ("repositories", globs),
    ] {
        if !remote::is_set(section, key) {
            section.missing(key, wanted);
        }
    }
    let name = section.parsed("name", a_name, |text| text.parse::<Tag>().ok());
    let direction = section.parsed("direction", a_direction, |text| {
        [Direction::Push, Direction::Pull]
            .into_iter()
            .find(|it| it.as_str() == text)
    });
    let remote = Remote::require(section, "url");
    let bandwidth = remote::size(section, "bandwidth").filter(|bytes| *bytes > 0);
    if bandwidth.is_some_and(|bytes| bytes < BANDWIDTH_MIN) {
        invalid(section, "bandwidth", "must be at least 64KiB");
    }
    let mut exclude = section.section("exclude");
    Some(ReplicationRule {
        repositories: remote::globs(section, "repositories"),
        excluded_repositories: remote::globs(&mut exclude, "repositories"),
        tags: tag_globs(section),
        excluded_tags: tag_globs(&mut exclude),
        source_prefix: remote::prefix(section, "sourceprefix"),
        target_prefix: remote::prefix(section, "targetprefix"),
        deletes: section.boolean("delete", false),
        forces: section.boolean("force", false),
        is_manual: section.boolean("manual", false),
        interval: section.duration("interval", Duration::from_secs(1), INTERVAL),
        bandwidth,
        // Last, so that every key is checked even if these are invalid.
        name: name?.to_string(),
        direction: direction?,
        remote: remote?,
    })
}

fn tag_globs(section: &mut Section<'_>) -> Vec<String> {
    let globs = section.strings("tags", expected("a list of globs", "[\"v*\"]"));
    if globs
        .iter()
        .any(|glob| glob.replace(['*', '?'], "x").parse::<Tag>().is_err())
    {
        invalid(
            section,
            "tags",
            "must contain tags, in which `*` and `?` are wildcards",
        );
    }
    globs
}
