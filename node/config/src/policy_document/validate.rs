//! Checks a policy, whether it comes from a file or from the gRPC service.

use std::collections::BTreeSet;

use prost::Message;
use roadstead_cluster::metadata::limits::{POLICY_BYTES_MAX, PREFIX_DEPTH_MAX};
use roadstead_cluster::retention::keeps_tags;
use roadstead_proto::rpc::policy::{Per, Policy, RetentionRule, VulnerabilityRule};
use roadstead_proto::selector::{TagSelector, check_pattern, check_range, is_expression};
use roadstead_proto::{Digest, RepositoryGlob, RepositoryName};

use super::{exceptions, show_expiry, signatures};
use crate::limits::{
    POLICY_EXPRESSIONS_MAX, POLICY_PATTERNS_MAX, POLICY_RULES_MAX, POLICY_TEXT_CHARS_MAX,
};
use crate::reading::Problem;

/// The values of `deny`, in descending order.
pub(super) const SEVERITIES: [&str; 5] = ["critical", "high", "medium", "low", "unknown"];

pub(crate) type Checked = Result<(), String>;

/// Checks a whole document and reports its first problem.
pub fn validate(policy: &Policy) -> Checked {
    Ok(check(policy)?)
}

/// Like [`validate`], with the key that has the problem.
pub(crate) fn check(policy: &Policy) -> Result<(), Problem> {
    size(policy)?;
    rules("immutability", &policy.immutability, |rule| {
        repositories(&rule.repositories)?;
        Problem::unless(!rule.tags.is_empty(), "", "tags is missing")?;
        selector(rule.selector())
    })?;
    rules("retention", &policy.retention, |rule| {
        repositories(&rule.repositories)?;
        each("exclude", &rule.excluded_repositories, repository_pattern)?;
        selector(rule.selector())?;
        each("keep.tags", &rule.keep_tags, tag_pattern)?;
        Problem::at("keep", keep(rule))?;
        Problem::at("keep", ranking(rule))
    })?;
    rules("signatures", &policy.signatures, |rule| {
        signatures::Rule::parse(rule).map(drop)
    })?;
    rules("vulnerabilities", &policy.vulnerabilities, vulnerabilities)?;
    rules("blocklist", &policy.blocklist, |rule| {
        each("repositories", &rule.repositories, repository_pattern)?;
        let digest = rule.digest.parse::<Digest>();
        Problem::at("digest", digest.map_err(|it| it.to_string()))?;
        Problem::at("reason", text(&rule.reason))
    })?;
    rules("minimumage", &policy.minimum_age, |rule| {
        repositories(&rule.repositories)?;
        exemptions(&rule.exempt, &rule.in_use_sources, rule.allows_in_use)?;
        Problem::unless(rule.age_ms > 0, "age", "must be more than zero")
    })?;
    let mut seen = BTreeSet::new();
    rules("quotas", &policy.quotas, |quota| {
        Problem::at("prefix", prefix(&quota.prefix))?;
        let repeated = format!("`{}` already has a quota", quota.prefix);
        Problem::unless(seen.insert(&quota.prefix), "prefix", repeated)
    })
}

fn rules<'a, T>(
    key: &str,
    rules: &'a [T],
    check: impl FnMut(&'a T) -> Result<(), Problem>,
) -> Result<(), Problem> {
    let excess = format!("has more than {POLICY_RULES_MAX} entries");
    Problem::unless(rules.len() <= POLICY_RULES_MAX, key, excess)?;
    Problem::each(key, rules, check).map(drop)
}

pub(super) fn each(key: &str, texts: &[String], check: fn(&str) -> Checked) -> Result<(), Problem> {
    Problem::each(key, texts, |text| check(text)).map(drop)
}

fn size(policy: &Policy) -> Checked {
    if policy.encoded_len() > POLICY_BYTES_MAX {
        return Err(format!(
            "the policy is larger than {POLICY_BYTES_MAX} bytes"
        ));
    }
    let immutability = policy
        .immutability
        .iter()
        .flat_map(|it| [&it.repositories, &it.tags, &it.except]);
    let retention = policy.retention.iter().flat_map(|it| {
        [
            &it.repositories,
            &it.keep_tags,
            &it.tags,
            &it.except,
            &it.excluded_repositories,
        ]
    });
    let patterns = Vec::from_iter(immutability.chain(retention).flatten());
    if patterns.iter().filter(|it| is_expression(it)).count() > POLICY_EXPRESSIONS_MAX {
        return Err(format!(
            "immutability and retention have more than {POLICY_EXPRESSIONS_MAX} regular expressions"
        ));
    }
    if patterns.len() > POLICY_PATTERNS_MAX {
        return Err(format!(
            "immutability and retention have more than {POLICY_PATTERNS_MAX} patterns"
        ));
    }
    Ok(())
}

pub(super) fn repositories(patterns: &[String]) -> Result<(), Problem> {
    Problem::unless(!patterns.is_empty(), "", "repositories is missing")?;
    each("repositories", patterns, repository_pattern)
}

