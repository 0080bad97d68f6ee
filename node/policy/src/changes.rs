//! Describes a change of the policy document for the audit log.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_config::policy_document::{exceptions, separate_exceptions, to_json};
use roadstead_proto::rpc::policy::Policy;
use serde_json::Value;

/// The rules that differ, as ` -SECTION=RULE` and ` +SECTION=RULE`. Removals come first, because a
/// long description is cut off.
pub fn describe(before: &Policy, after: &Policy) -> String {
    let (before, after) = (sections(before), sections(after));
    let mut text = String::new();
    for (sign, these, others) in [('-', &before, &after), ('+', &after, &before)] {
        for (section, rules) in these {
            let others: BTreeSet<_> = others.get(section).into_iter().flatten().collect();
            for rule in rules.iter().filter(|rule| !others.contains(rule)) {
                text += &format!(" {sign}{section}={rule}");
            }
        }
    }
    for (section, rules) in &after {
        let earlier = before.get(section).map_or(&[][..], Vec::as_slice);
        if !kept(earlier, rules).eq(kept(rules, earlier)) {
            text += &format!(" reordered={section}");
        }
    }
    text
}

/// Warns of the valid exceptions that a document removes, such as those that were added in the web UI.
pub fn lost_exceptions(before: &Policy, after: &Policy, now_unix_ms: u64) -> Vec<String> {
    let valid = |policy: &Policy| {
        let entries = policy.vulnerabilities.iter().flat_map(exceptions);
        let entries = entries.filter(|(_, entry)| now_unix_ms < entry.expires_at_unix_ms);
        BTreeSet::from_iter(entries.map(|(scope, entry)| match scope {
            [] => entry.id.to_ascii_uppercase(),
            _ => format!("{} in {}", entry.id.to_ascii_uppercase(), scope.join(", ")),
        }))
    };
    let (before, after) = (valid(before), valid(after));
    let lost = before.difference(&after);
    Vec::from_iter(lost.map(|exception| format!("this removes the exception for {exception}")))
}

/// The rules that are also among `others`, in order.
fn kept<'a>(rules: &'a [String], others: &'a [String]) -> impl Iterator<Item = &'a String> {
    let others: BTreeSet<_> = others.iter().collect();
    rules.iter().filter(move |rule| others.contains(rule))
}

/// The rules of each section, as JSON.
fn sections(policy: &Policy) -> BTreeMap<String, Vec<String>> {
    let mut document = to_json(policy);
    separate_exceptions(&mut document);
    let sections = document.as_object().into_iter().flatten();
    let rules = |value: &Value| match value {
        Value::Array(rules) => rules.iter().map(Value::to_string).collect(),
        other => vec![other.to_string()],
    };
    sections
        .map(|(name, value)| (name.clone(), rules(value)))
        .collect()
}
