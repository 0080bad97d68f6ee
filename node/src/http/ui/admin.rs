//! The administration pages.

mod accounts;
mod delivery;
mod robots;

use actix_web::HttpResponse;
use askama::Template;

use super::format::{DigestText, Number};
use super::{Layout, Visit, WebError, render};
use crate::http::web::console::{AuditEntry, Cluster, Collection, Console, Quota};
use crate::maintenance::space::Space;
use crate::manage::browse::Batch;

#[derive(Template)]
#[template(path = "admin/cluster.html")]
struct ClusterPage {
    layout: Layout,
    cluster: Cluster,
}

#[derive(Template)]
#[template(path = "admin/storage.html")]
struct StoragePage {
    layout: Layout,
    gc: Collection,
    space: Space,
    quotas: Vec<Quota>,
}

#[derive(Template)]
#[template(path = "admin/audit.html")]
struct AuditPage {
    layout: Layout,
    entries: Batch<AuditEntry>,
}

pub(super) async fn serve(visit: &Visit<'_>, path: &str) -> Result<HttpResponse, WebError> {
    let console = Console::open(visit.shared, visit.web, visit.principal()?)?;
    let segments: Vec<_> = path.splitn(2, '/').collect();
    match (segments.as_slice(), visit.is_post()) {
        ([""], false) => render(&ClusterPage {
            layout: visit.layout("Cluster"),
            cluster: console.cluster().await?,
        }),
        (["storage"], false) => {
            let space = console.space(true).await?;
            render(&StoragePage {
                layout: visit.layout("Storage"),
                gc: console.collection(&space).await?,
                quotas: console.quotas().await?,
                space,
            })
        }
        (["storage"], true) => {
            let action = visit.field("action");
            console.control_collection(action).await?;
            Ok(visit.redirect(if action == "run" {
                "admin/storage?started=true"
            } else {
                "admin/storage"
            }))
        }
        (["delivery"], _) => Box::pin(delivery::serve(visit, &console)).await,
        (["audit"], false) => render(&AuditPage {
            layout: visit.layout("Audit log"),
            entries: console.audit(&visit.query).await?,
        }),
        (["robots"], _) => robots::serve(visit, &console, "").await,
        (["robots", rest], _) => robots::serve(visit, &console, rest).await,
        (["users"], _) => Box::pin(accounts::users(visit)).await,
        (["groups"], _) => Box::pin(accounts::groups(visit)).await,
        _ => Err(WebError::NotFound),
    }
}
