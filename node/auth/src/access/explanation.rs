//! Explains what access rules and a robot's grants say about an action.

use std::sync::Arc;

use roadstead_cluster::resources::Snapshot;
use roadstead_config::{Action, Grant, ROBOT_PREFIX, Rule, Rules};
use roadstead_proto::rpc::state;

use super::principal::Identity;
use super::rules;
use super::rules::Subject;
use crate::accounts::robots::{Robot, parse_grant};
use crate::{Principal, User};

/// Users and groups of a rule that a sentence names.
const SUBJECTS_NAMED_MAX: usize = 5;

/// One rule, grant or membership that concerns the repository.
pub struct Reason {
    pub is_allowed: bool,
    /// Names a rule by its key in the configuration file.
    pub text: String,
    /// The same for a page, which describes a rule instead.
    pub words: String,
}

impl Reason {
    pub fn new(is_allowed: bool, text: String) -> Self {
        Self {
            is_allowed,
            words: text.clone(),
            text,
        }
    }
}

pub struct Question<'a> {
    /// The account, as the reasons name it.
    pub name: &'a str,
    pub action: Action,
    pub repository: &'a str,
}

impl Question<'_> {
    /// `user` is `None` for an anonymous client or a robot.
    pub fn by_rules(
        &self,
        rules: &Rules,
        user: Option<&User>,
        resources: Option<&Snapshot>,
    ) -> Vec<Reason> {
        let all = rules.list.iter().enumerate();
        let matching = all.filter(|(_, rule)| rule.grant.matches(self.repository));
        let reasons = matching.map(|(index, rule)| {
            let key = format!("access.rules[{index}]");
            let pattern = rule.grant.pattern_for(self.repository).unwrap_or_default();
            let title = format!("the access rule for `{pattern}`");
            let subject = match rules::subject(rules, rule, user, resources) {
                None => {
                    let (name, others) = (self.name, subjects_of(rule));
                    return Reason {
                        is_allowed: false,
                        text: format!("{key} does not apply to {name}"),
                        words: format!("{title} does not apply to {name}: it is for {others}"),
                    };
                }
                Some(Subject::Everyone) => "everyone".to_owned(),
                Some(Subject::User(name)) => show_user(name),
                Some(Subject::Group(name)) => format!("group {name}"),
            };
            let effect = format!("{} to {subject}", self.effect(&rule.grant));
            Reason {
                is_allowed: rule.grant.includes(self.action),
                text: format!("{key} {effect}"),
                words: format!("{title} {effect}"),
            }
        });
        reasons.collect()
    }

    /// Returns `None` if a robot's grant is for other repositories.
    pub fn by_grant(&self, pattern: &str, actions: &[String]) -> Option<Reason> {
        let grant = parse_grant(pattern, actions).ok()?;
        let text = format!("the robot account {} in {pattern}", self.effect(&grant));
        let reason = Reason::new(grant.includes(self.action), text);
        grant.matches(self.repository).then_some(reason)
    }

    fn effect(&self, grant: &Grant) -> String {
        let only = if grant.includes(self.action) {
            ""
        } else {
            "only "
        };
        let actions = Vec::from_iter(grant.actions.iter().map(|action| action.as_str()));
        format!("grants {only}{}", actions.join(", "))
    }
}

fn show_user(name: &str) -> String {
    match name {
        "*" => "every user".to_owned(),
        name => format!("user {name}"),
    }
}

/// Names the first users and groups of a rule.
fn subjects_of(rule: &Rule) -> String {
    let users = rule.users.iter().map(|name| show_user(name));
    let groups = rule.groups.iter().map(|name| format!("group {name}"));
    let named = Vec::from_iter(users.chain(groups).take(SUBJECTS_NAMED_MAX));
    match rule.users.len() + rule.groups.len() - named.len() {
        0 if named.is_empty() => "nobody".to_owned(),
        0 => named.join(", "),
        others => format!("{} and {others} more", named.join(", ")),
    }
}

impl Principal {
    /// The client that an account would be once it has logged in. Use it only to explain access.
    pub fn assumed(
        user: &User,
        robot: Option<&state::Robot>,
        rules: Option<Arc<Rules>>,
        resources: &Arc<Snapshot>,
    ) -> Self {
        let identity = match robot {
            Some(row) => {
                let mut row = row.clone();
                if let Some(withheld) = resources.withheld() {
                    withheld.narrow_robot(user.name.trim_start_matches(ROBOT_PREFIX), &mut row);
                }
                Identity::Robot(Robot::new(user.name.clone(), &row))
            }
            None if user.name.is_empty() => Identity::Anonymous,
            None => Identity::User(Arc::new(user.clone())),
        };
        Self {
            identity,
            rules,
            ..Self::UNRESTRICTED
        }
        .with_resources(resources)
    }
}
