//! Finds the rules, memberships and grants that give a client a right.

use roadstead_config::{Action, Grant};
use roadstead_proto::rpc::resources::{Member, ProjectRole, Visibility};

use super::principal::Identity;
use super::projects::entitles;
use super::rules;
use super::rules::Subject;
use crate::Principal;

/// What gives a right.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin<'a> {
    Rule { index: usize, pattern: &'a str },
    Membership { project: &'a str, role: ProjectRole },
    Visibility { project: &'a str, value: Visibility },
    Grant { pattern: &'a str },
}

/// To whom an origin gives the right.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience<'a> {
    Everyone,
    AllUsers,
    Group(&'a str),
    Account,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Source<'a> {
    pub origin: Origin<'a>,
    pub audience: Audience<'a>,
}

impl<'a> From<Subject<'a>> for Audience<'a> {
    fn from(subject: Subject<'a>) -> Self {
        match subject {
            Subject::Everyone => Self::Everyone,
            Subject::User("*") => Self::AllUsers,
            Subject::User(_) => Self::Account,
            Subject::Group(name) => Self::Group(name),
        }
    }
}

impl<'a> From<&'a Member> for Audience<'a> {
    fn from(member: &'a Member) -> Self {
        match member.group.as_str() {
            "" => Self::Account,
            name => Self::Group(name),
        }
    }
}

/// The pattern by which a grant allows an action in a repository.
fn allowing_pattern<'a>(grant: &'a Grant, action: Action, repository: &str) -> Option<&'a str> {
    let pattern = grant.pattern_for(repository);
    pattern.filter(|_| grant.includes(action))
}

impl Principal {
    /// Returns every reason for which [`Self::may`] allows an action.
    pub fn sources(&self, action: Action, repository: &str) -> Vec<Source<'_>> {
        let mut sources = Vec::new();
        let mut add = |origin, audience| {
            let source = Source { origin, audience };
            // Both parts of a delegated project can name one owner.
            if !sources.contains(&source) {
                sources.push(source);
            }
        };
        if let Identity::Robot(robot) = &self.identity {
            for grant in &robot.grants {
                if let Some(pattern) = allowing_pattern(grant, action, repository) {
                    add(Origin::Grant { pattern }, Audience::Account);
                }
            }
        }
        let Some(standing) = self.standing() else {
            return sources;
        };
        let (rules, resources) = (standing.rules, standing.resources);
        for (index, rule) in rules.list.iter().enumerate() {
            if let Some(pattern) = allowing_pattern(&rule.grant, action, repository) {
                for subject in rules::subjects(rules, rule, standing.user, Some(resources)) {
                    add(Origin::Rule { index, pattern }, Audience::from(subject));
                }
            }
        }
        for (distance, (entry, settings)) in resources.projects_of(repository).enumerate() {
            let project = entry.name();
            if action == Action::Pull && distance == 0 && standing.sees(settings) {
                let value = settings.visibility();
                let audience = match value {
                    Visibility::Public => Audience::Everyone,
                    Visibility::Internal | Visibility::Private => Audience::AllUsers,
                };
                add(Origin::Visibility { project, value }, audience);
            }
            for member in standing.memberships(settings) {
                if entitles(member, action, repository) {
                    let role = member.role();
                    add(Origin::Membership { project, role }, Audience::from(member));
                }
            }
        }
        sources
    }
}