fn repository_pattern(pattern: &str) -> Checked {
    pattern
        .parse::<RepositoryGlob>()
        .map(drop)
        .map_err(|error| error.to_string())
}

fn tag_pattern(pattern: &str) -> Checked {
    check_pattern(pattern).map_err(|error| error.to_string())
}

fn selector(selector: TagSelector<'_>) -> Result<(), Problem> {
    each("tags", selector.tags, tag_pattern)?;
    each("except", selector.except, tag_pattern)?;
    match selector.versions {
        "" => Ok(()),
        range => Problem::at("versions", check_range(range).map_err(|it| it.to_string())),
    }
}

fn ranking(rule: &RetentionRule) -> Checked {
    let per = Per::try_from(rule.per).map_err(|_| "the value of `per` is unknown")?;
    let reason = if rule.keep_last == 0 && (rule.orders_by_version || per != Per::Repository) {
        "`order` and `per` apply only to `last`"
    } else if rule.keep_groups > 0 && per == Per::Repository {
        "`groups` needs `per`"
    } else if per == Per::Group && !rule.selector().has_groups() {
        "`per: group` needs an expression in `tags` with the capture `group`, such as \
         `/^(?<group>.+)-[0-9a-f]{7,40}$/`"
    } else if rule.orders_by_version && (rule.counts_images || rule.uses_creation_time) {
        "`order: version` counts versions, so it cannot be combined with `count` or `undated`"
    } else {
        return Ok(());
    };
    Err(reason.to_owned())
}

fn keep(rule: &RetentionRule) -> Checked {
    let reason = match (keeps_tags(rule), rule.keep_nothing) {
        _ if rule.counts_images && rule.keep_last == 0 => "`count` applies only to `last`",
        (false, false)
            if rule.untagged_ms > 0 && rule.selector().is_empty() && !rule.uses_creation_time =>
        {
            return Ok(());
        }
        (false, false) => {
            "the rule keeps nothing and would remove every tag; set last, pushedwithin, \
             pulledwithin or tags, or confirm with `keep: { nothing: true }`"
        }
        (true, true) => "`nothing: true` cannot be combined with other conditions",
        _ if rule.uses_creation_time && rule.keep_last == 0 => "`undated` applies only to `last`",
        _ => return Ok(()),
    };
    Err(reason.to_owned())
}

/// Checks that usage is tracked for a prefix.
pub fn prefix(prefix: &str) -> Checked {
    if prefix.contains('*') {
        return Err("a prefix has no wildcards; `team` covers everything below team/".to_owned());
    }
    prefix
        .parse::<RepositoryName>()
        .map_err(|error| error.to_string())?;
    if prefix.split('/').count() > PREFIX_DEPTH_MAX {
        return Err(format!(
            "a prefix has at most {PREFIX_DEPTH_MAX} components"
        ));
    }
    Ok(())
}

fn vulnerabilities(rule: &VulnerabilityRule) -> Result<(), Problem> {
    repositories(&rule.repositories)?;
    exemptions(&rule.exempt, &rule.in_use_sources, rule.allows_in_use)?;
    if !SEVERITIES.contains(&rule.deny.as_str()) {
        return Err(format!("deny must be one of {}", SEVERITIES.join(", ")).into());
    }
    for scoped in &rule.scoped_allow {
        Problem::at("allow", repositories(&scoped.repositories))?;
        Problem::at("allow", scoped.allowance.as_ref().ok_or("id is missing"))?;
    }
    rules("allow", &Vec::from_iter(exceptions(rule)), |(_, entry)| {
        id(&entry.id)?;
        show_expiry(entry.expires_at_unix_ms).ok_or("until is missing or out of range")?;
        Ok(text(&entry.reason)?)
    })
}

fn exemptions(accounts: &[String], sources: &[String], allows_in_use: bool) -> Result<(), Problem> {
    let reason = "have no effect without `inuse: allow`";
    Problem::unless(sources.is_empty() || allows_in_use, "sources", reason)?;
    rules("exempt", accounts, |name| Ok(account(name)?))?;
    rules("sources", sources, |name| {
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
        if name.is_empty() || !name.chars().all(is_allowed) {
            return Err("expected the name of an in-use source, without wildcards".into());
        }
        Ok(text(name)?)
    })
}

pub(crate) fn account(name: &str) -> Checked {
    if name.is_empty() || name.contains('*') {
        return Err("expected a user name or robot+NAME, without wildcards".to_owned());
    }
    Ok(())
}

pub(super) fn id(id: &str) -> Checked {
    if id.is_empty() || id.contains([' ', ',', '*']) {
        return Err("expected one ID without wildcards, such as CVE-2099-0001".to_owned());
    }
    text(id)
}

pub(super) fn text(text: &str) -> Checked {
    if text.chars().count() > POLICY_TEXT_CHARS_MAX || text.contains(char::is_control) {
        return Err(format!(
            "expected at most {POLICY_TEXT_CHARS_MAX} characters, without control characters"
        ));
    }
    Ok(())
}
