//! Pull-through caches. One form sets an upstream, and the project that decides who may pull from it.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_config::resources::{parse_visibility, visibility_name};
use roadstead_projects::ResourceError;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Member, Project, ProjectRole, Resource};
use roadstead_remote::without_quotations;
use serde_json::{Value, json};
use url::Url;

use super::remotes::{self, CA, PASSWORD, Remote, Test, USERNAME};
use crate::console::Console;
use crate::ui::page::confirm::Question;
use crate::ui::page::feedback::{Changed, Feedback};
use crate::ui::page::fields;
use crate::ui::page::fields::{Control, Field, Input};
use crate::ui::{Layout, Visit, WebError};

const PATH: &str = "admin/caches";
const DOCKER_HUB: &str = "https://registry-1.docker.io";

const NAME: &[Field] = &[Field::new("name", "Name", Input::Text)
    .hint("Images are pulled below this name, as in `docker.io/library/alpine`")
    .required()];

const UPSTREAM: &[Field] = &[
    Field::new("remoteurl", "Registry URL", Input::Url).required(),
    USERNAME.hint("Optional. Whoever may pull from the cache gets all that this account can pull"),
    PASSWORD,
    CA,
    Field::new(
        "keepdeleted",
        "Keep tags that the registry deletes",
        Input::Flag,
    )
    .hint("They are served until they are evicted"),
];

const AUDIENCES: &[(&str, &str)] = &[
    ("private", "Only the accounts below"),
    ("internal", "Every user, and the robots below"),
    ("public", "Anyone, without logging in"),
];

const ACCESS: &[Field] = &[
    Field::new("visibility", "Who may pull", Input::Choice(AUDIENCES)),
    Field::new("users", "Users and robots", Input::List).hint("Such as `alice, robot+shop+ci`"),
    Field::new("groups", "Groups", Input::List),
];

#[derive(Template)]
#[template(path = "admin/caches.html")]
struct ListPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    caches: Vec<Row>,
    controls: Vec<Control>,
}

struct Row {
    cache: Remote,
    /// That of its project, if it has one.
    visibility: Option<&'static str>,
    is_failing: bool,
}

#[derive(Template)]
#[template(path = "admin/cache.html")]
struct CachePage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    cache: Remote,
    version: u64,
    project_version: u64,
    controls: Vec<Control>,
    /// The registries for which containerd can use it.
    namespaces: Vec<String>,
    /// This registry's URL, without a final slash.
    url: String,
    is_public: bool,
    /// The projects around its own, whose members may pull too.
    enclosing: Vec<String>,
    failure: Option<String>,
    image: &'a str,
    test: Option<Test>,
}

impl CachePage<'_> {
    /// Returns an image for a command. The test has parsed it, so it is safe in a shell.
    fn example(&self) -> &str {
        match &self.test {
            Some(test) if !test.has_failed() && !self.image.is_empty() => self.image,
            _ if self.cache.text("remoteurl") == DOCKER_HUB => "library/alpine:latest",
            _ => "NAME:TAG",
        }
    }

    fn for_containerd(&self) -> String {
        let host = format!("host.{}", json!(self.url));
        let mut text = format!("[{host}]\n  capabilities = [\"pull\", \"resolve\"]");
        if !self.is_public {
            text += &format!("\n[{host}.header]\n  authorization = \"Basic CREDENTIALS\"");
        }
        text
    }

    fn for_podman(&self, namespace: &str) -> String {
        let mirror = json!(format!("{}/{}", self.layout.host, self.cache.name));
        let mut text = format!(
            "[[registry]]\nlocation = {}\n\n[[registry.mirror]]\nlocation = {mirror}",
            json!(namespace)
        );
        if self.url.starts_with("http:") {
            text += "\ninsecure = true";
        }
        text
    }
}

