//! The administration pages.

mod accounts;
mod caches;
pub(crate) mod conditions;
mod delivery;
mod overview;
mod policy;
mod remotes;
mod replication;
mod robots;
mod storage;

use actix_web::HttpResponse;
use askama::Template;
use roadstead_proto::rpc::sites::SiteStatus;

use super::images::block;
use super::page::feedback::Feedback;
use super::{Layout, Visit, WebError, access, audit};
use crate::console::Console;

#[derive(Template)]
#[template(path = "admin/audit.html")]
struct AuditPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    entries: Option<audit::Log>,
}

#[derive(Template)]
#[template(path = "admin/access.html")]
struct AccessPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    answer: Option<access::Answer>,
}

#[derive(Template)]
#[template(path = "admin/sites.html")]
struct SitesPage {
    layout: Layout,
    status: SiteStatus,
}

pub(super) async fn serve(visit: &Visit<'_>, path: &str) -> Result<HttpResponse, WebError> {
    let console = Console::open(visit.shared, visit.web, visit.principal()?)?;
    let segments: Vec<_> = path.splitn(2, '/').collect();
    match (segments.as_slice(), visit.is_post()) {
        ([""], false) => Box::pin(overview::serve(visit, &console)).await,
        (["storage"], _) => Box::pin(storage::serve(visit, &console)).await,
        (["storage", "free"], _) => Box::pin(storage::free(visit, &console)).await,
        (["policy"], _) => Box::pin(policy::serve(visit, &console)).await,
        (["blocked"], false) => Box::pin(block::list(visit, &console)).await,
        (["caches"], _) => Box::pin(caches::serve(visit, &console)).await,
        (["replication"], _) => Box::pin(replication::serve(visit, &console)).await,
        (["sites"], false) => Feedback::none(visit).render(&SitesPage {
            layout: visit.layout("Sites"),
            status: console.site_status().await?,
        }),
        (["delivery"], _) => Box::pin(delivery::serve(visit, &console)).await,
        (["access"], false) => {
            let (feedback, answer) = access::ask(visit).await;
            feedback.render(&AccessPage {
                layout: visit.layout("Check access"),
                feedback: &feedback,
                answer,
            })
        }
        (["audit"], false) => {
            let (feedback, entries) = audit::search(visit, None).await?;
            feedback.render(&AuditPage {
                layout: visit.layout("Audit log"),
                feedback: &feedback,
                entries,
            })
        }
        (["robots"], _) => robots::serve(visit, &console, "").await,
        (["robots", rest], _) => robots::serve(visit, &console, rest).await,
        (["users"], _) => Box::pin(accounts::users(visit)).await,
        (["groups"], _) => Box::pin(accounts::groups(visit)).await,
        _ => Err(WebError::NotFound),
    }
}
