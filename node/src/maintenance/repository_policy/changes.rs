//! Describes a change of the policy document for the audit log.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_proto::rpc::policy::Policy;
use serde_json::Value;

use crate::config::policy_document::to_json;

/// The rules that differ, as ` -SECTION=RULE` and ` +SECTION=RULE`. Removals come first, because a
/// long description is cut off.
pub(crate) fn describe(before: &Policy, after: &Policy) -> String {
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

/// The rules that are also among `others`, in order.
fn kept<'a>(rules: &'a [String], others: &'a [String]) -> impl Iterator<Item = &'a String> {
    let others: BTreeSet<_> = others.iter().collect();
    rules.iter().filter(move |rule| others.contains(rule))
}

/// The rules of each section, as JSON.
fn sections(policy: &Policy) -> BTreeMap<String, Vec<String>> {
    let document = to_json(policy);
    let sections = document.as_object().into_iter().flatten();
    let rules = |value: &Value| match value {
        Value::Array(rules) => rules.iter().map(Value::to_string).collect(),
        other => vec![other.to_string()],
    };
    sections
        .map(|(name, value)| (name.clone(), rules(value)))
        .collect()
}
