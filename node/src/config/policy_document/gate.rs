//! The `vulnerabilities`, `blocklist` and `minimumage` sections: reading, checking and rendering.

use chrono::{DateTime, Datelike, NaiveDate, NaiveTime, SecondsFormat};
use roadstead_proto::Digest;
use roadstead_proto::rpc::policy::{
    Allowance, BlockRule, MinimumAgeRule, ScopedAllowance, VulnerabilityRule,
};
use serde_json::{Value, json};

use super::render::window;
use super::validate::{self, Checked};
use super::{REPOSITORIES, invalid, patterns, repositories, require, rules, window_ms};
use crate::config::limits::{POLICY_RULES_MAX, POLICY_TEXT_CHARS_MAX};
use crate::config::reader::{Section, expected};
use crate::config::schema::{Key, Shape};
use crate::config::signatures::account;

/// The values of `deny`, in ascending order.
const SEVERITIES: [&str; 5] = ["unknown", "low", "medium", "high", "critical"];

const DAY_MS: u64 = 86_400_000;

const MODE: Key = Key::string("mode", "`enforce` denies pulls; `audit` only logs them.");
const EXEMPT: Key = Key::strings("exempt", "Accounts to which the rule does not apply.");
const IN_USE: Key = Key::string("inuse", "`allow` exempts images that have started.");
const SOURCES: Key = Key::strings("sources", "The in-use sources for `inuse`; all by default.");
const REASON: Key = Key::string("reason", "Why the entry exists.");

pub(super) const VULNERABILITIES: &[Key] = &[
    REPOSITORIES,
    MODE,
    EXEMPT,
    IN_USE,
    SOURCES,
    Key::string("deny", "The lowest denied severity."),
    Key::boolean("fixable", "Count only findings that have a fix."),
    Key::string("unscanned", "`allow` serves images that have no scan."),
    Key::list("allow", &Shape::Section(ALLOWANCE)),
];

const ALLOWANCE: &[Key] = &[
    Key::string("id", "The ID of a vulnerability or an advisory."),
    Key::string("until", "The last day on which it is ignored, or a time."),
    Key::strings(
        "repositories",
        "Where it is ignored; by default, in the whole rule.",
    ),
    REASON,
];

pub(super) const BLOCKLIST: &[Key] = &[
    REPOSITORIES,
    MODE,
    Key::string("digest", "The digest of a manifest or blob."),
    REASON,
];

pub(super) const MINIMUM_AGE: &[Key] = &[
    REPOSITORIES,
    MODE,
    EXEMPT,
    IN_USE,
    SOURCES,
    Key::duration("age", "How long the registry must have known a digest."),
];

pub(super) fn read_vulnerabilities(rule: &mut Section<'_>) -> VulnerabilityRule {
    require(rule, "deny", "critical");
    let severity = expected("critical, high, medium, low or unknown", "critical");
    let deny = rule.parsed("deny", severity, |text| {
        Some(text.to_ascii_lowercase()).filter(|it| SEVERITIES.contains(&it.as_str()))
    });
    let allows_in_use = allows(rule, "inuse");
    let mut read = VulnerabilityRule {
        repositories: repositories(rule),
        audit: is_audit(rule),
        exempt: exempt(rule),
        allows_in_use,
        in_use_sources: sources(rule, allows_in_use),
        deny: deny.unwrap_or_default(),
        only_fixable: rule.boolean("fixable", false),
        allows_unscanned: allows(rule, "unscanned"),
        ..VulnerabilityRule::default()
    };
    for (repositories, entry) in rules(rule, "allow", read_allowance) {
        push_exception(&mut read, repositories, entry);
    }
    read
}

fn read_allowance(entry: &mut Section<'_>) -> (Vec<String>, Allowance) {
    require(entry, "id", "CVE-2099-0001");
    require(entry, "until", "2027-03-01");
    let until = expected("a date or an RFC 3339 time", "2027-03-01");
    let allowance = Allowance {
        id: text(entry, "id", "CVE-2099-0001", check_id),
        expires_at_unix_ms: entry.parsed("until", until, expiry).unwrap_or_default(),
        reason: reason(entry),
    };
    (optional_repositories(entry), allowance)
}

/// Adds an `allow` entry. Without `repositories`, it applies to the whole rule.
pub(crate) fn push_exception(
    rule: &mut VulnerabilityRule,
    repositories: Vec<String>,
    entry: Allowance,
) {
    if repositories.is_empty() {
        rule.allow.push(entry);
    } else {
        rule.scoped_allow.push(ScopedAllowance {
            repositories,
            allowance: Some(entry),
        });
    }
}

