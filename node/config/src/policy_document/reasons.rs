//! Says why retention removes or keeps a tag.

use roadstead_cluster::retention::Cause;
use roadstead_proto::rpc::policy::{Per, RetentionRule};

use super::render::window;

/// Explains why an untagged image expires under a rule.
pub fn untagged(rule: &RetentionRule) -> String {
    let age = window(rule.untagged_ms).unwrap_or_default();
    format!("untagged and not pulled for {age}")
}

fn slots(rule: &RetentionRule) -> String {
    match (rule.keep_last, rule.orders_by_version, rule.counts_images) {
        (last, true, _) => format!("the highest {last}"),
        (last, false, true) => format!("the last {last} images"),
        (last, false, false) => format!("the last {last}"),
    }
}

/// Names the groups of a rule's `per`, such as `each of the 20 newest groups`.
pub fn grouping(rule: &RetentionRule) -> Option<String> {
    let group = match rule.per() {
        Per::Repository => return None,
        Per::Major => "major version",
        Per::Minor => "minor version",
        Per::Group => "group",
    };
    let first = if rule.orders_by_version {
        "highest"
    } else {
        "newest"
    };
    Some(match rule.keep_groups {
        0 => format!("each {group}"),
        1 => format!("the {first} {group}"),
        count => format!("each of the {count} {first} {group}s"),
    })
}

/// Explains why a tag expires under its rules, by listing the conditions that it does not meet.
pub fn expired(rules: &[RetentionRule]) -> String {
    let reasons = rules.iter().flat_map(|rule| {
        let tags = rule.keep_tags.join(" or ");
        let groups = grouping(rule).map(|it| format!(" of {it}"));
        [
            (rule.keep_last > 0)
                .then(|| format!("not among {}{}", slots(rule), groups.unwrap_or_default())),
            window(rule.keep_pushed_within_ms).map(|it| format!("not pushed within {it}")),
            window(rule.keep_pulled_within_ms).map(|it| format!("not pulled within {it}")),
            (!tags.is_empty()).then(|| format!("not named {tags}")),
        ]
    });
    let reasons = Vec::from_iter(reasons.flatten());
    if reasons.is_empty() {
        "the rule keeps nothing".to_owned()
    } else {
        reasons.join(", ")
    }
}

/// Explains why a tag stays. `rule` is the one that is responsible, if any is.
pub fn kept(cause: &Cause, rule: &RetentionRule) -> String {
    let pulled = || window(rule.keep_pulled_within_ms).unwrap_or_default();
    match cause {
        Cause::Last(group) if group.is_empty() => format!("among {}", slots(rule)),
        Cause::Last(group) => format!("among {} of {group}", slots(rule)),
        Cause::Named => format!("named {}", rule.keep_tags.join(" or ")),
        Cause::Pushed => {
            let window = window(rule.keep_pushed_within_ms).unwrap_or_else(pulled);
            format!("pushed within {window}")
        }
        Cause::Pulled => format!("may have been pulled within {}", pulled()),
        Cause::Immutable => "immutable".to_owned(),
        Cause::Unselected => "no rule selects it".to_owned(),
        Cause::Undated => "its push time is unknown".to_owned(),
        Cause::Unranked => "it has no version or group to order it by".to_owned(),
        Cause::Repushed => "its image was pushed again recently".to_owned(),
        Cause::Protected => "its image is in use, or was restored recently".to_owned(),
        Cause::Alias => "its image is kept under another tag or in an index".to_owned(),
        Cause::Needed => "it belongs to another image".to_owned(),
    }
}
