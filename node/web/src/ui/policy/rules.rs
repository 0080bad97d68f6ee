//! The kinds of rule that have a form. A form changes one rule, and leaves all others as stored.

use roadstead_base::format::{count, duration};
use roadstead_config::policy_document::{exceptions, reasons, show_expiry, to_json};
use roadstead_config::resources::policy_from_text;
use roadstead_proto::rpc::policy::{ImmutabilityRule, Policy, RetentionRule, VulnerabilityRule};
use roadstead_proto::selector::TagSelector;
use roadstead_registry::policy::gate_rules::words;
use roadstead_registry::policy::gate_rules::words::patterns;
use serde_json::{Value, json};

use crate::ui::page::fields;
use crate::ui::page::fields::{Field, Input};
use crate::ui::{Visit, WebError};

/// The usual names of releases, which a new retention rule keeps.
const RELEASE_TAGS: [&str; 4] = ["v*", "*.*.*", "latest", "stable"];

pub(super) const REPOSITORIES: Field = Field::new("repositories", "Repositories", Input::List)
    .hint("Names or patterns. `shop/**` is every repository below `shop`")
    .required();

const VERSIONS: Field =
    Field::new("versions", "Only these versions", Input::Text).hint("Such as `>=1.20 <2`");

const RETENTION: &[Field] = &[
    REPOSITORIES,
    Field::new("tags", "Only these tags", Input::List)
        .hint("Such as `build-*` or `/^pr-\\d+$/`. Leave it empty to apply the rule to every tag"),
    Field::new("except", "Except these tags", Input::List),
    VERSIONS,
    Field::new("keep.last", "Keep the newest", Input::Number)
        .hint("In each repository, such as `20`"),
    Field::new(
        "keep.order",
        "Newest by",
        Input::Choice(&[("", "Push time"), ("version", "Version")]),
    ),
    Field::new("keep.per", "Counted for", Input::Choice(GROUPS)),
    Field::new(
        "keep.groups",
        "Only of this many versions or groups",
        Input::Number,
    ),
    Field::new(
        "keep.count",
        "Counted in",
        Input::Choice(&[("images", "Images, each with all its tags"), ("", "Tags")]),
    ),
    Field::new("keep.tags", "Always keep these tags", Input::List)
        .hint("Releases stay however old they are. `*.*.*` is a version such as `1.4.2`"),
    Field::new(
        "keep.pushedwithin",
        "Keep what was pushed within",
        Input::Period,
    )
    .hint("Such as `30d` or `12h`"),
    Field::new(
        "keep.pulledwithin",
        "Keep what was pulled within",
        Input::Period,
    ),
    Field::new("untagged", "Remove untagged images after", Input::Period)
        .hint("The time without a tag or a pull"),
];

const GROUPS: &[(&str, &str)] = &[
    ("", "The whole repository"),
    ("major", "Each major version"),
    ("minor", "Each minor version"),
    ("group", "Each group that the expression captures"),
];

const IMMUTABILITY: &[Field] = &[
    REPOSITORIES,
    Field::new("tags", "Protected tags", Input::List)
        .hint("Names or patterns, such as `v*`")
        .required(),
    Field::new("except", "Except these tags", Input::List).hint("Such as `*-rc*`"),
    VERSIONS,
];

const SEVERITIES: &[(&str, &str)] = &[
    ("critical", "Critical"),
    ("high", "High and above"),
    ("medium", "Medium and above"),
    ("low", "Low and above"),
    ("unknown", "Any finding"),
];

