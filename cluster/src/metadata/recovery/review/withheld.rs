//! What a pending review withholds, in the form in which requests ask for it.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Member, ProjectRole, Visibility};
use roadstead_proto::rpc::state::Robot;
use roadstead_proto::wildcard;

use super::{Item, parse};
use crate::metadata::accounts::resources::is_within;
use crate::metadata::limits::ROWS_PER_SCAN;
use crate::metadata::recovery::trash;
use crate::metadata::state::keys;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// The repositories that a rule of a policy covers.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Repositories {
    project: Option<String>,
    /// Empty for all.
    patterns: Vec<String>,
}

impl Repositories {
    pub(super) fn new(project: Option<&str>, list: &str) -> Self {
        let patterns = list.split(", ").filter(|pattern| !pattern.is_empty());
        Self {
            project: project.map(str::to_owned),
            patterns: patterns.map(str::to_owned).collect(),
        }
    }

    fn contains(&self, repository: &str) -> bool {
        let matches = |pattern: &String| wildcard::matches_repository(pattern, repository);
        (self.project.as_ref()).is_none_or(|project| is_within(repository, project))
            && (self.patterns.is_empty() || self.patterns.iter().any(matches))
    }
}

/// What a review lists for one project. Each value is that of the latest state.
#[derive(Debug, Default)]
struct Project {
    visibility: BTreeMap<Visibility, Visibility>,
    /// By the member's name, whether it is a group, and the listed role.
    roles: BTreeMap<(String, bool, ProjectRole), ProjectRole>,
}

/// The access and the content that a restore has brought back, and that nobody has accepted yet.
#[derive(Debug, Default)]
pub struct Withheld {
    is_everything: bool,
    has_access: bool,
    has_verdicts: bool,
    logins: BTreeSet<String>,
    passwords: BTreeSet<String>,
    credentials: BTreeSet<String>,
    groups: BTreeMap<String, BTreeSet<String>>,
    projects: BTreeMap<String, Project>,
    nested_projects: BTreeSet<String>,
    /// The patterns and actions of each robot.
    grants: BTreeMap<String, BTreeSet<(String, String)>>,
    exchanges: BTreeSet<(Kind, String)>,
    sources: BTreeSet<String>,
    pulls: BTreeSet<Repositories>,
    tags: BTreeSet<Repositories>,
    blocks: BTreeMap<Option<String>, BTreeSet<String>>,
    images: BTreeMap<String, BTreeSet<String>>,
}

impl Withheld {
    /// Returns `None` if the items of a review withhold nothing.
    pub fn of(items: &[String]) -> Option<Self> {
        let mut withheld = None;
        for item in items.iter().map(|text| parse(text)) {
            if item != Item::Note {
                withheld.get_or_insert_with(Self::default).add(item);
            }
        }
        withheld
    }

    fn add(&mut self, item: Item<'_>) {
        self.has_access |= item < Item::Exchange(Kind::Unspecified, "");
        match item {
            Item::Everything => self.is_everything = true,
            Item::Login(account) => self.logins.extend([account]),
            Item::Password(user) => self.passwords.extend([user.to_owned()]),
            Item::Credential(id) => self.credentials.extend([id.to_owned()]),
            Item::GroupMember { group, user } => {
                let members = self.groups.entry(group.to_owned()).or_default();
                members.insert(user.to_owned());
            }
            Item::Member {
                project,
                is_group,
                name,
                role,
                latest,
            } => {
                let roles = &mut self.projects.entry(project.to_owned()).or_default().roles;
                let known = roles
                    .entry((name.to_owned(), is_group, role))
                    .or_insert(latest);
                *known = latest.min(*known);
            }
            Item::Visibility {
                project,
                visibility,
                latest,
            } => {
                let project = self.projects.entry(project.to_owned()).or_default();
                let known = project.visibility.entry(visibility).or_insert(latest);
                *known = latest.min(*known);
            }
            Item::NestedProject(name) => self.nested_projects.extend([name.to_owned()]),
            Item::Grant {
                robot,
                pattern,
                actions,
            } => {
                let pair = |action: &str| (pattern.to_owned(), action.to_owned());
                let grants = self.grants.entry(robot.to_owned()).or_default();
                grants.extend(actions.split(',').map(pair));
            }
            Item::Exchange(kind, name) => self.exchanges.extend([(kind, name.to_owned())]),
            Item::Source(name) => self.sources.extend([name.to_owned()]),
            Item::Pulls(repositories) => self.pulls.extend([repositories]),
            Item::Tags(repositories) => self.tags.extend([repositories]),
            Item::Verdicts => self.has_verdicts = true,
            Item::Block { project, digest } => {
                let digests = self.blocks.entry(project.map(str::to_owned)).or_default();
                digests.insert(digest.to_owned());
            }
            Item::Image { repository, digest } => {
                let digests = self.images.entry(repository.to_owned()).or_default();
                digests.insert(digest.to_owned());
            }
            Item::Note => {}
        }
    }

    /// Returns whether the review is incomplete, so that only administrators have access.
    pub fn is_everything(&self) -> bool {
        self.is_everything
    }

    /// Returns whether some client has less access than the restored state gives it.
    pub fn has_access(&self) -> bool {
        self.has_access
    }

    /// Returns whether images have older scan verdicts than they had. The review does not name them.
    pub fn has_verdicts(&self) -> bool {
        self.has_verdicts
    }

    /// Returns whether every credential of a user, or of `robot+NAME`, is withheld.
    pub fn has_login(&self, account: &str) -> bool {
        self.logins.contains(account)
    }