pub(super) async fn serve(
    visit: &Visit<'_>,
    console: &Console<'_>,
) -> Result<HttpResponse, WebError> {
    if let Some(name) = visit.query.given("delete") {
        let question = Question {
            action: "Delete cache",
            subject: name,
            consequence: "Nothing more is fetched. Its cached images and its project stay, and the name accepts pushes.",
            back: PATH,
            ..Question::default()
        };
        return visit.delete(Kind::Upstream, question).await;
    }
    let caches = remotes::list(visit, Kind::Upstream).await?;
    let edited = visit.query.given("name");
    let mut feedback = match visit.field("action") {
        "test" => Feedback::none(visit),
        _ => Feedback::of(visit, save(visit, edited)).await?,
    };
    let is_accepted = visit.is_post() && feedback.errors.is_empty();
    if let Some(name) = edited.or(is_accepted.then(|| visit.field("name"))) {
        feedback.forget_if_stale();
        return Box::pin(show(visit, console, &feedback, name)).await;
    }
    let snapshot = visit.web.metadata.resources()?;
    let has_hub = caches.iter().any(|it| it.text("remoteurl") == DOCKER_HUB);
    let suggestion = match has_hub {
        true => json!({}),
        false => json!({ "name": "docker.io", "remoteurl": DOCKER_HUB }),
    };
    let controls =
        [NAME, UPSTREAM, ACCESS].map(|it| fields::controls(it, &suggestion, feedback.input()));
    let caches = caches.into_iter().map(|cache| {
        let project = snapshot.project(&cache.name);
        Row {
            visibility: project.map(|it| visibility_name(it.visibility())),
            is_failing: failure(visit, &cache.name).is_some(),
            cache,
        }
    });
    feedback.render(&ListPage {
        layout: visit.layout("Caches"),
        feedback: &feedback,
        caches: caches.collect(),
        controls: controls.into_iter().flatten().collect(),
    })
}

/// Shows one cache. A request that has saved it, or asks for that, also tests it.
async fn show(
    visit: &Visit<'_>,
    console: &Console<'_>,
    feedback: &Feedback<'_>,
    name: &str,
) -> Result<HttpResponse, WebError> {
    let cache = remotes::get(visit, Kind::Upstream, name).await?;
    let (project, project_version) = project(visit, name).await?;
    let upstream_name = upstream_name(name);
    let upstreams = visit.shared.cache.iter().flat_map(|it| it.upstreams());
    let upstreams = upstreams.filter(|upstream| upstream.name() == upstream_name);
    let namespaces = Vec::from_iter(upstreams.flat_map(|upstream| upstream.namespaces));
    let image = match visit.form.get("image") {
        None if cache.text("remoteurl") == DOCKER_HUB => "library/alpine:latest",
        entered => visit.without_host(entered.unwrap_or_default().trim()),
    };
    let mut test = None;
    if visit.is_post() && feedback.errors.is_empty() {
        test = Some(Test::run(console, upstream_name, image).await);
    }
    let mut controls = fields::controls(UPSTREAM, &cache.document, feedback.input());
    controls.extend(fields::controls(
        ACCESS,
        &access(&project),
        feedback.input(),
    ));
    let url = visit.shared.locations.external(visit.request, "");
    let kept = |name: &str, current: u64| {
        let submitted = feedback.input().map(|form| form.text(name).parse());
        submitted.and_then(Result::ok).unwrap_or(current)
    };
    let snapshot = visit.web.metadata.resources()?;
    let enclosing = snapshot.projects_of(name).map(|it| it.0.name().to_owned());
    feedback.render(&CachePage {
        enclosing: enclosing.filter(|project| project != name).collect(),
        failure: failure(visit, name),
        layout: visit.layout(&format!("Cache {name}")),
        feedback,
        version: kept("version", cache.version),
        project_version: kept("project_version", project_version),
        url: url.trim_end_matches('/').to_owned(),
        is_public: visibility_name(project.visibility()) == "public",
        cache,
        controls,
        namespaces,
        image,
        test,
    })
}

/// The cache of `proxy.remoteurl` has no prefix to be named by.
fn upstream_name(name: &str) -> &str {
    if name == "*" { "proxy" } else { name }
}

/// Returns why real pulls from a cache's upstream have failed recently, on any node.
fn failure(visit: &Visit<'_>, name: &str) -> Option<String> {
    let subject = format!("upstream `{}`", upstream_name(name));
    let facts = visit.web.metadata.board().facts();
    let found = facts.current.iter().find(|it| it.key.contains(&subject))?;
    Some(without_quotations(&found.cause).to_owned())
}

