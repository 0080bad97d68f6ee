//! Retention rules.
//!
//! In Harbor, each rule keeps something, and the rest of a covered repository is deleted. Here, a tag
//! goes only if a rule selects it and none keeps it. Leaving out one of Harbor's rules would therefore
//! let the others delete what it kept, so a rule without an equivalent keeps all that it might select.

use roadstead_config::policy_document::prune;
use serde_json::{Value, json};

use super::patterns::{Selection, within};
use super::{Planner, Topic};
use crate::settings::{ProjectSettings, Retention, Rule, Selector};

/// What one of Harbor's rules keeps of its selection.
enum Keep {
    Some(Value),
    All,
    Nothing,
    Unknown,
}

fn keep(rule: &Rule) -> Keep {
    let template = rule.template.as_str();
    let number = rule.params[template].as_u64();
    match (template, number.and_then(|it| u16::try_from(it).ok())) {
        ("always", _) => Keep::All,
        ("nothing", _)
        | ("latestPushedK" | "nDaysSinceLastPush" | "nDaysSinceLastPull", Some(0)) => Keep::Nothing,
        ("latestPushedK", Some(count)) => Keep::Some(json!({ "last": count, "count": "images" })),
        ("nDaysSinceLastPush", Some(days)) => {
            Keep::Some(json!({ "pushedwithin": format!("{days}d") }))
        }
        ("nDaysSinceLastPull", Some(days)) => {
            Keep::Some(json!({ "pulledwithin": format!("{days}d") }))
        }
        _ => Keep::Unknown,
    }
}

fn selections(rule: &Rule) -> (Selection, Selection) {
    (
        Selection::of_repositories(rule.repository_selectors()),
        Selection::of_tags(&rule.tag_selectors),
    )
}

/// Returns whether braces contain a slash, other braces or an empty alternative.
fn has_odd_braces(selectors: &[Selector]) -> bool {
    let mut groups = selectors
        .iter()
        .flat_map(|it| it.pattern.split('{').skip(1));
    groups.any(|rest| {
        let inside = rest.split_once('}').map(|it| it.0);
        inside.is_none_or(|it| it.contains('/') || it.split(',').any(str::is_empty))
    })
}

/// Returns the days after which a policy removes whatever was not pulled, if that is all it does.
/// Harbor gives each proxy cache such a policy.
pub(super) fn eviction_days(retention: &Retention) -> Option<u64> {
    let [rule] = &Vec::from_iter(retention.rules.iter().filter(|it| !it.disabled))[..] else {
        return None;
    };
    let everything = |it: &str| Selection::Only(vec![it.to_owned()]);
    let is_eviction = retention.is_scheduled()
        && rule.template == "nDaysSinceLastPull"
        && selections(rule) == (everything("**"), everything("*"));
    rule.params[&rule.template]
        .as_u64()
        .filter(|days| is_eviction && (1..=36_500).contains(days))
}

impl Planner<'_> {
    /// Returns a project's rules, or none if they would remove nothing.
    pub(super) fn retention(&mut self, settings: &ProjectSettings) -> Vec<Value> {
        let (name, retention) = (&settings.project.name, &settings.retention);
        if settings.is_retention_lost {
            let advice = "Harbor did not return a retention policy of their own for these projects, so they keep everything. If they have one, plan again.";
            self.note(Topic::LeftOut, advice, format!("project {name}"));
        }
        if settings.project.is_proxy_cache() || retention.rules.is_empty() {
            return Vec::new();
        }
        let (mut removes_tags, mut rules) = (false, Vec::new());
        for (index, rule) in retention.rules.iter().enumerate() {
            let subject = format!("retention rule {} of project {name}", index + 1);
            if rule.disabled {
                let advice = "These are switched off in Harbor, and are not imported.";
                self.note(Topic::Difference, advice, subject);
                continue;
            }
            let (mut repositories, mut tags) = selections(rule);
            if self.source.has_old_patterns && has_odd_braces(rule.repository_selectors()) {
                repositories = Selection::Unknown;
            }
            if self.source.has_old_patterns && has_odd_braces(&rule.tag_selectors) {
                tags = Selection::Unknown;
            }
            let nothing = Selection::Only(Vec::new());
            let is_known = repositories != Selection::Unknown && tags != Selection::Unknown;
            let (keep, is_removing) = match keep(rule) {
                _ if repositories == nothing || tags == nothing => continue,
                Keep::Nothing => continue,
                Keep::Some(mut keep) if is_known => {
                    // Harbor keeps or deletes an artifact with all its tags.
                    keep["aliases"] = true.into();
                    (keep, true)
                }
                Keep::All if is_known => (json!({ "tags": ["*"] }), false),
                _ => {
                    let advice = "These retention rules have no equivalent. Here they keep every tag that they might select.";
                    self.note(
                        Topic::LeftOut,
                        advice,
                        format!("{subject}: {}", rule.template),
                    );
                    (json!({ "tags": ["*"] }), false)
                }
            };
            let (repositories, mut exclude) = match repositories {
                Selection::Only(patterns) => (within(name, &patterns), Vec::new()),
                Selection::Except(patterns) => {
                    (vec![format!("{name}/**")], within(name, &patterns))
                }
                Selection::Unknown => (vec![format!("{name}/**")], Vec::new()),
            };
            // Harbor's retention never touches ChartMuseum.
            exclude.extend((!settings.charts.is_empty()).then(|| format!("{name}/charts/**")));
            let (tags, except) = match tags {
                Selection::Only(patterns) => (patterns, Vec::new()),
                Selection::Except(patterns) => (Vec::new(), patterns),
                Selection::Unknown => (Vec::new(), Vec::new()),
            };
            removes_tags |= is_removing;
            let mut rule = json!({ "repositories": repositories, "exclude": exclude, "tags": tags, "except": except, "keep": keep });
            // A rule for all tags must not have an empty `tags`.
            prune(&mut rule);
            rules.push(rule);
        }
        let subject = format!("project {name}");
        if !removes_tags {
            let advice = "No retention rule of these projects can be translated to one that removes a tag, so they keep everything. Write new rules.";
            self.note(Topic::LeftOut, advice, subject);
            return Vec::new();
        }
        let advice = "Retention is switched off. After the rules, run `roadstead retention preview --policy preview/PROJECT.yaml`, then uncomment the project's `retention` in rules/projects.yaml and apply that file again. Untagged images stay, and so do tags that no rule selects.";
        self.note(Topic::Difference, advice, &subject);
        if self.source.quotas.get(&settings.project.id) > Some(&0) {
            let advice = "These projects have a quota, which their untagged images will fill. Only if Harbor's retention removes those, add a rule with `untagged: 7d` to the `retention` that you apply.";
            self.note(Topic::Action, advice, &subject);
        }
        if !retention.is_scheduled() {
            let advice = "Harbor runs the retention of these projects only by hand. Once applied here, it runs by itself.";
            self.note(Topic::Difference, advice, subject);
        }
        rules
    }
}
