//! The page of all webhooks and replication rules.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_config::Role;
use roadstead_webhooks::Rejection;

use crate::console::{Console, Queue};
use crate::ui::page::feedback::{Changed, Feedback};
use crate::ui::page::format::Number;
use crate::ui::{Layout, Visit, WebError};
use crate::webhooks::Hook;

#[derive(Template)]
#[template(path = "admin/delivery.html")]
struct DeliveryPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    /// A title, the configuration key and the queues.
    sections: [(&'static str, &'static str, Vec<Row>); 2],
}

struct Row {
    queue: Queue,
    /// Whether it is a webhook that the visitor may test.
    is_operable: bool,
    rejection: Option<Rejection>,
}

impl From<Queue> for Row {
    fn from(queue: Queue) -> Self {
        Self {
            queue,
            is_operable: false,
            rejection: None,
        }
    }
}

pub(super) async fn serve(
    visit: &Visit<'_>,
    console: &Console<'_>,
) -> Result<HttpResponse, WebError> {
    let feedback = Feedback::of(visit, change(visit)).await?;
    if feedback.is_done() {
        let done = visit.field("action");
        return Ok(visit.finish("admin/delivery", done));
    }
    let principal = visit.principal()?;
    let mut webhooks = Vec::from_iter(console.webhooks().await?.into_iter().map(Row::from));
    for row in &mut webhooks {
        row.is_operable = row.queue.is_configured && principal.role() >= Some(Role::Operator);
        // The row still shows the error if the webhook has just been deleted.
        if row.is_operable
            && row.queue.error.is_some()
            && let Ok(hook) = Hook::open(visit.shared, visit.web, principal, &row.queue.name).await
        {
            row.rejection = hook.rejection()?;
        }
    }
    let rules = console.replication().await?.into_iter().map(Row::from);
    feedback.render(&DeliveryPage {
        layout: visit.layout("Delivery"),
        feedback: &feedback,
        sections: [
            ("Webhooks", "notifications", webhooks),
            ("Replication", "replication", rules.collect()),
        ],
    })
}

async fn change(visit: &Visit<'_>) -> Changed {
    let (principal, name) = (visit.principal()?, visit.field("webhook"));
    let hook = Hook::open(visit.shared, visit.web, principal, name).await?;
    match visit.field("action") {
        "test" => hook.test_and_record().await?,
        "skip" => hook.skip_shown(visit.field("position")).await?,
        _ => return Err(WebError::BadRequest("unknown action".to_owned())),
    }
    Ok(Vec::new())
}
