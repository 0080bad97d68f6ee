//! Where a client may have access, so that listings need not read the rest of the registry.

use roadstead_cluster::metadata::Reach;
use roadstead_config::Action;

use super::projects::role_for;
use crate::Principal;

impl Principal {
    /// Returns ranges that contain every repository for which [`Self::may`] allows the action.
    pub fn reach(&self, action: Action) -> Reach {
        let Some(globs) = self.patterns(action) else {
            return Reach::everything();
        };
        let mut patterns = Vec::from_iter(globs.map(|it| it.as_str().to_owned()));
        let standing = self.standing();
        let Some(standing) = standing.filter(|_| !patterns.iter().any(|it| it.starts_with('*')))
        else {
            return Reach::of(patterns);
        };
        for (entry, project) in standing.resources.projects() {
            let mut memberships = standing.memberships(project);
            if action == Action::Pull && standing.sees(project)
                || memberships.any(|it| it.role() >= role_for(action))
            {
                patterns.extend([entry.name().to_owned(), format!("{}/**", entry.name())]);
            }
        }
        Reach::of(patterns)
    }
}

#[cfg(feature = "testing")]
impl Principal {
    /// Returns a user, or an anonymous client, who has access only through the projects of a state.
    pub fn in_projects(name: Option<&str>, view: &dyn roadstead_cluster::metadata::View) -> Self {
        use std::sync::Arc;

        use super::principal::Identity;

        let rules = roadstead_config::Rules {
            has_anonymous_fallback: false,
            groups: Default::default(),
            list: Vec::new(),
            roles: Vec::new(),
            projects: roadstead_config::projects::Creation {
                users: Vec::new(),
                groups: Vec::new(),
                quota: None,
                limit: 0,
            },
        };
        let resources = roadstead_cluster::resources::Snapshot::default().updated(view);
        Self {
            identity: name.map_or(Identity::Anonymous, |it| {
                Identity::User(crate::User::named(it))
            }),
            rules: Some(Arc::new(rules)),
            resources: Some(Arc::new(resources.expect("a readable state"))),
            ..Self::UNRESTRICTED
        }
    }
}
