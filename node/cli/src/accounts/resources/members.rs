//! `add-member` and `remove-member`: edit the members of a project or a group.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use roadstead_config::resources::parse_role;
use roadstead_config::sign_in::Namespace;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Member, ProjectRole, Resource};

use super::{Effects, edit, report};
use crate::connection::remote::{CliError, EXIT_CODES, Options};

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Arguments<C: Subcommand> {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    command: C,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ProjectCommand {
    /// Give users or groups a role in a project, or change the role that they have.
    AddMember {
        #[command(flatten)]
        members: ProjectMembers,
        /// A guest pulls, a developer also pushes, a maintainer also deletes, and an owner also
        /// manages access.
        #[arg(long, value_parser = role_parser())]
        role: ProjectRole,
        /// Give the role only in these repositories, such as 'shop/sdk/**'. Repeatable.
        #[arg(long = "repository", value_name = "PATTERN")]
        repositories: Vec<String>,
    },
    /// Remove users or groups from a project, with all their roles in it.
    RemoveMember(ProjectMembers),
}

#[derive(Debug, Subcommand)]
pub(crate) enum GroupCommand {
    /// Add users to a group.
    AddMember(GroupMembers),
    /// Remove users from a group.
    RemoveMember(GroupMembers),
}

#[derive(Debug, Args)]
pub(crate) struct ProjectMembers {
    /// Project name.
    project: String,
    /// User name, such as alice, oidc:bob@example.com or robot+shop+ci.
    #[arg(value_name = "USER", required_unless_present = "groups")]
    users: Vec<String>,
    /// Group name, such as developers or ldap:developers. Repeatable.
    #[arg(long = "group", value_name = "GROUP")]
    groups: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct GroupMembers {
    /// Group name.
    group: String,
    /// User name, such as alice or ldap:bob.
    #[arg(value_name = "USER", required = true)]
    users: Vec<String>,
}

fn role_parser() -> impl TypedValueParser<Value = ProjectRole> {
    PossibleValuesParser::new(["guest", "developer", "maintainer", "owner"])
        .map(|name| parse_role(&name).unwrap_or_default())
}

/// Returns members without a role, named as the node stores them.
fn named(users: &[String], groups: &[String]) -> Vec<Member> {
    let users = users.iter().map(|name| Member {
        user: Namespace::canonical(name),
        ..Member::default()
    });
    let groups = groups.iter().map(|name| Member {
        group: Namespace::canonical(name),
        ..Member::default()
    });
    users.chain(groups).collect()
}

#[derive(Debug)]
enum Edit {
    Add(Vec<Member>),
    Remove(Vec<Member>),
}

impl Edit {
    fn apply(&self, members: &mut Vec<Member>) -> Result<(), CliError> {
        let is_same =
            |one: &Member, other: &Member| one.user == other.user && one.group == other.group;
        match self {
            Self::Add(added) => {
                for new in added {
                    let is_replaced =
                        |it: &Member| is_same(it, new) && it.repositories == new.repositories;
                    if !members.iter().any(is_replaced) {
                        members.push(new.clone());
                    }
                    // The entry keeps its position, and its part in a delegated project.
                    for member in members.iter_mut().filter(|it| is_replaced(it)) {
                        member.role = new.role;
                    }
                }
            }
            Self::Remove(removed) => {
                let is_absent = |it: &&Member| !members.iter().any(|member| is_same(member, it));
                if let Some(Member { user, group, .. }) = removed.iter().find(is_absent) {
                    let what = if group.is_empty() { "user" } else { "group" };
                    return Err(CliError::not_found(format!(
                        "{what} {user}{group} is not a member, so nothing was changed"
                    )));
                }
                members.retain(|member| !removed.iter().any(|it| is_same(member, it)));
            }
        }
        Ok(())
    }

    /// Edits a resource, and returns whether that takes the last owner from a project.
    fn apply_to(&self, spec: &mut Spec) -> Result<bool, CliError> {
        let has_owner =
            |members: &[Member]| members.iter().any(|it| it.role() == ProjectRole::Owner);
        match spec {
            Spec::Project(project) => {
                let had_owner = has_owner(&project.members);
                self.apply(&mut project.members)?;
                Ok(had_owner && !has_owner(&project.members))
            }
            Spec::Group(group) => {
                let mut members = named(&group.members, &[]);
                self.apply(&mut members)?;
                group.members = members.into_iter().map(|member| member.user).collect();
                Ok(false)
            }
            _ => Ok(false),
        }
    }
}

pub(crate) async fn project(arguments: Arguments<ProjectCommand>) -> Result<(), CliError> {
    let (name, edit) = match arguments.command {
        ProjectCommand::AddMember {
            members,
            role,
            repositories,
        } => {
            let mut added = named(&members.users, &members.groups);
            for member in &mut added {
                member.set_role(role);
                member.repositories.clone_from(&repositories);
            }
            (members.project, Edit::Add(added))
        }
        ProjectCommand::RemoveMember(members) => {
            let removed = named(&members.users, &members.groups);
            (members.project, Edit::Remove(removed))
        }
    };
    run(&arguments.options, Kind::Project, &name, &edit).await
}

pub(crate) async fn group(arguments: Arguments<GroupCommand>) -> Result<(), CliError> {
    let (name, edit) = match arguments.command {
        GroupCommand::AddMember(it) => (it.group, Edit::Add(named(&it.users, &[]))),
        GroupCommand::RemoveMember(it) => (it.group, Edit::Remove(named(&it.users, &[]))),
    };
    run(&arguments.options, Kind::Group, &name, &edit).await
}

async fn run(options: &Options, kind: Kind, name: &str, change: &Edit) -> Result<(), CliError> {
    let node = options.connect().await?;
    let edited = async |mut resource: Resource| {
        // The node would keep the previous owners, and still make the rest of the edit.
        if let Some(spec) = &mut resource.spec
            && change.apply_to(spec)?
            && node.identity().await?.role != "admin"
        {
            return Err(CliError::refused(format!(
                "project {name} needs an owner; add another one first"
            )));
        }
        Ok(edit::document_of(resource))
    };
    let results = edit::edit(&node, kind, name, edited).await?;
    report(options.output, &results, Effects::default(), false)
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::resources::{Part, Project};

    use super::*;

    fn user(name: &str, role: ProjectRole, repositories: &[&str]) -> Member {
        Member {
            user: name.to_owned(),
            role: role.into(),
            repositories: repositories.iter().map(|it| (*it).to_owned()).collect(),
            ..Member::default()
        }
    }

    #[test]
    fn adding_again_changes_only_the_role_in_the_same_repositories() {
        let marked = |role| Member {
            part: Part::Team.into(),
            ..user("ann", role, &[])
        };
        let limited = user("ann", ProjectRole::Maintainer, &["shop/sdk/**"]);
        let mut members = vec![marked(ProjectRole::Guest), limited.clone()];
        let edit = Edit::Add(vec![user("ann", ProjectRole::Developer, &[])]);
        edit.apply(&mut members).unwrap();
        assert_eq!(members, [marked(ProjectRole::Developer), limited]);
    }

    #[test]
    fn removing_takes_every_role_but_spares_a_group_of_the_same_name() {
        let name = ["ldap:Ann".to_owned()];
        let mut members = named(&[], &name);
        members.push(user("ldap:ann", ProjectRole::Guest, &[]));
        members.push(user("ldap:ann", ProjectRole::Developer, &["shop/sdk/**"]));
        let edit = Edit::Remove(named(&name, &[]));
        edit.apply(&mut members).unwrap();
        assert_eq!(members, named(&[], &name));
        assert!(edit.apply(&mut members).unwrap_err().is_not_found());
    }

    #[test]
    fn the_loss_of_the_last_owner_is_reported() {
        let owners = ["ann", "bob"].map(|name| user(name, ProjectRole::Owner, &[]));
        let mut spec = Spec::Project(Project {
            members: owners.to_vec(),
            ..Project::default()
        });
        let lost = ["ann", "bob", "cy"].map(|name| {
            let edit = Edit::Add(vec![user(name, ProjectRole::Guest, &[])]);
            edit.apply_to(&mut spec).unwrap()
        });
        assert_eq!(lost, [false, true, false]);
    }
}
