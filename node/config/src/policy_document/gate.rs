//! The `vulnerabilities`, `blocklist` and `minimumage` sections.

use chrono::{DateTime, Datelike, NaiveDate, NaiveTime, SecondsFormat};
use roadstead_proto::rpc::policy::{
    Allowance, BlockRule, MinimumAgeRule, ScopedAllowance, VulnerabilityRule,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Window;
use super::validate::{self, SEVERITIES};
use crate::reading::form::message_form;
use crate::reading::{As, choice, form, text_form};

const DAY_MS: u64 = 86_400_000;

/// Declares a rule that has exemptions, from its other keys.
macro_rules! exempting_rule {
    ($name:ident, $message:literal, { $($keys:tt)* }) => {
        #[derive(Deserialize, Serialize, JsonSchema)]
        #[serde(remote = $message)]
        pub(crate) struct $name {
            /// Repository patterns.
            #[schemars(extend("need" = "required"))]
            repositories: Vec<String>,
            #[serde(rename = "mode", with = "As::<Mode>")]
            audit: bool,
            /// Accounts to which the rule does not apply.
            exempt: Vec<String>,
            /// `allow` exempts images that have started.
            #[serde(rename = "inuse", with = "As::<Allows>")]
            allows_in_use: bool,
            /// The in-use sources for `inuse`; all by default.
            #[serde(rename = "sources")]
            #[schemars(extend("need" = "nonempty"))]
            in_use_sources: Vec<String>,
            $($keys)*
        }
    };
}

exempting_rule!(Vulnerabilities, "VulnerabilityRule", {
    /// The lowest denied severity.
    #[schemars(extend("enum" = SEVERITIES, "ignores_case" = true))]
    deny: String,
    /// Count only findings that have a fix.
    #[serde(rename = "fixable")]
    only_fixable: bool,
    /// `allow` serves images that have no scan.
    #[serde(rename = "unscanned", with = "As::<Allows>")]
    #[schemars(extend("is_always_shown" = true))]
    allows_unscanned: bool,
    // A file has one list for both fields; see `sort_exceptions`.
    #[serde(rename = "allow", with = "As::<Vec<Exception>>")]
    scoped_allow: Vec<ScopedAllowance>,
    #[serde(skip)]
    allow: Vec<Allowance>,
});

#[derive(Deserialize, JsonSchema)]
pub(crate) struct ExceptionKeys {
    /// The ID of a vulnerability or an advisory.
    id: String,
    /// The last day on which it is ignored, or a time.
    #[serde(with = "As::<Until>")]
    until: String,
    /// Where it is ignored; by default, in the whole rule.
    #[schemars(extend("need" = "nonempty"))]
    repositories: Vec<String>,
    /// Why the entry exists.
    #[schemars(extend("default" = ""))]
    reason: String,
}

text_form!(Until => String, "a date or an RFC 3339 time, for example 2027-03-01", |text| {
    expiry(text).map(|_| text.to_owned())
});

form!(
    Exception: ExceptionKeys => ScopedAllowance,
    |ExceptionKeys { id, until, repositories, reason }| {
        let entry = exception(id.trim(), &until, &reason).map_err(|it| format!("is invalid: {it}"))?;
        Ok(ScopedAllowance { repositories, allowance: Some(entry) })
    },
    |ScopedAllowance { repositories, allowance }| {
        let Allowance { id, expires_at_unix_ms, reason } = allowance.clone().unwrap_or_default();
        let until = show_expiry(expires_at_unix_ms);
        json!({ "id": id, "until": until, "repositories": repositories, "reason": reason })
    },
);

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(remote = "BlockRule")]
pub(crate) struct Block {
    // An unset template variable must not widen the entry to every repository.
    /// Repository patterns; all by default.
    #[schemars(extend("need" = "nonempty"))]
    repositories: Vec<String>,
    #[serde(rename = "mode", with = "As::<Mode>")]
    audit: bool,
    /// The digest of a manifest or blob.
    #[serde(with = "As::<OneLine>")]
    digest: String,
    /// Why the entry exists.
    #[serde(with = "As::<OneLine>")]
    #[schemars(extend("default" = ""))]
    reason: String,
}

exempting_rule!(MinimumAge, "MinimumAgeRule", {
    /// How long the registry must have known a digest.
    #[serde(rename = "age", with = "As::<Window>")]
    #[schemars(extend("need" = "required"))]
    age_ms: u64,
});

message_form! { Vulnerabilities => VulnerabilityRule, Block => BlockRule, MinimumAge => MinimumAgeRule }

choice!(
    /// `enforce` denies pulls; `audit` only logs them.
    #[schemars(extend("default" = "enforce"))]
    Mode => bool { "enforce" => false, "audit" => true }
);
choice!(#[schemars(extend("default" = "deny"))] Allows => bool { "deny" => false, "allow" => true });

form!(OneLine: String => String, |text| Ok(one_line(&text)), |text| text.as_str().into());

/// YAML's block styles may spread a text over several lines.
fn one_line(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

/// Moves the entries that apply to the whole rule to their own field.
pub(super) fn sort_exceptions(rule: &mut VulnerabilityRule) {
    let unscoped = (rule.scoped_allow).extract_if(.., |it| it.repositories.is_empty());
    rule.allow = unscoped.filter_map(|it| it.allowance).collect();
}

/// The inverse of [`sort_exceptions`].
pub(super) fn join_exceptions(rule: &mut VulnerabilityRule) {
    let unscoped = rule.allow.drain(..).map(|entry| ScopedAllowance {
        repositories: Vec::new(),
        allowance: Some(entry),
    });
    rule.scoped_allow.splice(..0, unscoped);
}

/// Adds an `allow` entry. Without `repositories`, it applies to the whole rule.
pub fn push_exception(rule: &mut VulnerabilityRule, repositories: Vec<String>, entry: Allowance) {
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
pub fn exceptions(rule: &VulnerabilityRule) -> impl Iterator<Item = (&[String], &Allowance)> {
    let everywhere = rule.allow.iter().map(|entry| (&[][..], entry));
    let scoped = rule
        .scoped_allow
        .iter()
        .filter_map(|scoped| Some((scoped.repositories.as_slice(), scoped.allowance.as_ref()?)));
    everywhere.chain(scoped)
}

/// Makes an `allow` entry from the fields of a file or a form.
pub fn exception(id: &str, until: &str, reason: &str) -> Result<Allowance, String> {
    let reason = one_line(reason);
    validate::id(id)?;
    validate::text(&reason).map_err(|problem| format!("the reason is invalid: {problem}"))?;
    Ok(Allowance {
        id: id.to_owned(),
        expires_at_unix_ms: expiry(until)
            .ok_or("the last day must be a date, such as 2027-03-01")?,
        reason,
    })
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
pub fn show_expiry(unix_ms: u64) -> Option<String> {
    let is_date = unix_ms.is_multiple_of(DAY_MS);
    let last = i64::try_from(unix_ms.checked_sub(is_date.into())?).ok()?;
    let time = DateTime::from_timestamp_millis(last).filter(|it| it.year() <= 9999)?;
    Some(if is_date {
        time.date_naive().to_string()
    } else {
        time.to_rfc3339_opts(SecondsFormat::AutoSi, true)
    })
}
