//! Who may see which usage.

use std::sync::Arc;

use roadstead_auth::Principal;
use roadstead_cluster::metadata::Reach;
use roadstead_cluster::resources::Snapshot;
use roadstead_config::Action;
use roadstead_projects::{Operation, allows};
use roadstead_registry::meter::DAY_MS;

use super::Grouping;

/// The row of the accounts that only an owner or an operator may see. Without it, a repository in use
/// would look unused.
const HIDDEN_ACCOUNTS: &str = "(hidden)";

pub(super) struct Reader {
    principal: Principal,
    resources: Arc<Snapshot>,
    /// True for every role, and for everybody in a registry without access rules.
    pub(super) sees_everything: bool,
}

/// How a repository appears in a report.
pub(super) struct Access {
    pub(super) first_day: u64,
    /// The row that it counts for, or `None` if each account has its own.
    pub(super) group: Option<String>,
}

impl Reader {
    pub(super) fn new(principal: Principal, resources: Arc<Snapshot>) -> Self {
        Self {
            sees_everything: principal.role().is_some() || principal.is_unrestricted(),
            principal,
            resources,
        }
    }

    pub(super) fn reach(&self) -> Reach {
        match self.sees_everything {
            true => Reach::everything(),
            false => self.principal.reach(Action::Pull),
        }
    }

    /// Returns the innermost project around a repository in which the reader may do something.
    fn project(&self, repository: &str, operation: Operation) -> Option<&str> {
        let mut names = self.resources.projects_of(repository).map(|it| it.0.name());
        names.find(|name| allows(&self.principal, operation, Some(name)))
    }

    pub(super) fn sees_project(&self, name: &str) -> bool {
        self.resources.project(name).is_some()
            && allows(&self.principal, Operation::ViewProject, Some(name))
    }

    /// Access through a project does not reach back to an earlier owner of the name.
    fn first_day_in_project(&self, name: &str) -> u64 {
        let projects = self.resources.projects_of(name);
        let created = projects.map(|(entry, _)| entry.created_at_unix_ms).min();
        created.unwrap_or(0) / DAY_MS
    }

    fn first_day(&self, repository: &str) -> Option<u64> {
        if self.sees_everything || (self.principal).may_without_projects(Action::Pull, repository) {
            return Some(0);
        }
        let may_pull = self.principal.may(Action::Pull, repository);
        may_pull.then(|| self.first_day_in_project(repository))
    }

    pub(super) fn access(&self, repository: &str, by: Grouping) -> Option<Access> {
        let mut first_day = self.first_day(repository)?;
        let group = match by {
            Grouping::Repository | Grouping::Day => Some(repository),
            Grouping::Project => {
                let project = self.project(repository, Operation::ViewProject);
                project.or(repository.split('/').next())
            }
            // Whoever may read the audit log learns the same names from it.
            Grouping::Account if allows(&self.principal, Operation::ReadAudit, None) => None,
            Grouping::Account if self.project(repository, Operation::ReadAudit).is_none() => {
                Some(HIDDEN_ACCOUNTS)
            }
            Grouping::Account => {
                first_day = self.first_day_in_project(repository);
                None
            }
        };
        let group = group.map(str::to_owned);
        Some(Access { first_day, group })
    }

    /// Returns the first day on which the reader may see the size of a repository, or of a prefix that
    /// ends with a slash. Sizes are recorded for projects and first components.
    pub(super) fn first_sized_day(&self, name: &str) -> Option<u64> {
        let Some(prefix) = name.strip_suffix('/') else {
            return self.first_day(name);
        };
        if self.sees_everything {
            let is_recorded = !prefix.contains('/') || self.resources.project(prefix).is_some();
            return is_recorded.then_some(0);
        }
        let is_member = allows(&self.principal, Operation::ReadProject, Some(prefix));
        is_member.then(|| self.first_day_in_project(prefix))
    }
}
