//! Reads the policy document from YAML. The cluster stores it as a protobuf message.

mod gate;
mod render;
mod validate;

use std::collections::BTreeSet;
use std::path::Path;

use roadstead_cluster::milliseconds;
use roadstead_proto::rpc::policy::{ImmutabilityRule, Policy, Quota, RetentionRule};

pub(crate) use self::gate::{exception, exceptions, push_exception, show_expiry};
pub(crate) use self::render::{
    block, prune, retention_reason, separate_exceptions, to_json, to_yaml, untagged_reason,
};
pub(crate) use self::validate::{prefix as validate_prefix, validate};
use super::error::{ConfigError, Report};
use super::limits::{CONFIG_BYTES_MAX, POLICY_RULES_MAX};
use super::reader::{Section, expected};
use super::schema::{Key, Shape};
use super::tree::{Node, Origin, Value};
use super::{duration, mistakes, signatures, size, text};

/// The path that stands for standard input. Key files in a document read from it are relative to
/// the working directory.
pub(crate) const STANDARD_INPUT: &str = "/dev/stdin";

pub(super) const KEYS: &[Key] = &[
    Key::list("immutability", &Shape::Section(IMMUTABILITY)),
    Key::list("retention", &Shape::Section(RETENTION)),
    Key::list("quotas", &Shape::Section(QUOTA)),
    Key::list("signatures", &Shape::Section(signatures::KEYS)),
    Key::list("vulnerabilities", &Shape::Section(gate::VULNERABILITIES)),
    Key::list("blocklist", &Shape::Section(gate::BLOCKLIST)),
    Key::list("minimumage", &Shape::Section(gate::MINIMUM_AGE)),
];

const REPOSITORIES: Key = Key::strings("repositories", "Repository patterns.");

const IMMUTABILITY: &[Key] = &[
    REPOSITORIES,
    Key::strings("tags", "Patterns of immutable tags."),
    Key::strings("except", "Patterns of tags that the rule does not cover."),
];

const RETENTION: &[Key] = &[
    REPOSITORIES,
    Key::strings(
        "exclude",
        "Patterns of repositories that the rule does not apply to.",
    ),
    Key::strings("tags", "Patterns of the tags that the rule applies to."),
    Key::section("keep", KEEP),
    Key::duration(
        "untagged",
        "Remove images that have been untagged and not pulled for this long.",
    ),
];

const KEEP: &[Key] = &[
    Key::integer("last", "Keep this many of the most recently pushed tags."),
    Key::string("count", "What `last` counts: `tags` or `images`."),
    Key::string(
        "undated",
        "How `last` treats tags of unknown push time: `keep` them, or order them by `created`.",
    ),
    Key::duration("pushedwithin", "Keep tags pushed within this time."),
    Key::duration("pulledwithin", "Keep tags pulled within this time."),
    Key::strings("tags", "Keep tags that match these patterns."),
    Key::boolean("aliases", "Also keep tags whose image keeps another tag."),
    Key::boolean("nothing", "Confirm that the rule keeps no tag."),
];

const QUOTA: &[Key] = &[
    Key::string("prefix", "A repository name or its leading components."),
    Key::size("size", "The limit."),
];

/// Reads and validates a document. The error lists every problem with its line.
pub(crate) fn load(path: &Path) -> Result<Policy, ConfigError> {
    load_with_warnings(path).map(|(policy, _)| policy)
}

/// Like [`load`], and also returns what is valid but probably a mistake.
pub(crate) fn load_with_warnings(path: &Path) -> Result<(Policy, Vec<String>), ConfigError> {
    let report = Report::new(Some(path.display().to_string()));
    let Some(tree) = parse(path, &report) else {
        return Err(report.into_error());
    };
    // A truncated file must not remove every protection.
    if tree.is_null() {
        report.error(
            &Origin::Whole,
            "is empty; write `{}` to remove all policies",
        );
    }
    let directory = path.parent().filter(|_| path != Path::new(STANDARD_INPUT));
    let directory = directory.unwrap_or(Path::new(""));
    let policy = read_global(
        &without_kind(&tree).unwrap_or(tree),
        Some(directory),
        &report,
    );
    report.close().map(|warnings| (policy, warnings))
}

