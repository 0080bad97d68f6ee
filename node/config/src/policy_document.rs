//! Reads the policy document from YAML. The cluster stores it as a protobuf message.

mod gate;
pub mod reasons;
mod render;
pub mod signatures;
pub mod validate;

use std::path::Path;
use std::time::Duration;

use roadstead_cluster::milliseconds;
use roadstead_proto::rpc::policy::{
    BlockRule, ImmutabilityRule, MinimumAgeRule, Per, Policy, Quota, RetentionRule, SignatureRule,
    VulnerabilityRule,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::gate::{exception, exceptions, push_exception, show_expiry};
pub use self::render::{block, prune, separate_exceptions, to_json, to_yaml};
pub(crate) use self::validate::{account, check};
pub use self::validate::{prefix as validate_prefix, validate};
use crate::ConfigError;
use crate::reading::form::message_form;
use crate::reading::tree::Node;
use crate::reading::{As, Place, Report, choice, form, mistakes, schema, typed, yaml};
use crate::values::Size;

/// The path that stands for standard input. Key files in a document read from it are relative to
/// the working directory.
pub const STANDARD_INPUT: &str = "/dev/stdin";

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(remote = "Policy")]
pub(crate) struct Sections {
    #[serde(with = "As::<Vec<Immutability>>")]
    immutability: Vec<ImmutabilityRule>,
    #[serde(with = "As::<Vec<Retention>>")]
    retention: Vec<RetentionRule>,
    #[serde(with = "As::<Vec<QuotaKeys>>")]
    quotas: Vec<Quota>,
    #[serde(with = "As::<Vec<signatures::Keys>>")]
    signatures: Vec<SignatureRule>,
    #[serde(with = "As::<Vec<gate::Vulnerabilities>>")]
    vulnerabilities: Vec<VulnerabilityRule>,
    #[serde(with = "As::<Vec<gate::Block>>")]
    blocklist: Vec<BlockRule>,
    #[serde(rename = "minimumage", with = "As::<Vec<gate::MinimumAge>>")]
    minimum_age: Vec<MinimumAgeRule>,
}

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(remote = "ImmutabilityRule")]
pub(crate) struct Immutability {
    /// Repository patterns.
    #[schemars(extend("need" = "required"))]
    repositories: Vec<String>,
    /// Patterns of immutable tags: globs, or regular expressions such as `/^v\d+$/`.
    #[schemars(extend("need" = "required"))]
    tags: Vec<String>,
    /// Patterns of tags that the rule does not cover.
    except: Vec<String>,
    /// Cover only tags with a version in this range, such as `>=1.20 <2`.
    #[schemars(extend("default" = "", "unset" = "blank", "need" = "nonnull"))]
    versions: String,
}

// A key without a value is refused wherever ignoring it would remove more.
#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(remote = "RetentionRule")]
pub(crate) struct Retention {
    /// Repository patterns.
    #[schemars(extend("need" = "required"))]
    repositories: Vec<String>,
    /// Patterns of repositories that the rule does not apply to.
    #[serde(rename = "exclude")]
    #[schemars(extend("need" = "nonnull"))]
    excluded_repositories: Vec<String>,
    /// Patterns of the tags that the rule applies to: globs, or regular expressions such as `/^v\d+$/`.
    #[schemars(extend("need" = "nonempty"))]
    tags: Vec<String>,
    /// Patterns of tags that the rule does not apply to.
    #[schemars(extend("need" = "nonnull"))]
    except: Vec<String>,
    /// Apply the rule only to tags with a version in this range, such as `>=1.20 <2`.
    #[schemars(extend("default" = "", "unset" = "blank", "need" = "nonnull"))]
    versions: String,
    /// Remove images that have been untagged and not pulled for this long.
    #[serde(rename = "untagged", with = "As::<Window>")]
    untagged_ms: u64,
    /// Keep this many tags: the most recently pushed, unless `order` is set.
    #[serde(rename = "keep.last")]
    #[schemars(extend("default" = 0, "need" = "nonnull"))]
    keep_last: u32,
    /// What `last` keeps: the tags most recently `pushed`, or those with the highest `version`.
    #[serde(rename = "keep.order", with = "As::<Order>")]
    #[schemars(extend("default" = "pushed", "need" = "nonnull"))]
    orders_by_version: bool,
    /// Apply `last` to each `major` or `minor` version, or to each value of the capture `group`.
    #[serde(rename = "keep.per", with = "As::<Grouping>")]
    #[schemars(extend("default" = "repository", "need" = "nonnull"))]
    per: i32,
    /// With `per`, let `last` keep tags of only this many groups: the newest, or the highest.
    #[serde(rename = "keep.groups")]
    #[schemars(extend("default" = 0))]
    keep_groups: u32,
    /// What `last` counts: `tags` or `images`.
    #[serde(rename = "keep.count", with = "As::<Count>")]
    #[schemars(extend("default" = "tags"))]
    counts_images: bool,
    /// How `last` treats tags of unknown push time: `keep` them, or order them by `created`.
    #[serde(rename = "keep.undated", with = "As::<Undated>")]
    #[schemars(extend("default" = "keep"))]
    uses_creation_time: bool,
    /// Keep tags pushed within this time.
    #[serde(rename = "keep.pushedwithin", with = "As::<Window>")]
    keep_pushed_within_ms: u64,
    /// Keep tags pulled within this time.
    #[serde(rename = "keep.pulledwithin", with = "As::<Window>")]
    keep_pulled_within_ms: u64,
    /// Keep tags that match these patterns.
    #[serde(rename = "keep.tags")]
    #[schemars(extend("need" = "nonnull"))]
    keep_tags: Vec<String>,
    /// If one tag of an image is kept, keep all its tags.
    #[serde(rename = "keep.aliases")]
    #[schemars(extend("need" = "nonnull"))]
    keeps_aliases: bool,
    /// Confirm that the rule keeps no tag.
    #[serde(rename = "keep.nothing")]
    keep_nothing: bool,
}

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(remote = "Quota")]
pub(crate) struct QuotaKeys {
    /// A repository name or its leading components.
    #[serde(with = "As::<Prefix>")]
    prefix: String,
    /// The limit.
    #[serde(with = "As::<Size>")]
    size: u64,
}