/// Returns the project of a cache and its version, which is 0 if there is none.
async fn project(visit: &Visit<'_>, name: &str) -> Result<(Project, u64), WebError> {
    let resources = &visit.web.resources;
    let entry = match resources.get(visit.principal()?, Kind::Project, name).await {
        Err(ResourceError::NotFound(_)) => return Ok((Project::default(), 0)),
        found => found?,
    };
    match entry.resource.and_then(|resource| resource.spec) {
        Some(Spec::Project(project)) => Ok((project, entry.version)),
        _ => Err(WebError::NotFound),
    }
}

/// Returns whether the form shows a member. It leaves all others as they are.
fn is_shown(member: &Member) -> bool {
    let is_one_word = |name: &str| !name.contains(|it: char| it == ',' || it.is_whitespace());
    member.role() == ProjectRole::Guest
        && member.repositories.is_empty()
        && is_one_word(&member.user)
        && is_one_word(&member.group)
}

/// Returns the values of the fields [`ACCESS`].
fn access(project: &Project) -> Value {
    let shown = project.members.iter().filter(|member| is_shown(member));
    let (users, groups): (Vec<_>, Vec<_>) = shown.partition(|member| member.group.is_empty());
    json!({
        "visibility": visibility_name(project.visibility()),
        "users": Vec::from_iter(users.iter().map(|member| &member.user)),
        "groups": Vec::from_iter(groups.iter().map(|member| &member.group)),
    })
}

fn guests(visit: &Visit<'_>) -> Vec<Member> {
    let guest = Member {
        role: ProjectRole::Guest.into(),
        ..Member::default()
    };
    let users = visit.list("users").into_iter().map(|user| Member {
        user,
        ..guest.clone()
    });
    let groups = visit.list("groups").into_iter().map(|group| Member {
        group,
        ..guest.clone()
    });
    users.chain(groups).collect()
}

/// Only one cache can be containerd's mirror of a registry, so a second one is pulled by its name.
fn defaults(visit: &Visit<'_>) -> Value {
    let url = Url::parse(visit.field("remoteurl"));
    let mut others = visit.shared.cache.iter().flat_map(|it| it.upstreams());
    match url {
        Ok(url) if others.any(|it| it.remote.url.authority() == url.authority()) => {
            json!({ "namespaces": [] })
        }
        _ => json!({}),
    }
}

/// Refuses a cache whose project would also give access to pushed images.
fn check_project(visit: &Visit<'_>, name: &str) -> Result<(), WebError> {
    if let Some(cache) = &visit.shared.cache
        && let Some(repository) = cache.uncovered_repository(name)?
    {
        return Err(WebError::Conflict(format!(
            "whoever may pull from the cache could also pull the existing repository \
             {repository}; choose another name, or use `roadstead apply`"
        )));
    }
    Ok(())
}

async fn save(visit: &Visit<'_>, edited: Option<&str>) -> Changed {
    let (upstream, version) = remotes::edit(
        visit,
        Kind::Upstream,
        edited,
        [NAME, UPSTREAM],
        defaults(visit),
    )
    .await?;
    let name = upstream.name.clone();
    let (mut project, project_version) = project(visit, &name).await?;
    if edited.is_none() || project_version == 0 {
        check_project(visit, &name)?;
    }
    if project_version == 0 {
        project.description = format!("Cache of {}", visit.field("remoteurl"));
    }
    if edited.is_some() {
        visit.require_version("project_version", project_version)?;
        project.members.retain(|member| !is_shown(member));
    } else if !project.members.is_empty() {
        return Err(WebError::Conflict(format!(
            "the members of the existing project {name} could pull from the cache; choose another \
             name, or remove them or the project first"
        )));
    }
    for guest in guests(visit) {
        let is_same = |member: &Member| {
            (&member.user, &member.group) == (&guest.user, &guest.group)
                && member.repositories.is_empty()
        };
        if !project.members.iter().any(is_same) {
            project.members.push(guest);
        }
    }
    project.set_visibility(parse_visibility(visit.field("visibility")).unwrap_or_default());
    let project = Resource {
        name,
        spec: Some(Spec::Project(project)),
    };
    visit
        .put_all([(upstream, version), (project, project_version)])
        .await
}
