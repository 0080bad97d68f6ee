//! The webhooks of a project, with their last deliveries.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_config::WebhookFormat;
use roadstead_config::resources::{from_json, to_json};
use roadstead_images::browse::{Batch, present};
use roadstead_projects::project::problems;
use roadstead_proto::rpc::resources::{Entry, Kind};
use roadstead_webhooks::Rejection;
use serde_json::{Value, json};

use super::Frame;
use crate::parameters::Options;
use crate::ui::page::confirm::Question;
use crate::ui::page::feedback::{Changed, Feedback};
use crate::ui::page::format::{DigestText, Number};
use crate::ui::{Layout, WebError};
use crate::webhooks::{Delivery, Hook};

#[derive(Template)]
#[template(path = "project/webhooks.html")]
struct WebhooksPage<'a> {
    layout: Layout,
    frame: &'a Frame<'a>,
    feedback: &'a Feedback<'a>,
    webhooks: Batch<Webhook>,
    is_suspended: bool,
}

impl WebhooksPage<'_> {
    /// Returns the URL of a form that failed, unless it is a secret.
    fn entered_url(&self) -> &str {
        match WebhookFormat::named(self.feedback.entered("format", "")) {
            Some(format) if format.is_chat() => "",
            _ => self.feedback.entered("url", ""),
        }
    }
}

struct Webhook {
    /// Without the project.
    name: String,
    version: u64,
    url: String,
    format: Option<String>,
    /// The actions and repositories that it is limited to.
    filters: Vec<String>,
    is_signed: bool,
    is_disabled: bool,
    deliveries: Vec<Delivery>,
    rejection: Option<Rejection>,
}

pub(super) async fn serve(frame: &Frame<'_>) -> Result<HttpResponse, WebError> {
    let Frame { visit, project, .. } = frame;
    if let Some(name) = visit.query.given("delete") {
        let question = Question {
            action: "Delete webhook",
            subject: &frame.qualify(name),
            consequence: "Events that have not been delivered yet are dropped.",
            back: &frame.path(),
            ..Question::default()
        };
        return visit.delete(Kind::Webhook, question).await;
    }
    let feedback = Feedback::of(visit, change(frame)).await?;
    if feedback.is_done() {
        return Ok(match visit.field("action") {
            done @ ("test" | "skip") => visit.finish(&frame.path(), done),
            _ => frame.saved().await,
        });
    }
    let (principal, paging) = (visit.principal()?, visit.query.paging());
    let page = visit
        .web
        .list(principal, Kind::Webhook, &project.name, &paging);
    let Batch { items, next } = page.await?;
    let mut webhooks = Vec::new();
    for entry in items {
        let hook = Hook::open(visit.shared, visit.web, principal, entry.name()).await?;
        let (deliveries, rejection) = (hook.deliveries().await?, hook.rejection()?);
        webhooks.push(describe(entry, deliveries, rejection));
    }
    feedback.render(&WebhooksPage {
        layout: frame.layout(),
        frame,
        feedback: &feedback,
        is_suspended: problems::suspension(&visit.web.metadata)?.is_some(),
        webhooks: Batch {
            items: webhooks,
            next,
        },
    })
}

fn describe(entry: Entry, deliveries: Vec<Delivery>, rejection: Option<Rejection>) -> Webhook {
    let resource = entry.resource.unwrap_or_default();
    let document = to_json(&resource);
    let lists = ["actions", "repositories"].map(|key| document[key].as_array());
    let filters = lists.into_iter().flatten().flatten();
    let name = resource.name.rsplit('+').next();
    Webhook {
        name: name.unwrap_or_default().to_owned(),
        version: entry.version,
        url: document["url"].as_str().unwrap_or_default().to_owned(),
        format: document["format"].as_str().map(str::to_owned),
        filters: Vec::from_iter(filters.filter_map(Value::as_str).map(str::to_owned)),
        is_signed: !document["secret"].is_null(),
        is_disabled: document["disabled"] == true,
        deliveries,
        rejection,
    }
}

async fn change(frame: &Frame<'_>) -> Changed {
    let visit = frame.visit;
    let (principal, existing) = (visit.principal()?, frame.qualify(visit.field("webhook")));
    match visit.field("action") {
        "create" => {
            let mut document = json!({
                "kind": "Webhook",
                "name": frame.qualify(visit.field("name")),
                "url": visit.field("url"),
            });
            for key in ["format", "secret"] {
                if let Some(value) = visit.form.given(key) {
                    document[key] = value.into();
                }
            }
            document["ca"] = visit.field("ca").replace("\r\n", "\n").into();
            if let Some(value) = visit.form.given("authorization") {
                document["headers"] = json!({ "Authorization": [value] });
            }
            for key in ["actions", "repositories"] {
                if let Some(list) = present(visit.list(key)) {
                    document[key] = list.into();
                }
            }
            save(frame, &document, 0).await
        }
        action @ ("enable" | "disable") => {
            let entry = visit.web.resources.get(principal, Kind::Webhook, &existing);
            let mut document = to_json(&entry.await?.resource.unwrap_or_default());
            document["disabled"] = (action == "disable").into();
            save(frame, &document, visit.version()?).await
        }
        "test" => {
            let hook = Hook::open(visit.shared, visit.web, principal, &existing).await?;
            hook.test_and_record().await?;
            Ok(Vec::new())
        }
        "skip" => {
            let hook = Hook::open(visit.shared, visit.web, principal, &existing).await?;
            hook.skip_shown(visit.field("position")).await?;
            Ok(Vec::new())
        }
        _ => Err(WebError::BadRequest("unknown action".to_owned())),
    }
}

async fn save(frame: &Frame<'_>, document: &Value, version: u64) -> Changed {
    let resource = from_json(document)?.resource.unwrap_or_default();
    let spec = resource.spec.ok_or(WebError::NotFound)?;
    frame.visit.put(&resource.name, spec, version).await
}
