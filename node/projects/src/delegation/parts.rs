//! The members of a delegated project, as a function of the platform's part and the team's part.
//!
//! The stored `members` are both lists together, and `required_owners` is the platform's. That form
//! needs no new state, and gives every member the higher role.

use roadstead_proto::rpc::resources::{Member, Part, Project, ProjectRole};

/// Both lists are sorted and have no marks, so equal parts compare as equal.
#[derive(Debug, Clone, PartialEq)]
pub struct Parts {
    /// The owners that the platform names.
    pub platform: Vec<Member>,
    pub team: Vec<Member>,
}

pub(crate) fn is_owner(member: &Member) -> bool {
    member.role() == ProjectRole::Owner
}

/// Returns whether a list has an entry for the same user or group, with any role.
pub(crate) fn names(list: &[Member], member: &Member) -> bool {
    list.iter()
        .any(|other| other.user == member.user && other.group == member.group)
}

/// Returns the user or group of an entry.
pub(crate) fn who(member: &Member) -> &str {
    if member.group.is_empty() {
        &member.user
    } else {
        &member.group
    }
}

/// Removes the other entries of each owner, which add nothing.
pub(crate) fn list_owners_once(members: &mut Vec<Member>) {
    let owners = Vec::from_iter(members.iter().filter(|member| is_owner(member)).cloned());
    members.retain(|member| is_owner(member) || !names(&owners, member));
}

fn sort(members: &mut [Member]) {
    members.sort_by(|one, other| {
        let [one, other] = [one, other].map(|member| {
            (
                &member.group,
                &member.user,
                member.role,
                &member.repositories,
            )
        });
        one.cmp(&other)
    });
}

fn canonical(members: impl IntoIterator<Item = Member>) -> Vec<Member> {
    let mut members = Vec::from_iter(members);
    for member in &mut members {
        member.set_part(Part::Unspecified);
    }
    list_owners_once(&mut members);
    sort(&mut members);
    members.dedup();
    members
}

impl Parts {
    pub(crate) fn new(
        platform: impl IntoIterator<Item = Member>,
        team: impl IntoIterator<Item = Member>,
    ) -> Self {
        Self {
            platform: canonical(platform),
            team: canonical(team),
        }
    }

    /// Separates a project, as it is stored or as a response has it.
    pub fn of(project: &Project) -> Self {
        let platform = canonical(project.required_owners.clone());
        let mut team = project.members.clone();
        for owner in &platform {
            let is_copy =
                |member: &Member| is_owner(member) && names(std::slice::from_ref(owner), member);
            if let Some(index) = team.iter().position(is_copy) {
                team.remove(index);
            }
        }
        team.extend(project.covered_members.iter().cloned());
        Self::new(platform, team)
    }

    /// Returns the team's entries for those whom `owners` names.
    pub(crate) fn covered_by<'a>(
        &'a self,
        owners: &'a [Member],
    ) -> impl Iterator<Item = Member> + 'a {
        let covered = self.team.iter().filter(move |member| names(owners, member));
        covered.cloned()
    }

    pub(crate) fn store(self, project: &mut Project) {
        project.members = [self.team, self.platform.clone()].concat();
        project.required_owners = self.platform;
    }

    /// Lists each member once. Owners are marked, so that either party can apply the result without
    /// changing a part. Marks also identify an export, so without an owner the members have them.
    pub(crate) fn show(self, project: &mut Project) {
        let has_owner = self.platform.iter().chain(&self.team).any(is_owner);
        let mut members = Vec::new();
        for mut member in self.team.iter().cloned() {
            if !names(&self.platform, &member) {
                if is_owner(&member) || !has_owner {
                    member.set_part(Part::Team);
                }
                members.push(member);
            }
        }
        for mut owner in self.platform.iter().cloned() {
            if self.team.contains(&owner) {
                owner.set_part(Part::Both);
            } else {
                owner.set_part(Part::Platform);
            }
            members.push(owner);
        }
        sort(&mut members);
        project.members = members;
        project.covered_members = self.covered_by(&self.platform).collect();
        project.required_owners = self.platform;
    }
}
