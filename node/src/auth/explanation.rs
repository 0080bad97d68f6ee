//! Explains what access rules and a robot's grants say about an action.

use std::sync::Arc;

use roadstead_cluster::resources::Snapshot;
use roadstead_proto::rpc::state;

use super::principal::Identity;
use super::robots::{Robot, parse_grant};
use super::rules::Subject;
use super::{Principal, User};
use crate::config::{Action, Grant, Rules};

/// One rule, grant or membership that concerns the repository.
pub(crate) struct Reason {
    pub(crate) is_allowed: bool,
    pub(crate) text: String,
}

pub(crate) struct Question<'a> {
    /// The account, as the reasons name it.
    pub(crate) name: &'a str,
    pub(crate) action: Action,
    pub(crate) repository: &'a str,
}

impl Question<'_> {
    /// `user` is `None` for an anonymous client or a robot.
    pub(crate) fn by_rules(
        &self,
        rules: &Rules,
        user: Option<&User>,
        resources: Option<&Snapshot>,
    ) -> Vec<Reason> {
        let all = rules.list.iter().enumerate();
        let matching = all.filter(|(_, rule)| rule.grant.matches(self.repository));
        let reasons = matching.map(|(index, rule)| {
            let subject = match rules.subject(rule, user, resources) {
                None => {
                    let text = format!("access.rules[{index}] does not apply to {}", self.name);
                    return Reason {
                        is_allowed: false,
                        text,
                    };
                }
                Some(Subject::Everyone) => "to everyone".to_owned(),
                Some(Subject::User("*")) => "to every user".to_owned(),
                Some(Subject::User(name)) => format!("to user {name}"),
                Some(Subject::Group(name)) => format!("to group {name}"),
            };
            self.reason(&format!("access.rules[{index}]"), &rule.grant, &subject)
        });
        reasons.collect()
    }

    /// Returns `None` if a robot's grant is for other repositories.
    pub(crate) fn by_grant(&self, pattern: &str, actions: &[String]) -> Option<Reason> {
        let grant = parse_grant(pattern, actions).ok()?;
        let reason = || self.reason("the robot account", &grant, &format!("in {pattern}"));
        grant.matches(self.repository).then(reason)
    }

    fn reason(&self, source: &str, grant: &Grant, scope: &str) -> Reason {
        let is_allowed = grant.includes(self.action);
        let only = if is_allowed { "" } else { "only " };
        let actions = Vec::from_iter(grant.actions.iter().map(|action| action.as_str()));
        let text = format!("{source} grants {only}{} {scope}", actions.join(", "));
        Reason { is_allowed, text }
    }
}

impl Principal {
    /// The client that an account would be once it has logged in. Use it only to explain access.
    pub(crate) fn assumed(
        user: &User,
        robot: Option<&state::Robot>,
        rules: Option<Arc<Rules>>,
        resources: &Arc<Snapshot>,
    ) -> Self {
        let identity = match robot {
            Some(row) => Identity::Robot(Robot::new(user.name.clone(), row)),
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