/// Returns the `allow` entries of a rule, each with its `repositories`.
pub(crate) fn exceptions(
    rule: &VulnerabilityRule,
) -> impl Iterator<Item = (&[String], &Allowance)> {
    let everywhere = rule.allow.iter().map(|entry| (&[][..], entry));
    let scoped = rule
        .scoped_allow
        .iter()
        .filter_map(|scoped| Some((scoped.repositories.as_slice(), scoped.allowance.as_ref()?)));
    everywhere.chain(scoped)
}

/// Makes an `allow` entry from the fields of a form.
pub(crate) fn exception(id: &str, until: &str, reason: &str) -> Result<Allowance, String> {
    let reason = Vec::from_iter(reason.split_whitespace()).join(" ");
    check_id(id)?;
    check_text(&reason).map_err(|problem| format!("the reason is invalid: {problem}"))?;
    Ok(Allowance {
        id: id.to_owned(),
        expires_at_unix_ms: expiry(until)
            .ok_or("the last day must be a date, such as 2027-03-01")?,
        reason,
    })
}

fn optional_repositories(section: &mut Section<'_>) -> Vec<String> {
    // An unset template variable must not widen the entry to every repository.
    if section.entry("repositories").is_some() {
        require(section, "repositories", "[\"team/**\"]");
    }
    patterns(section, "repositories", validate::repository_pattern)
}

pub(super) fn read_block(rule: &mut Section<'_>) -> BlockRule {
    require(rule, "digest", "sha256:...");
    BlockRule {
        repositories: optional_repositories(rule),
        audit: is_audit(rule),
        digest: text(rule, "digest", "sha256:...", check_digest),
        reason: reason(rule),
    }
}

pub(super) fn read_minimum_age(section: &mut Section<'_>) -> MinimumAgeRule {
    require(section, "age", "72h");
    let allows_in_use = allows(section, "inuse");
    let rule = MinimumAgeRule {
        repositories: repositories(section),
        audit: is_audit(section),
        exempt: exempt(section),
        allows_in_use,
        in_use_sources: sources(section, allows_in_use),
        age_ms: window_ms(section, "age"),
    };
    if rule.age_ms == 0 && !section.report().has_problems() {
        invalid(section, "age", "must be more than zero");
    }
    rule
}

fn is_audit(rule: &mut Section<'_>) -> bool {
    let mode = rule.parsed("mode", expected("enforce or audit", "audit"), |text| {
        matches!(text, "enforce" | "audit").then_some(text == "audit")
    });
    mode.unwrap_or(false)
}

fn allows(rule: &mut Section<'_>, key: &'static str) -> bool {
    let allows = rule.parsed(key, expected("deny or allow", "allow"), |text| {
        matches!(text, "deny" | "allow").then_some(text == "allow")
    });
    allows.unwrap_or(false)
}

fn exempt(rule: &mut Section<'_>) -> Vec<String> {
    let names = rule.strings("exempt", expected("a list of accounts", "[robot+mirror]"));
    if let Err(reason) = check_accounts(&names) {
        invalid(rule, "exempt", &reason);
    }
    names
}

fn sources(rule: &mut Section<'_>, allows_in_use: bool) -> Vec<String> {
    // An unset template variable must not widen the exemption to every source.
    if rule.entry("sources").is_some() {
        require(rule, "sources", "[production]");
    }
    let names = rule.strings(
        "sources",
        expected("a list of in-use sources", "[production]"),
    );
    if let Err(reason) = check_sources(&names, allows_in_use) {
        invalid(rule, "sources", &reason);
    }
    names
}

fn reason(section: &mut Section<'_>) -> String {
    text(section, "reason", "not reachable", check_text)
}

/// Reads one line of text. YAML's block styles may spread it over several.
fn text(
    section: &mut Section<'_>,
    key: &'static str,
    example: &'static str,
    check: fn(&str) -> Checked,
) -> String {
    let Some(text) = section.string(key, expected("text", example)) else {
        return String::new();
    };
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    if let Err(reason) = check(&text) {
        invalid(section, key, &reason);
    }
    text
}

/// Parses `until`. A date includes the whole day, in UTC.
fn expiry(text: &str) -> Option<u64> {
    let time = match NaiveDate::parse_from_str(text, "%Y-%m-%d") {
        Ok(date) => date.succ_opt()?.and_time(NaiveTime::MIN).and_utc(),
        Err(_) => DateTime::parse_from_rfc3339(text).ok()?.to_utc(),
    };
    let unix_ms = u64::try_from(time.timestamp_millis()).ok()?;
    show_expiry(unix_ms).map(|_| unix_ms)
}

/// The inverse of [`expiry`]. Returns `None` for a time that it cannot read back.
pub(crate) fn show_expiry(unix_ms: u64) -> Option<String> {
    let is_date = unix_ms.is_multiple_of(DAY_MS);
    let last = i64::try_from(unix_ms.checked_sub(is_date.into())?).ok()?;
    let time = DateTime::from_timestamp_millis(last).filter(|it| it.year() <= 9999)?;
    Some(if is_date {
        time.date_naive().to_string()
    } else {
        time.to_rfc3339_opts(SecondsFormat::AutoSi, true)
    })
}