message_form! {
    Sections => Policy, Immutability => ImmutabilityRule, Retention => RetentionRule,
    QuotaKeys => Quota,
}

choice!(Count => bool { "tags" => false, "images" => true });
choice!(Order => bool { "pushed" => false, "version" => true });
choice!(Grouping => i32 {
    "repository" => Per::Repository as i32,
    "major" => Per::Major as i32,
    "minor" => Per::Minor as i32,
    "group" => Per::Group as i32,
});
choice!(Undated => bool { "keep" => false, "created" => true });

form!(
    Prefix: String => String,
    |text| Ok(text.trim_end_matches('/').to_owned()),
    |text| text.as_str().into(),
);

// As nanoseconds, a number would expire everything.
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("need" = "nonnull", "needs_unit" = true))]
pub(crate) struct WithUnit(Option<Duration>);

form!(
    Window: WithUnit => u64,
    |window| Ok(window.0.map_or(0, milliseconds)),
    |window| render::window(*window).into(),
);

/// The sections of a document, which may call itself a resource. There is one policy, so any name is
/// ignored.
#[derive(Deserialize, JsonSchema)]
#[schemars(description = "")]
pub(crate) struct File {
    /// `Policy`, if the file also has resources.
    #[serde(rename = "kind")]
    #[schemars(extend("enum" = ["policy"], "ignores_case" = true, "need" = "nonnull"))]
    _kind: Option<String>,
    /// Any name.
    #[serde(rename = "name")]
    _name: serde_json::Value,
    #[serde(rename = "..sections", with = "As::<Sections>")]
    sections: Policy,
}

/// Reads and validates a document. The error names the line of a problem.
pub fn load(path: &Path) -> Result<Policy, ConfigError> {
    load_with_warnings(path).map(|(policy, _)| policy)
}

/// Like [`load`], and also returns what is valid but probably a mistake.
pub fn load_with_warnings(path: &Path) -> Result<(Policy, Vec<String>), ConfigError> {
    let report = Report::new(Some(path.display().to_string()));
    let directory = path.parent().filter(|_| path != Path::new(STANDARD_INPUT));
    let directory = directory.unwrap_or(Path::new(""));
    let policy = yaml::load(path, &report).and_then(|tree| read_file(&tree, directory, &report));
    report.close_with(policy)
}

/// Like [`load_with_warnings`], for the contents of a file in `directory`.
pub fn parse(
    file: &str,
    bytes: &[u8],
    directory: &Path,
) -> Result<(Policy, Vec<String>), ConfigError> {
    let report = Report::new(Some(file.to_owned()));
    let tree = yaml::parse_bytes(bytes, &report);
    let policy = tree.and_then(|tree| read_file(&tree, directory, &report));
    report.close_with(policy)
}

fn read_file(tree: &Node, directory: &Path, report: &Report) -> Option<Policy> {
    // A truncated file must not remove every protection.
    if tree.is_null() {
        report.error(&tree.origin, "is empty; write `{}` to remove all policies");
    }
    read(tree, Some(directory), report)
}

/// Reads a whole document. Without a `directory`, it cannot name files.
pub(crate) fn read(tree: &Node, directory: Option<&Path>, report: &Report) -> Option<Policy> {
    let at = Place::root(tree, report);
    if at.is_written("name") && !at.is_written("kind") {
        at.refuse("name", "needs `kind: Policy`");
    }
    let policy = finish(typed::read::<File>(&at)?.sections, &at, directory)?;
    at.verify("", check(&policy))?;
    mistakes::warn(tree, schema::of::<File>(), report);
    Some(policy)
}

/// Turns the sections as written into those that are stored.
pub(crate) fn finish(
    mut policy: Policy,
    at: &Place<'_>,
    directory: Option<&Path>,
) -> Option<Policy> {
    for key in schema::of::<Sections>().keys().keys() {
        warn_if_empty(at, key, "rules", "[]");
    }
    for (rule, at) in policy.signatures.iter_mut().zip(at.items("signatures")) {
        at.verify("", signatures::load_files(rule, directory))?;
    }
    policy
        .vulnerabilities
        .iter_mut()
        .for_each(gate::sort_exceptions);
    Some(policy)
}

/// Points out a key without a value, which an unset template variable or a lost indent leaves.
pub(crate) fn warn_if_empty(at: &Place<'_>, key: &str, items: &str, empty: &str) {
    if at.is_written(key) && !at.has(key) {
        let advice = format!("if you mean that, write `{key}: {empty}`");
        at.note(
            key,
            format!("has no value, so it removes all of its {items}; {advice}"),
        );
    }
}