/// Returns the sections of a document that has `kind: Policy`. There is one policy, so any name is
/// ignored.
pub(super) fn without_kind(document: &Node) -> Option<Node> {
    let Value::Map(map) = &document.value else {
        return None;
    };
    if !matches!(&map.get("kind")?.node.value, Value::Scalar(it) if it.text.eq_ignore_ascii_case("policy"))
    {
        return None;
    }
    let mut sections = document.clone();
    if let Value::Map(map) = &mut sections.value {
        map.remove("kind");
        map.remove("name");
    }
    Some(sections)
}

pub(super) fn read_global(tree: &Node, directory: Option<&Path>, report: &Report) -> Policy {
    let policy = read(&mut Section::root(tree, KEYS, report), directory);
    if let Err(reason) = validate::size(&policy) {
        report.error(&Origin::Whole, reason);
    }
    mistakes::warn(tree, KEYS, report);
    policy
}

/// Reads the sections of a document. Without a `directory`, it cannot name files.
pub(super) fn read(root: &mut Section<'_>, directory: Option<&Path>) -> Policy {
    let mut prefixes = BTreeSet::new();
    Policy {
        immutability: rules(root, "immutability", immutability),
        retention: rules(root, "retention", retention),
        quotas: rules(root, "quotas", |rule| quota(rule, &mut prefixes)),
        signatures: rules(root, "signatures", |rule| signatures::read(rule, directory)),
        vulnerabilities: rules(root, "vulnerabilities", gate::read_vulnerabilities),
        blocklist: rules(root, "blocklist", gate::read_block),
        minimum_age: rules(root, "minimumage", gate::read_minimum_age),
    }
}

/// Parses the file. Accepts UTF-16, which `policy show > FILE` produces in Windows PowerShell.
fn parse(path: &Path, report: &Report) -> Option<Node> {
    let unreadable = |error| report.error(&Origin::Whole, format!("cannot be read: {error}"));
    let mut bytes = super::read_file(path).map_err(unreadable).ok()?;
    if bytes.len() as u64 <= CONFIG_BYTES_MAX {
        bytes = text::decode(&bytes).into_bytes();
    }
    super::parse_bytes(bytes, report)
}

