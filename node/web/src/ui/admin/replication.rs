//! Replication rules, with their progress.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_cluster::metadata::pair;
use roadstead_proto::rpc::replication::RuleStatus;
use roadstead_proto::rpc::resources::Kind;
use serde_json::json;

use super::remotes::{self, CA, PASSWORD, Remote, Test, USERNAME};
use crate::console::Console;
use crate::ui::page::confirm::Question;
use crate::ui::page::feedback::{Changed, Feedback};
use crate::ui::page::fields;
use crate::ui::page::fields::{Control, Field, Input};
use crate::ui::page::format::Number;
use crate::ui::{Layout, Visit, WebError};

const PATH: &str = "admin/replication";

const NAME: &[Field] = &[Field::new("name", "Name", Input::Text)
    .hint("Such as `to-second-site`")
    .required()];

const DIRECTIONS: &[(&str, &str)] = &[
    ("push", "Push from here to the other registry"),
    ("pull", "Pull from the other registry to here"),
];

/// There is no field for `delete`, so a new rule deletes nothing.
const RULE: &[Field] = &[
    Field::new("direction", "Direction", Input::Choice(DIRECTIONS)),
    Field::new("url", "Registry URL", Input::Url)
        .hint("Such as `https://registry.example.com`")
        .required(),
    USERNAME.hint("An account at the other registry"),
    PASSWORD,
    CA,
    Field::new("repositories", "Repositories", Input::List)
        .hint("Names or patterns at the source, such as `shop/**`. `**` is all of them")
        .required(),
    Field::new("tags", "Tags", Input::List).hint("Such as `v*`. Leave it empty for every tag"),
    Field::new("platforms", "Platforms", Input::List)
        .hint("Such as `linux/amd64`. Leave it empty for every platform"),
    Field::new("except", "Except these tags", Input::List),
    Field::new("versions", "Only these versions", Input::Text).hint("Such as `>=1.20 <2`"),
    Field::new("targetprefix", "Prefix at the target", Input::Text)
        .hint("Such as `west`. Leave it empty to keep the names"),
];

#[derive(Template)]
#[template(path = "admin/replication.html")]
struct ListPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    rules: Vec<Rule>,
    controls: Vec<Control>,
}

#[derive(Template)]
#[template(path = "admin/rule.html")]
struct RulePage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    rule: Rule,
    version: u64,
    controls: Vec<Control>,
    /// The keys that the form does not show, and keeps.
    rest: Option<String>,
    /// Only `roadstead site unpair` deletes the rule of a pair.
    is_of_pair: bool,
    image: &'a str,
    test: Option<Test>,
}

struct Rule {
    remote: Remote,
    progress: RuleStatus,
    /// Whether this registry has a tag that the rule copies.
    has_content: bool,
}

impl Rule {
    async fn new(visit: &Visit<'_>, remote: Remote, all: &[RuleStatus]) -> Result<Self, WebError> {
        let progress = all.iter().find(|status| status.name == remote.name);
        let mut has_content = false;
        if let Some(replicator) = &visit.shared.replicator {
            has_content = replicator.has_content(&remote.name).await?;
        }
        Ok(Self {
            progress: progress.cloned().unwrap_or_default(),
            has_content,
            remote,
        })
    }

    fn is_push(&self) -> bool {
        self.remote.text("direction") == "push"
    }

    fn matches_nothing(&self) -> bool {
        let has_run = self.progress.last_success_unix_ms > 0;
        !self.has_content && (self.is_push() || has_run)
    }

    /// Returns the class and the label of its state.
    fn state(&self) -> (&'static str, &'static str) {
        let (progress, is_manual) = (&self.progress, self.remote.document["manual"] == true);
        match progress.last_success_unix_ms {
            _ if !progress.waiting.is_empty() => ("warn", "Suspended"),
            _ if !progress.last_error.is_empty() => ("bad", "Failing"),
            _ if self.matches_nothing() && self.is_push() => ("warn", "Matches no image"),
            _ if self.matches_nothing() => ("warn", "Nothing copied"),
            _ if !progress.warnings.is_empty() => ("warn", "Incomplete"),
            _ if is_manual => ("plain", "Manual"),
            0 => ("info", "First copy in progress"),
            _ if progress.backlog > 0 || progress.lag_ms > 0 => ("info", "Copying"),
            _ if self.is_push() => ("good", "Up to date"),
            _ => ("good", "Up to date at its last run"),
        }
    }
}

pub(super) async fn serve(
    visit: &Visit<'_>,
    console: &Console<'_>,
) -> Result<HttpResponse, WebError> {
    if let Some(name) = visit.query.given("delete") {
        let question = Question {
            action: "Delete rule",
            subject: name,
            consequence: "Nothing more is copied. The images stay at both registries.",
            back: PATH,
            ..Question::default()
        };
        return visit.delete(Kind::ReplicationRule, question).await;
    }
    let remotes = remotes::list(visit, Kind::ReplicationRule).await?;
    let edited = visit.query.given("name");
    let mut feedback = match (visit.field("action"), edited) {
        ("test", _) => Feedback::none(visit),
        ("run", Some(name)) => match visit.once(console.run_rule(name)).await {
            Ok(_) => return Ok(visit.redirect(&format!("{PATH}?name={name}&started=true"))),
            Err(failure) => Feedback::failed(visit, &failure).without_input(),
        },
        _ => Feedback::of(visit, save(visit, edited)).await?,
    };
    let is_accepted = visit.is_post() && feedback.errors.is_empty();
    if let Some(name) = edited.or(is_accepted.then(|| visit.field("name"))) {
        feedback.forget_if_stale();
        return Box::pin(show(visit, console, &feedback, name)).await;
    }
    let progress = console.rule_progress().await?;
    let mut rules = Vec::new();
    for remote in remotes {
        rules.push(Rule::new(visit, remote, &progress).await?);
    }
    let controls = [NAME, RULE].map(|it| fields::controls(it, &json!({}), feedback.input()));
    feedback.render(&ListPage {
        layout: visit.layout("Replication"),
        feedback: &feedback,
        rules,
        controls: controls.into_iter().flatten().collect(),
    })
}

/// Shows one rule. A request that has saved it, or asks for that, also tests it.
async fn show(
    visit: &Visit<'_>,
    console: &Console<'_>,
    feedback: &Feedback<'_>,
    name: &str,
) -> Result<HttpResponse, WebError> {
    let remote = remotes::get(visit, Kind::ReplicationRule, name).await?;
    let (image, mut test) = (visit.without_host(visit.field("image")), None);
    if visit.is_post() && feedback.errors.is_empty() {
        test = Some(Test::run(console, name, image).await);
    }
    let submitted = feedback.input().and_then(|_| visit.version().ok());
    let pair = visit.web.metadata.read_local(|view| pair::get(view))?;
    feedback.render(&RulePage {
        is_of_pair: pair.is_some_and(|pair| pair.rule == name),
        layout: visit.layout(&format!("Replication rule {name}")),
        feedback,
        version: submitted.unwrap_or(remote.version),
        controls: fields::controls(RULE, &remote.document, feedback.input()),
        rest: fields::unshown(RULE, &remote.document),
        rule: Rule::new(visit, remote, &console.rule_progress().await?).await?,
        image,
        test,
    })
}

async fn save(visit: &Visit<'_>, edited: Option<&str>) -> Changed {
    let saved = remotes::edit(
        visit,
        Kind::ReplicationRule,
        edited,
        [NAME, RULE],
        json!({}),
    )
    .await?;
    visit.put_all([saved]).await
}