pub(super) fn check_vulnerabilities(rule: &VulnerabilityRule) -> Checked {
    validate::repositories(&rule.repositories)?;
    check_accounts(&rule.exempt)?;
    check_sources(&rule.in_use_sources, rule.allows_in_use)?;
    if !SEVERITIES.contains(&rule.deny.as_str()) {
        return Err(format!("deny must be one of {}", SEVERITIES.join(", ")));
    }
    for scoped in &rule.scoped_allow {
        validate::repositories(&scoped.repositories)
            .map_err(|reason| format!("allow: {reason}"))?;
        if scoped.allowance.is_none() {
            return Err("allow: id is missing".to_owned());
        }
    }
    validate::each("allow", &Vec::from_iter(exceptions(rule)), |(_, entry)| {
        check_id(&entry.id)?;
        show_expiry(entry.expires_at_unix_ms).ok_or("until is missing or out of range")?;
        check_text(&entry.reason)
    })
}

pub(super) fn check_block(rule: &BlockRule) -> Checked {
    let mut patterns = rule.repositories.iter();
    patterns.try_for_each(|it| validate::repository_pattern(it))?;
    check_digest(&rule.digest)?;
    check_text(&rule.reason)
}

pub(super) fn check_minimum_age(rule: &MinimumAgeRule) -> Checked {
    validate::repositories(&rule.repositories)?;
    check_accounts(&rule.exempt)?;
    check_sources(&rule.in_use_sources, rule.allows_in_use)?;
    if rule.age_ms == 0 {
        return Err("age must be more than zero".to_owned());
    }
    Ok(())
}

fn check_accounts(names: &[String]) -> Checked {
    if names.len() > POLICY_RULES_MAX {
        return Err(format!("at most {POLICY_RULES_MAX} accounts can be exempt"));
    }
    names.iter().try_for_each(|name| account(name).map(drop))
}

fn check_sources(names: &[String], allows_in_use: bool) -> Checked {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    if !names.is_empty() && !allows_in_use {
        return Err("sources have no effect without `inuse: allow`".to_owned());
    }
    if names.len() > POLICY_RULES_MAX {
        return Err(format!(
            "a rule can name at most {POLICY_RULES_MAX} sources"
        ));
    }
    if names
        .iter()
        .any(|it| it.is_empty() || !it.chars().all(is_allowed))
    {
        return Err("expected the names of in-use sources, without wildcards".to_owned());
    }
    names.iter().try_for_each(|name| check_text(name))
}

fn check_digest(text: &str) -> Checked {
    let parsed = text.parse::<Digest>();
    parsed.map(drop).map_err(|error| error.to_string())
}

fn check_id(id: &str) -> Checked {
    if id.is_empty() || id.contains([' ', ',', '*']) {
        return Err("expected one ID without wildcards, such as CVE-2099-0001".to_owned());
    }
    check_text(id)
}

fn check_text(text: &str) -> Checked {
    if text.chars().count() > POLICY_TEXT_CHARS_MAX || text.contains(char::is_control) {
        return Err(format!(
            "expected at most {POLICY_TEXT_CHARS_MAX} characters, without control characters"
        ));
    }
    Ok(())
}

pub(super) fn show_vulnerabilities(rule: &VulnerabilityRule) -> Value {
    let allow = exceptions(rule).map(|(repositories, entry)| {
        json!({
            "id": entry.id,
            "repositories": repositories,
            "until": show_expiry(entry.expires_at_unix_ms),
            "reason": present(&entry.reason),
        })
    });
    json!({
        "repositories": rule.repositories,
        "mode": rule.audit.then_some("audit"),
        "exempt": rule.exempt,
        "inuse": rule.allows_in_use.then_some("allow"),
        "sources": Some(&rule.in_use_sources).filter(|it| !it.is_empty()),
        "deny": rule.deny,
        "fixable": rule.only_fixable.then_some(true),
        "unscanned": if rule.allows_unscanned { "allow" } else { "deny" },
        "allow": Vec::from_iter(allow),
    })
}

pub(super) fn show_block(rule: &BlockRule) -> Value {
    json!({
        "repositories": rule.repositories,
        "mode": rule.audit.then_some("audit"),
        "digest": rule.digest,
        "reason": present(&rule.reason),
    })
}

pub(super) fn show_minimum_age(rule: &MinimumAgeRule) -> Value {
    json!({
        "repositories": rule.repositories,
        "mode": rule.audit.then_some("audit"),
        "exempt": rule.exempt,
        "inuse": rule.allows_in_use.then_some("allow"),
        "sources": Some(&rule.in_use_sources).filter(|it| !it.is_empty()),
        "age": window(rule.age_ms),
    })
}

fn present(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}