fn rules<T>(
    root: &mut Section<'_>,
    key: &'static str,
    mut read: impl FnMut(&mut Section<'_>) -> T,
) -> Vec<T> {
    warn_if_empty(root, key, "rules", "[]");
    let mut sections = root.sections(key);
    if let Some(excess) = sections.get(POLICY_RULES_MAX) {
        let message = format!("{key} has more than {POLICY_RULES_MAX} rules");
        root.report().error(excess.origin(), message);
    }
    sections.iter_mut().map(&mut read).collect()
}

fn immutability(rule: &mut Section<'_>) -> ImmutabilityRule {
    require(rule, "tags", "[\"v*\"]");
    ImmutabilityRule {
        repositories: repositories(rule),
        tags: patterns(rule, "tags", validate::tag_pattern),
        except: patterns(rule, "except", validate::tag_pattern),
    }
}

fn retention(section: &mut Section<'_>) -> RetentionRule {
    // An empty selector would select every tag, and an empty exclusion nothing.
    for key in ["tags", "exclude", "untagged"] {
        let is_empty =
            |node: &Node| node.is_null() || key == "tags" && node.value == Value::List(Vec::new());
        if section
            .entry(key)
            .is_some_and(|entry| is_empty(&entry.node))
        {
            invalid(section, key, "has no value; set one or remove the key");
        }
    }
    let mut keep = section.section("keep");
    // An unset template variable leaves an empty value. Ignoring it would remove more tags.
    for key in ["last", "pushedwithin", "pulledwithin", "tags", "aliases"] {
        if keep.entry(key).is_some_and(|entry| entry.node.is_null()) {
            invalid(&mut keep, key, "has no value; set one or remove the key");
        }
    }
    let rule = RetentionRule {
        repositories: repositories(section),
        keep_last: keep.integer("last", 0..=u32::MAX, 0, expected("a number of tags", "20")),
        keep_pushed_within_ms: window_ms(&mut keep, "pushedwithin"),
        keep_pulled_within_ms: window_ms(&mut keep, "pulledwithin"),
        keep_tags: patterns(&mut keep, "tags", validate::tag_pattern),
        tags: patterns(section, "tags", validate::tag_pattern),
        excluded_repositories: patterns(section, "exclude", validate::repository_pattern),
        untagged_ms: window_ms(section, "untagged"),
        counts_images: keep
            .parsed("count", expected("tags or images", "images"), |text| {
                ["tags", "images"]
                    .contains(&text)
                    .then_some(text == "images")
            })
            .unwrap_or(false),
        keep_nothing: keep.boolean("nothing", false),
        keeps_aliases: keep.boolean("aliases", false),
        uses_creation_time: keep
            .parsed("undated", expected("keep or created", "created"), |text| {
                ["keep", "created"]
                    .contains(&text)
                    .then_some(text == "created")
            })
            .unwrap_or(false),
    };
    drop(keep);
    // After a typo, suggesting `nothing: true` would be dangerous advice.
    if !section.report().has_problems()
        && let Err(reason) = validate::keep(&rule)
    {
        invalid(section, "keep", &reason);
    }
    rule
}

fn quota(rule: &mut Section<'_>, seen: &mut BTreeSet<String>) -> Quota {
    require(rule, "prefix", "team-a");
    require(rule, "size", "500GiB");
    let prefix = rule.string("prefix", expected("a name", "team-a"));
    let prefix = prefix.map(|text| text.trim_end_matches('/').to_owned());
    if let Some(prefix) = &prefix
        && let Err(reason) = validate::quota_prefix(prefix, seen)
    {
        invalid(rule, "prefix", &reason);
    }
    let wanted = expected("a number with a unit from B to TiB or TB", "500GiB");
    Quota {
        prefix: prefix.unwrap_or_default(),
        size: rule.parsed("size", wanted, size::bytes).unwrap_or_default(),
    }
}

/// Reads a duration. A bare number is rejected, because as nanoseconds it
/// would expire everything.
fn window_ms(keep: &mut Section<'_>, key: &'static str) -> u64 {
    let window = keep.parsed(key, expected("a duration", "168h or 7d"), duration::parse);
    window.map_or(0, milliseconds)
}

fn repositories(rule: &mut Section<'_>) -> Vec<String> {
    require(rule, "repositories", "[\"team/**\"]");
    patterns(rule, "repositories", validate::repository_pattern)
}

fn patterns(
    section: &mut Section<'_>,
    key: &'static str,
    check: fn(&str) -> Result<(), String>,
) -> Vec<String> {
    if let Some(Value::List(items)) = section.node(key).map(|node| &node.value) {
        for item in items {
            if let Value::Scalar(pattern) = &item.value
                && let Err(reason) = check(&pattern.text)
            {
                let message = format!("{}: {reason}", section.name(key));
                section.report().error(&item.origin, message);
            }
        }
    }
    section.strings(key, expected("a list of quoted patterns", "[\"a*\"]"))
}

pub(super) fn require(section: &mut Section<'_>, key: &'static str, example: &'static str) {
    if section
        .node(key)
        .is_none_or(|node| node.value == Value::List(Vec::new()))
    {
        section.missing(key, expected("a value", example));
    }
}

/// Points out a key without a value, which an unset template variable or a lost indent leaves.
pub(super) fn warn_if_empty(
    section: &mut Section<'_>,
    key: &'static str,
    items: &str,
    empty: &str,
) {
    if let Some(entry) = section.entry(key).filter(|entry| entry.node.is_null()) {
        let message = format!(
            "{} has no value, so it removes all of its {items}; if you mean that, write `{key}: {empty}`",
            section.name(key)
        );
        section.report().warn(&entry.origin, message);
    }
}

pub(super) fn invalid(section: &mut Section<'_>, key: &'static str, reason: &str) {
    let origin = section
        .entry(key)
        .map_or(section.origin(), |entry| &entry.origin);
    section
        .report()
        .error(origin, format!("{}: {reason}", section.name(key)));
}