const VULNERABILITIES: &[Field] = &[
    REPOSITORIES,
    Field::new("deny", "Severity to block", Input::Choice(SEVERITIES)),
    Field::new("fixable", "Only findings that have a fix", Input::Flag),
    Field::new(
        "unscanned",
        "Images without a scan",
        Input::Choice(&[("deny", "Block until scanned"), ("allow", "Allow")]),
    ),
    Field::new(
        "mode",
        "Effect",
        Input::Choice(&[("", "Refuse the pull"), ("audit", "Only log it")]),
    ),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Section {
    Retention,
    Immutability,
    Vulnerabilities,
}

/// A stored rule in words.
pub(crate) struct Summary {
    pub(crate) sentence: String,
    pub(crate) exceptions: Vec<String>,
    /// The other keys that its form does not show.
    pub(crate) rest: Option<String>,
}

impl Section {
    pub(super) const ALL: [Self; 3] = [Self::Retention, Self::Immutability, Self::Vulnerabilities];

    pub(crate) fn key(self) -> &'static str {
        match self {
            Self::Retention => "retention",
            Self::Immutability => "immutability",
            Self::Vulnerabilities => "vulnerabilities",
        }
    }

    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Retention => "Keep only recent builds",
            Self::Immutability => "Protect releases",
            Self::Vulnerabilities => "Block vulnerable images",
        }
    }

    pub(crate) fn purpose(self) -> &'static str {
        match self {
            Self::Retention => "A retention rule deletes the tags that no rule keeps.",
            Self::Immutability => "An immutable tag cannot be moved or deleted, even by retention.",
            Self::Vulnerabilities => {
                "A vulnerability rule refuses pulls by the scanner’s findings."
            }
        }
    }

    pub(super) fn fields(self) -> &'static [Field] {
        match self {
            Self::Retention => RETENTION,
            Self::Immutability => IMMUTABILITY,
            Self::Vulnerabilities => VULNERABILITIES,
        }
    }

    /// Returns the rule that a new form suggests, without its repositories.
    pub(super) fn suggestion(self) -> Value {
        match self {
            Self::Retention => json!({ "keep": { "count": "images", "tags": RELEASE_TAGS } }),
            Self::Immutability => json!({ "tags": ["v*"] }),
            Self::Vulnerabilities => json!({ "deny": "critical" }),
        }
    }

    pub(super) fn stored(self, policy: &Policy, index: usize) -> Option<Value> {
        to_json(policy)[self.key()].get(index).cloned()
    }

    pub(super) fn summaries(self, policy: &Policy) -> Vec<Summary> {
        let sentences: Vec<_> = match self {
            Self::Retention => policy.retention.iter().map(retention).collect(),
            Self::Immutability => policy.immutability.iter().map(immutability).collect(),
            Self::Vulnerabilities => policy.vulnerabilities.iter().map(vulnerability).collect(),
        };
        let document = to_json(policy);
        let rules = document[self.key()].as_array().into_iter().flatten();
        let summary = |(index, (sentence, rule)): (usize, (String, &Value))| {
            let mut rest = rule.clone();
            let allow = rest.as_object_mut().and_then(|keys| keys.remove("allow"));
            Summary {
                sentence,
                exceptions: allow.map_or(Vec::new(), |_| {
                    exceptions_of(&policy.vulnerabilities[index])
                }),
                rest: fields::unshown(self.fields(), &rest),
            }
        };
        let numbered = sentences.into_iter().zip(rules).enumerate();
        numbered.map(summary).collect()
    }

    /// Applies the submitted form to a rule. Returns a policy that has only the result.
    pub(super) fn read(
        self,
        visit: &Visit<'_>,
        shown: &[Field],
        mut rule: Value,
    ) -> Result<Policy, WebError> {
        let is_suggestion = rule["keep"] == self.suggestion()["keep"];
        fields::read(visit, shown, &mut rule)?;
        if let Some(keep) = rule.get_mut("keep").and_then(Value::as_object_mut)
            && (!keep.contains_key("last") || keep.contains_key("order"))
        {
            keep.remove("count");
        }
        // The suggested tags only add to what is kept. Alone, they would remove all other tags.
        if is_suggestion && rule["keep"] == json!({ "tags": RELEASE_TAGS }) {
            rule["keep"] = json!({});
        }
        if rule["keep"] == json!({}) && rule["untagged"].is_null() {
            let message = "the rule would remove every tag; fill in at least one thing to keep, besides the suggested tags";
            return Err(WebError::BadRequest(message.to_owned()));
        }
        let read = policy_from_text(&json!({ self.key(): [rule] }).to_string());
        let (policy, _) = read.map_err(|error| fields::refusal(shown, &error))?;
        Ok(policy)
    }

    /// Puts the rules of `new` in the place of one rule, or after the last.
    pub(super) fn replace(self, policy: &mut Policy, index: Option<usize>, new: Policy) {
        fn splice<T>(rules: &mut Vec<T>, index: Option<usize>, new: Vec<T>) {
            let place = index.map_or(rules.len()..rules.len(), |index| index..index + 1);
            rules.splice(place, new);
        }
        match self {
            Self::Retention => splice(&mut policy.retention, index, new.retention),
            Self::Immutability => splice(&mut policy.immutability, index, new.immutability),
            Self::Vulnerabilities => {
                splice(&mut policy.vulnerabilities, index, new.vulnerabilities);
            }
        }
    }
}