    /// Returns whether a user has an earlier password again.
    pub fn has_password(&self, user: &str) -> bool {
        self.passwords.contains(user)
    }

    /// Returns whether a session or a personal token is withheld.
    pub fn has_credential(&self, user: &str, id: &str) -> bool {
        self.has_login(user) || self.credentials.contains(id)
    }

    /// Returns whether a webhook, an upstream or a replication rule must send nothing.
    pub fn has_exchange(&self, kind: Kind, name: &str) -> bool {
        self.is_everything || self.exchanges.contains(&(kind, name.to_owned()))
    }

    /// Returns whether an in-use source must not report.
    pub fn has_source(&self, name: &str) -> bool {
        self.is_everything || self.sources.contains(name)
    }

    /// Returns whether the latest pull gate may have refused images that a repository now admits.
    pub fn has_pulls(&self, repository: &str) -> bool {
        self.pulls.iter().any(|rule| rule.contains(repository))
    }

    /// Returns whether the tags of a repository may have been immutable in the latest state.
    pub fn has_tags(&self, repository: &str) -> bool {
        self.is_everything || self.tags.iter().any(|rule| rule.contains(repository))
    }

    /// Returns the digests that are no longer blocked, by the project whose policy blocked them.
    pub fn blocks(&self) -> &BTreeMap<Option<String>, BTreeSet<String>> {
        &self.blocks
    }

    /// Returns whether some image of any repository is withheld.
    pub fn has_images(&self) -> bool {
        self.is_everything || !self.images.is_empty()
    }

    /// Returns whether [`Self::has_content`] can be true for a repository.
    pub fn has_images_in(&self, repository: &str) -> bool {
        self.is_everything || self.images.contains_key(repository)
    }

    /// Returns whether a manifest or a blob is a listed image, or is only part of such images.
    pub fn has_content(
        &self,
        view: &dyn View,
        repository: &str,
        digest: &str,
    ) -> Result<bool, Fault> {
        let Some(listed) = self.images.get(repository).filter(|_| !self.is_everything) else {
            return Ok(self.is_everything);
        };
        if listed.contains(digest) {
            return Ok(true);
        }
        if !view.any(&keys::references(repository, digest))? {
            // The layers of an image in the trash stay linked for a while.
            return trash::pins(view, repository, digest);
        }
        let (mut pending, mut seen) = (vec![digest.to_owned()], BTreeSet::new());
        while let Some(content) = pending.pop() {
            if view.any(&keys::tags_of(repository, &content))? {
                return Ok(false);
            }
            let (prefix, mut from) = (keys::references(repository, &content), Vec::new());
            loop {
                let page = view.keys(&prefix, &from, ROWS_PER_SCAN)?;
                for parent in page.iter().map(|key| keys::last_part(key)) {
                    if listed.contains(&parent) || !seen.insert(parent.clone()) {
                        continue;
                    }
                    if !view.any(&keys::references(repository, &parent))? {
                        return Ok(false);
                    }
                    pending.push(parent);
                }
                let Some(last) = page.last() else { break };
                from = keys::after(last);
            }
        }
        Ok(true)
    }

    /// Removes the listed actions from a robot's grants. Returns whether the review lists any.
    pub fn narrow_robot(&self, name: &str, robot: &mut Robot) -> bool {
        let Some(listed) = self.grants.get(name) else {
            return false;
        };
        for grant in &mut robot.grants {
            let pattern = &grant.repository;
            (grant.actions).retain(|action| !listed.contains(&(pattern.clone(), action.clone())));
        }
        true
    }

    /// Returns the groups and projects that [`Self::narrow`] changes.
    pub(crate) fn resources(&self) -> impl Iterator<Item = (Kind, &String)> {
        let groups = self.groups.keys().map(|name| (Kind::Group, name));
        groups.chain(self.projects.keys().map(|name| (Kind::Project, name)))
    }

    /// Returns the removed projects whose repositories stay private.
    pub(crate) fn nested_projects(&self) -> &BTreeSet<String> {
        &self.nested_projects
    }

    /// Gives each listed member and visibility its latest value. One that has been changed since
    /// the restore no longer matches the list, and applies.
    pub(crate) fn narrow(&self, name: &str, spec: &mut Spec) {
        match (spec, self.groups.get(name), self.projects.get(name)) {
            (Spec::Group(group), Some(listed), _) => {
                group.members.retain(|user| !listed.contains(user));
            }
            (Spec::Project(project), _, Some(listed)) => {
                let lowest = lowest(project.visibility(), |it| listed.visibility.get(&it));
                project.set_visibility(lowest);
                project.members.retain_mut(|member| listed.narrow(member));
            }
            _ => {}
        }
    }
}

impl Project {
    /// Returns whether the member keeps a role.
    fn narrow(&self, member: &mut Member) -> bool {
        let (name, is_group) = match member.user.as_str() {
            "" => (&member.group, true),
            _ => (&member.user, false),
        };
        let latest = |role| self.roles.get(&(name.clone(), is_group, role));
        let role = lowest(member.role(), latest);
        member.set_role(role);
        role != ProjectRole::Unspecified
    }
}

/// Follows `latest` downward, because the review of an earlier restore may list that value too.
fn lowest<'a, T: Copy + Ord + 'a>(mut value: T, latest: impl Fn(T) -> Option<&'a T>) -> T {
    while let Some(lower) = latest(value).filter(|lower| **lower < value) {
        value = *lower;
    }
    value
}
