//! Decides which of Harbor's names are free in this registry, and which an earlier import took.

use std::collections::{BTreeMap, BTreeSet};

use data_encoding::HEXLOWER;
use roadstead_config::Direction;
use roadstead_config::resources::settings;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Resource};
use roadstead_proto::wildcard;
use sha2::{Digest, Sha256};

use crate::api::Project;

const MARK: &str = "Imported from Harbor (";

/// Whether a name of Harbor's can be used here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Claim {
    /// Nothing here uses the name.
    Free,
    /// A plan of the same Harbor object created the resource.
    Imported,
    /// Something else uses the name, as the text explains.
    InUse(String),
}

/// What this registry has.
#[derive(Debug, Default)]
pub struct Here {
    resources: BTreeMap<Kind, BTreeMap<String, Resource>>,
    /// What uses each first component of a name, or each pattern for one.
    prefixes: BTreeMap<String, String>,
    patterns: BTreeMap<String, String>,
    /// The resource that gives access to each user name.
    members: BTreeMap<String, String>,
    logins: BTreeSet<String>,
}

/// Returns the text that ends the description of an imported resource. It identifies the object in
/// Harbor, and stays the same when Harbor's address changes.
pub(crate) fn mark(what: &str, id: i64, creation_time: &str) -> String {
    let time = creation_time.chars().filter(char::is_ascii_graphic);
    format!(
        "{MARK}{what} {id}, created {})",
        String::from_iter(time.take(40))
    )
}

pub(crate) fn project_mark(project: &Project) -> String {
    mark("project", project.id, &project.creation_time)
}

fn description(resource: &Resource) -> &str {
    match &resource.spec {
        Some(Spec::Project(it)) => &it.description,
        Some(Spec::User(it)) => &it.description,
        Some(Spec::Robot(it)) => &it.description,
        _ => "",
    }
}

pub(crate) fn is_imported(resource: &Resource) -> bool {
    description(resource).contains(MARK)
}

/// Returns the text that follows a mark. It tells one Harbor from another by its time of installation.
pub(crate) fn site(installed: &str) -> String {
    let digest = Sha256::digest(installed);
    format!("[site {}]", HEXLOWER.encode(&digest[..4]))
}

/// Returns whether a plan of this Harbor created the resource.
pub(crate) fn is_from(resource: &Resource, site: &str) -> bool {
    let parts = description(resource).rsplit_once(MARK);
    parts.is_some_and(|(_, rest)| rest.contains(site))
}

impl Here {
    pub(crate) fn add_resource(&mut self, kind: Kind, resource: Resource) {
        let name = &resource.name;
        let is_foreign = !is_imported(&resource);
        match &resource.spec {
            Some(Spec::Project(project)) => {
                self.reserve(name, || format!("the project {name} exists"));
                for member in project.members.iter().filter(|_| is_foreign) {
                    self.members
                        .insert(member.user.clone(), format!("project {name}"));
                }
            }
            Some(Spec::Group(group)) => {
                for member in &group.members {
                    self.members.insert(member.clone(), format!("group {name}"));
                }
            }
            Some(Spec::Robot(robot)) => {
                self.logins.extend(robot.login.clone());
                for grant in robot.grants.iter().filter(|_| is_foreign) {
                    self.reserve(&grant.repository, || {
                        format!("the robot {name} has a grant for it")
                    });
                }
            }
            Some(Spec::Upstream(_)) => self.reserve(name, || format!("the upstream {name} exists")),
            Some(Spec::ReplicationRule(keys)) => {
                let patterns = match settings::rule(name, &keys.json) {
                    Ok(rule) if rule.direction == Direction::Pull => rule.local_targets(),
                    Ok(rule) => {
                        Vec::from_iter(rule.repositories.iter().map(|it| it.as_str().to_owned()))
                    }
                    Err(_) => Vec::new(),
                };
                for pattern in patterns {
                    self.reserve(&pattern, || {
                        format!("the replication rule {name} covers it")
                    });
                }
            }
            _ => {}
        }
        self.resources
            .entry(kind)
            .or_default()
            .insert(name.clone(), resource);
    }

    /// Records a repository, or one in the trash.
    pub(crate) fn add_repository(&mut self, name: &str, is_trash: bool) {
        let place = if is_trash { " in the trash" } else { "" };
        self.reserve(name, || format!("the repository {name} exists{place}"));
    }

    /// A pattern for every name reserves none, as when a team creates a project.
    fn reserve(&mut self, pattern: &str, reason: impl FnOnce() -> String) {
        let first = pattern.split('/').next().unwrap_or_default();
        if !first.contains(['*', '?']) {
            self.prefixes.entry(first.to_owned()).or_insert_with(reason);
        } else if !matches!(first, "*" | "**") {
            self.patterns.entry(first.to_owned()).or_insert_with(reason);
        }
    }

    pub(crate) fn get(&self, kind: Kind, name: &str) -> Option<&Resource> {
        self.resources.get(&kind)?.get(name)
    }

    pub fn all(&self, kind: Kind) -> impl Iterator<Item = &Resource> {
        self.resources
            .get(&kind)
            .into_iter()
            .flat_map(BTreeMap::values)
    }

    /// Decides whether a project of Harbor's may be written here. `--plan` and `--images` both use
    /// this rule.
    ///
    /// The plan gives each project a description that names its ID and creation time in Harbor. A
    /// project here whose description contains that text is [`Claim::Imported`], whatever it holds
    /// by now, so a second run does not conflict with the first. Otherwise the name is
    /// [`Claim::InUse`] if a project, an upstream, a repository, the trash, a replication rule or a
    /// robot's grant has it as its prefix, and [`Claim::Free`] if nothing has.
    ///
    /// Images belong only in an imported project. Copied under a free name, they would have no
    /// members, and would make the name look in use to the next run.
    pub(crate) fn project(&self, project: &Project) -> Claim {
        let (name, mark) = (&project.name, project_mark(project));
        if self
            .get(Kind::Project, name)
            .is_some_and(|it| description(it).contains(&mark))
        {
            return Claim::Imported;
        }
        let mut patterns = self.patterns.iter();
        let pattern = patterns.find(|(pattern, _)| wildcard::matches(pattern, name));
        match self.prefixes.get(name).or(pattern.map(|it| it.1)) {
            Some(reason) => Claim::InUse(reason.clone()),
            None => Claim::Free,
        }
    }

    /// The same rule for a user or a robot. `login` is the name with which it logs in to Harbor.
    pub(crate) fn account(&self, kind: Kind, name: &str, login: &str, mark: &str) -> Claim {
        match self.get(kind, name) {
            Some(found) if description(found).contains(mark) => Claim::Imported,
            Some(_) => Claim::InUse("it exists".to_owned()),
            None if self.logins.contains(login) || self.get(Kind::User, login).is_some() => {
                Claim::InUse("another account logs in with this name".to_owned())
            }
            None => match self.members.get(name).filter(|_| kind == Kind::User) {
                Some(owner) => Claim::InUse(format!("the {owner} has a member of this name")),
                None => Claim::Free,
            },
        }
    }
}