fn period(milliseconds: u64) -> Option<String> {
    (milliseconds > 0).then(|| duration(milliseconds))
}

fn retention(rule: &RetentionRule) -> String {
    let (first, unit) = match (rule.orders_by_version, rule.counts_images) {
        (true, _) => ("highest", "version"),
        (false, true) => ("newest", "image"),
        (false, false) => ("newest", "tag"),
    };
    let last = count(rule.keep_last.into(), unit);
    let groups = reasons::grouping(rule).map_or(String::new(), |it| format!(" of {it}"));
    let kept = [
        (rule.keep_last > 0).then(|| format!("the {first} {last}{groups}")),
        (!rule.keep_tags.is_empty()).then(|| format!("the tags {}", patterns(&rule.keep_tags))),
        period(rule.keep_pushed_within_ms).map(|it| format!("what was pushed within {it}")),
        period(rule.keep_pulled_within_ms).map(|it| format!("what was pulled within {it}")),
    ];
    let kept = Vec::from_iter(kept.into_iter().flatten()).join(", and ");
    let tags = match (rule.keep_nothing, kept.is_empty()) {
        (true, _) => Some("keep no tag".to_owned()),
        (false, true) => None,
        (false, false) => Some(format!("keep {kept}")),
    };
    let tags = tags.map(|text| match rule.selector() {
        selector if selector.is_empty() => text,
        selector => format!("among {}{}, {text}", selected(selector), excepted(selector)),
    });
    let untagged = period(rule.untagged_ms).map(|it| format!("remove untagged images after {it}"));
    let parts = Vec::from_iter(tags.into_iter().chain(untagged)).join("; ");
    format!("in {}, {parts}", patterns(&rule.repositories))
}

fn selected(selector: TagSelector<'_>) -> String {
    let tags = match selector.tags {
        [] => "all tags".to_owned(),
        tags => format!("the tags {}", patterns(tags)),
    };
    match selector.versions {
        "" => tags,
        range => format!("{tags} of the versions `{range}`"),
    }
}

fn excepted(selector: TagSelector<'_>) -> String {
    match selector.except {
        [] => String::new(),
        tags => format!(", except {}", patterns(tags)),
    }
}

fn immutability(rule: &ImmutabilityRule) -> String {
    let (repositories, selector) = (patterns(&rule.repositories), rule.selector());
    format!(
        "in {repositories}, {} are immutable{}",
        selected(selector),
        excepted(selector)
    )
}

fn vulnerability(rule: &VulnerabilityRule) -> String {
    let repositories = patterns(&rule.repositories);
    format!("in {repositories}, {}", words::vulnerabilities(rule))
}

fn exceptions_of(rule: &VulnerabilityRule) -> Vec<String> {
    let sentences = exceptions(rule).map(|(repositories, entry)| {
        let mut text = format!("ignore `{}`", entry.id);
        if !repositories.is_empty() {
            text += &format!(" in {}", patterns(repositories));
        }
        let until = show_expiry(entry.expires_at_unix_ms).unwrap_or_default();
        text += &format!(" through {until}");
        if entry.expires_at_unix_ms <= roadstead_cluster::unix_ms() {
            text += " (expired)";
        }
        if !entry.reason.is_empty() {
            text += &format!(": {}", entry.reason);
        }
        text
    });
    sentences.collect()
}
