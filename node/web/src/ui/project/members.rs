//! The members of a project.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_config::ROBOT_PREFIX;
use roadstead_config::resources::{parse_role, role_name};
use roadstead_projects::Operation;
use roadstead_proto::rpc::resources::{Kind, Member, Project, ProjectRole};

use super::Frame;
use crate::ui::page::feedback::Feedback;
use crate::ui::page::format::Number;
use crate::ui::{Layout, Visit, WebError};

/// Each role, and what it adds to the previous one.
const ROLES: [(&str, &str); 4] = [
    ("guest", "Pulls images"),
    ("developer", "Also pushes"),
    ("maintainer", "Also deletes, restores and sets the policy"),
    ("owner", "Also manages members, robots and webhooks"),
];

#[derive(Template)]
#[template(path = "project/members.html")]
struct MembersPage<'a> {
    layout: Layout,
    frame: &'a Frame<'a>,
    feedback: &'a Feedback<'a>,
    rows: Vec<Row>,
    roles: [(&'a str, &'a str); 4],
    version: u64,
    may_change: bool,
    /// The projects around this one that have members.
    enclosing: Vec<&'a str>,
}

struct Row {
    name: String,
    is_group: bool,
    /// Whether it is a robot that no longer exists.
    is_revoked: bool,
    /// Whether no user or group has the name.
    is_unknown: bool,
    /// Whether the platform names this owner of a delegated project.
    is_platforms: bool,
    role: &'static str,
    repositories: Vec<String>,
}

pub(super) async fn serve(frame: &Frame<'_>) -> Result<HttpResponse, WebError> {
    let change = frame.change(|project| {
        edit(frame.visit, project)?;
        if !frame.allows(Operation::ChangeProject) || frame.allows(Operation::Reassign) {
            return Ok(());
        }
        // `Resources` would keep the previous owners, which a form should not report as saved.
        if !project.members.iter().any(is_owner) {
            let message = "the project needs an owner; add another one first";
            return Err(WebError::Conflict(message.to_owned()));
        }
        Ok(())
    });
    let feedback = Feedback::of(frame.visit, change).await?;
    if feedback.is_done()
        || feedback.is_saved() && frame.visit.is_post() && frame.load().await.is_err()
    {
        return Ok(frame.saved().await);
    }
    let (project, version) = frame.load().await?;
    let is_revoked = |member: &Member| {
        member.user.strip_prefix(ROBOT_PREFIX).is_some_and(|name| {
            let row = frame
                .visit
                .web
                .metadata
                .read_rows(|view| roadstead_cluster::read::robot(view, name));
            row.is_ok_and(|it| it.is_none_or(|it| it.created_at_unix_ms != member.robot_unix_ms))
        })
    };
    let (resources, members) = (&frame.visit.web.resources, &project.members);
    let users = resources.unknown_names(Kind::User, members.iter().map(|member| &member.user))?;
    let groups =
        resources.unknown_names(Kind::Group, members.iter().map(|member| &member.group))?;
    let rows = project.members.into_iter().map(|member| Row {
        is_unknown: users.contains(&member.user) || groups.contains(&member.group),
        is_revoked: is_revoked(&member),
        is_platforms: (project.required_owners.iter())
            .any(|owner| owner.user == member.user && owner.group == member.group),
        is_group: !member.group.is_empty(),
        role: role_name(member.role()),
        name: member.user + &member.group,
        repositories: member.repositories,
    });
    let (name, snapshot) = (&frame.project.name, frame.visit.web.metadata.resources()?);
    let projects = snapshot
        .projects_of(name)
        .filter(|it| !it.1.members.is_empty());
    let enclosing = projects.map(|it| it.0.name()).filter(|it| it != name);
    feedback.render(&MembersPage {
        enclosing: enclosing.collect(),
        layout: frame.layout(),
        frame,
        feedback: &feedback,
        rows: rows.collect(),
        roles: ROLES,
        version,
        may_change: frame.allows(Operation::ChangeProject),
    })
}

fn is_owner(member: &Member) -> bool {
    member.role() == ProjectRole::Owner
}

/// A form names a member by its position, which the project's version pins.
fn edit(visit: &Visit<'_>, project: &mut Project) -> Result<(), WebError> {
    let members = &mut project.members;
    let index = visit.field("index").parse::<usize>().ok();
    match (
        visit.field("action"),
        index.filter(|it| *it < members.len()),
    ) {
        ("add", _) => {
            let member = read(visit)?;
            // Adding a member again changes the role.
            members.retain(|it| {
                (&it.user, &it.group, &it.repositories)
                    != (&member.user, &member.group, &member.repositories)
            });
            members.push(member);
        }
        ("change", Some(index)) => members[index].set_role(role(visit)?),
        ("remove", Some(index)) => drop(members.remove(index)),
        _ => return Err(WebError::BadRequest("unknown action".to_owned())),
    }
    Ok(())
}

fn read(visit: &Visit<'_>) -> Result<Member, WebError> {
    let mut member = Member {
        role: role(visit)?.into(),
        repositories: visit.list("repositories"),
        ..Member::default()
    };
    visit.field("name").clone_into(match visit.field("type") {
        "group" => &mut member.group,
        _ => &mut member.user,
    });
    Ok(member)
}

fn role(visit: &Visit<'_>) -> Result<ProjectRole, WebError> {
    parse_role(visit.field("role")).ok_or_else(|| WebError::BadRequest("choose a role".to_owned()))
}
