//! The rules of the gate in words. They name no account, and text between backticks is literal.

use roadstead_base::format::{age, count};
use roadstead_proto::rpc::policy::{SignatureRule, VulnerabilityRule};

/// Names the policy of a project, or else that of the registry.
pub fn policy(project: Option<&str>) -> String {
    match project {
        Some(name) => format!("the policy of project {name}"),
        None => "the registry's policy".to_owned(),
    }
}

pub fn patterns<'a>(list: impl IntoIterator<Item = &'a String>) -> String {
    Vec::from_iter(list.into_iter().map(|pattern| format!("`{pattern}`"))).join(", ")
}

/// Says what a rule does with some images.
fn stop(is_audit: bool, which: &str) -> String {
    let effect = if is_audit { "log" } else { "refuse" };
    format!("{effect} pulls of images {which}")
}

pub(super) fn blocklist(is_audit: bool) -> String {
    stop(is_audit, "that contain a blocked digest")
}

pub(super) fn minimum_age(is_audit: bool, age_ms: u64) -> String {
    let which = format!("that arrived less than {} ago", age(age_ms));
    stop(is_audit, &which)
}

pub(super) fn signatures(rule: &SignatureRule) -> String {
    let mut signers = Vec::new();
    if !rule.cosign_keys.is_empty() {
        let keys = count(rule.cosign_keys.len() as u64, "cosign key");
        signers.push(format!("the rule's {keys}"));
    }
    let keyless = rule.cosign_identities.iter();
    signers.extend(keyless.map(|it| format!("`{}` at `{}`", it.subject, it.issuer)));
    if !rule.notation_trust_store.is_empty() {
        let subjects = patterns(&rule.notation_identities);
        signers.push(format!("a trusted Notation certificate for {subjects}"));
    }
    let which = format!("that have no signature from {}", signers.join(", or "));
    stop(rule.audit, &which)
}

pub fn vulnerabilities(rule: &VulnerabilityRule) -> String {
    let fixable = if rule.only_fixable { "fixable " } else { "" };
    let findings = match rule.deny.as_str() {
        "critical" => format!("a {fixable}critical finding"),
        "unknown" => format!("any {fixable}finding"),
        lowest => format!("a {fixable}finding of {lowest} severity or above"),
    };
    let unscanned = match rule.allows_unscanned {
        true => "",
        false => ", or no scan",
    };
    stop(rule.audit, &format!("that have {findings}{unscanned}"))
}
