//! The pages for local users and groups.

use std::collections::BTreeSet;

use actix_web::HttpResponse;
use askama::Template;
use roadstead_config::ADMIN_GROUP;
use roadstead_images::browse::Batch;
use roadstead_projects::Rights;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Entry, Group, Kind, User};

use crate::parameters::Options;
use crate::ui::page::confirm::Question;
use crate::ui::page::feedback::{Changed, Feedback};
use crate::ui::{Layout, Visit, WebError};

#[derive(Template)]
#[template(path = "admin/users.html")]
struct UsersPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    page: Accounts,
    /// The group that adds administrators, if the access rules have it.
    admin_group: Option<&'static str>,
}

#[derive(Template)]
#[template(path = "admin/groups.html")]
struct GroupsPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    page: Accounts,
    /// The members that match no account.
    unknown: BTreeSet<String>,
}

/// A list, and the account that its form edits. Version 0 stands for a new one.
struct Accounts {
    all: Batch<Account>,
    edited: Account,
}

/// A user or a group.
#[derive(Default)]
struct Account {
    name: String,
    version: u64,
    /// The configuration key that defines it, which makes it read-only.
    source: String,
    description: String,
    is_disabled: bool,
    members: Vec<String>,
    rights: Rights,
    /// Whether it is a group whose members are administrators.
    makes_admins: bool,
}

impl Account {
    fn state(&self) -> &'static str {
        if self.is_disabled {
            "disabled"
        } else {
            "active"
        }
    }
}

impl From<Entry> for Account {
    fn from(entry: Entry) -> Self {
        let resource = entry.resource.unwrap_or_default();
        let (description, is_disabled, members) = match resource.spec {
            Some(Spec::User(user)) => (user.description, user.is_disabled, Vec::new()),
            Some(Spec::Group(group)) => (group.description, false, group.members),
            _ => Default::default(),
        };
        Self {
            name: resource.name,
            version: entry.version,
            source: entry.source,
            description,
            is_disabled,
            members,
            ..Self::default()
        }
    }
}

pub(super) async fn users(visit: &Visit<'_>) -> Result<HttpResponse, WebError> {
    if let Some(name) = visit.query.given("delete") {
        let question = Question {
            action: "Delete user",
            subject: name,
            consequence: "The user can no longer sign in, and leaves all groups and projects. This cannot be undone. If the configuration file or a resource file names the user, remove the name there too.",
            back: "admin/users",
            ..Question::default()
        };
        return visit.delete(Kind::User, question).await;
    }
    let user = User {
        description: visit.field("description").to_owned(),
        password: visit.form.get("password").unwrap_or_default().to_owned(),
        is_disabled: visit.field("state") == "disabled",
        ..User::default()
    };
    let put = async |name: &str, version| {
        let (resources, principal) = (&visit.web.resources, visit.principal()?);
        let keeps_tokens = visit.field("tokens") == "keep";
        let edited = resources.edit_user(principal, name, user, version, keeps_tokens);
        Ok(edited.await?.warnings)
    };
    let feedback = save(visit, put).await?;
    if feedback.is_done() {
        return Ok(visit.report_on("admin/users", "saved=true"));
    }
    let mut page = load(visit, Kind::User, &feedback).await?;
    for user in &mut page.all.items {
        user.rights = visit.web.resources.rights(visit.principal()?, &user.name)?;
    }
    feedback.render(&UsersPage {
        layout: layout(visit, "Users"),
        page,
        admin_group: (visit.web.resources.is_admin_group(ADMIN_GROUP)).then_some(ADMIN_GROUP),
        feedback: &feedback,
    })
}

pub(super) async fn groups(visit: &Visit<'_>) -> Result<HttpResponse, WebError> {
    if let Some(name) = visit.query.given("delete") {
        let question = Question {
            action: "Delete group",
            subject: name,
            consequence: "Its members lose the roles that they have through it. This cannot be undone.",
            back: "admin/groups",
            ..Question::default()
        };
        return visit.delete(Kind::Group, question).await;
    }
    // Names from a directory may contain spaces and commas.
    let members = visit.field("members").lines().map(str::trim);
    let group = Group {
        description: visit.field("description").to_owned(),
        members: Vec::from_iter(members.filter(|it| !it.is_empty()).map(str::to_owned)),
    };
    let put = async |name: &str, version| visit.put(name, Spec::Group(group), version).await;
    let feedback = save(visit, put).await?;
    if feedback.is_done() {
        return Ok(visit.report_on("admin/groups", "saved=true"));
    }
    let resources = &visit.web.resources;
    let mut page = load(visit, Kind::Group, &feedback).await?;
    if visit.query.given("cursor").is_none() {
        page.all.items.splice(..0, unstored_admin_group(visit)?);
    }
    for group in &mut page.all.items {
        group.makes_admins = resources.is_admin_group(&group.name);
    }
    let members = page.all.items.iter().flat_map(|group| &group.members);
    feedback.render(&GroupsPage {
        layout: layout(visit, "Groups"),
        unknown: resources.unknown_names(Kind::User, members)?,
        page,
        feedback: &feedback,
    })
}

/// An edit returns to the page of the list on which it began.
fn layout(visit: &Visit<'_>, title: &str) -> Layout {
    match visit.query.given("edit") {
        Some(_) => visit.form_layout(title, visit.path),
        None => visit.layout(title),
    }
}

/// Returns the administrators' group as an empty one, until its first edit stores it.
fn unstored_admin_group(visit: &Visit<'_>) -> Result<Option<Account>, WebError> {
    let (resources, name) = (&visit.web.resources, ADMIN_GROUP.to_owned());
    let is_unstored = resources.is_admin_group(&name)
        && !resources.unknown_names(Kind::Group, [&name])?.is_empty();
    Ok(is_unstored.then(|| Account {
        name,
        ..Account::default()
    }))
}

async fn save<'a>(
    visit: &'a Visit<'a>,
    put: impl AsyncFnOnce(&str, u64) -> Changed,
) -> Result<Feedback<'a>, WebError> {
    let edited = visit.query.given("edit");
    let name = edited.unwrap_or(visit.field("name"));
    let change = async { put(name, visit.version()?).await };
    let mut feedback = Feedback::of(visit, change).await?;
    if edited.is_some() {
        feedback.forget_if_stale();
    }
    Ok(feedback)
}

async fn load(
    visit: &Visit<'_>,
    kind: Kind,
    feedback: &Feedback<'_>,
) -> Result<Accounts, WebError> {
    let (web, principal) = (visit.web, visit.principal()?);
    let Batch { items, next } = web.list(principal, kind, "", &visit.query.paging()).await?;
    let mut edited = Account::default();
    if let Some(name) = visit.query.given("edit") {
        edited = match unstored_admin_group(visit)? {
            Some(group) if kind == Kind::Group && group.name == name => group,
            _ => web.resources.get(principal, kind, name).await?.into(),
        };
        edited.version = feedback.next_version(edited.version);
    }
    let items = items.into_iter().map(Account::from).collect();
    Ok(Accounts {
        all: Batch { items, next },
        edited,
    })
}
