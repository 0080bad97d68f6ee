//! What fills the store, garbage collection, and freeing space early.

use actix_web::HttpResponse;
use askama::Template;
use chrono::Utc;
use roadstead_proto::rpc::admin::{CollectionProgress, FreeSpaceRequest};

use crate::http::ui::chart::{Bar, Chart};
use crate::http::ui::feedback::Feedback;
use crate::http::ui::format::Number;
use crate::http::ui::{Layout, Visit, WebError, render};
use crate::http::web::console::{Collection, Console, Quota};
use crate::maintenance::space::{self, Composition, Space};

/// Names in the chart of the largest projects.
const LARGEST_MAX: usize = 10;

/// What the user types to free space.
const CONFIRMATION: &str = "destroy";

#[derive(Template)]
#[template(path = "admin/storage.html")]
struct StoragePage {
    layout: Layout,
    gc: Collection,
    space: Space,
    quotas: Vec<Quota>,
    composition: Chart,
    largest: Chart,
    months: Chart,
}

#[derive(Template)]
#[template(path = "admin/free.html")]
struct FreePage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    hours: &'a str,
    deletes_untagged: bool,
    step: Step,
}

enum Step {
    Choosing,
    Previewed(Estimate),
    Running,
    Finished(CollectionProgress),
}

struct Estimate {
    totals: CollectionProgress,
    /// The most that deleting untagged images adds, which a dry run does not count.
    untagged_bytes: u64,
    consequences: Vec<String>,
}

pub(super) async fn serve(
    visit: &Visit<'_>,
    console: &Console<'_>,
) -> Result<HttpResponse, WebError> {
    if visit.is_post() {
        let action = visit.field("action");
        console.control_collection(action).await?;
        return Ok(visit.redirect(if action == "run" {
            "admin/storage?started=true"
        } else {
            "admin/storage"
        }));
    }
    let space = console.space(true).await?;
    let composition = Composition::measure(&visit.web.metadata).await?;
    render(&StoragePage {
        layout: visit.layout("Storage"),
        gc: console.collection(&space).await?,
        quotas: console.quotas().await?,
        composition: Chart::of_storage(&space, &composition),
        months: Chart::of_months(&composition, Utc::now().date_naive()),
        largest: largest(visit).await?,
        space,
    })
}

async fn largest(visit: &Visit<'_>) -> Result<Chart, WebError> {
    let metadata = &visit.web.metadata;
    let (sizes, snapshot) = (
        space::largest_prefixes(metadata).await?,
        metadata.resources()?,
    );
    let bars = sizes
        .into_iter()
        .take(LARGEST_MAX)
        .map(|(name, bytes)| Bar {
            link: Some(match snapshot.project(&name) {
                Some(_) => format!("p/{name}?sort=size"),
                None => format!("?sort=size&q={name}"),
            }),
            ..Bar::bytes(&name, bytes, "info")
        });
    Ok(Chart(bars.collect()))
}

/// A dry run is audited and occupies the collector, so even the preview is a POST.
pub(super) async fn free(
    visit: &Visit<'_>,
    console: &Console<'_>,
) -> Result<HttpResponse, WebError> {
    if !visit.principal()?.is_admin() {
        let message = "freeing space early requires the admin role";
        return Err(WebError::Forbidden(message.to_owned()));
    }
    let (mut feedback, mut step) = (Feedback::none(visit), Step::Choosing);
    if visit.is_post() {
        let wants_to_destroy = visit.field("action") == "destroy";
        let is_confirmed = wants_to_destroy && visit.field("confirm") == CONFIRMATION;
        match Box::pin(run(visit, console, !is_confirmed)).await {
            Ok(reached) => step = reached,
            Err(failure) => feedback = Feedback::failed(visit, &failure),
        }
        if wants_to_destroy && !is_confirmed {
            let message = format!("nothing was destroyed; type `{CONFIRMATION}` to confirm");
            feedback = Feedback::failed(visit, &WebError::BadRequest(message));
        }
    }
    feedback.render(&FreePage {
        layout: visit.layout("Free space now"),
        feedback: &feedback,
        hours: visit.form.get("hours").unwrap_or("0"),
        deletes_untagged: visit.field("untagged") == "true",
        step,
    })
}

async fn run(visit: &Visit<'_>, console: &Console<'_>, dry_run: bool) -> Result<Step, WebError> {
    let hours = visit.field("hours").parse::<u16>();
    let hours = hours.map_err(|_| WebError::BadRequest("choose what to delete".to_owned()))?;
    let request = FreeSpaceRequest {
        older_than_ms: u64::from(hours) * 3_600_000,
        dry_run,
        delete_untagged: visit.field("untagged") == "true",
        ignore_read_only: false,
    };
    Ok(match (console.free_space(request).await?, dry_run) {
        (Some(totals), false) => Step::Finished(totals),
        (None, false) => Step::Running,
        (Some(totals), true) => Step::Previewed(Estimate {
            totals,
            untagged_bytes: Composition::measure(&visit.web.metadata)
                .await?
                .untagged_bytes,
            consequences: space::consequences(request),
        }),
        (None, true) => {
            return Err(WebError::Conflict(
                "the estimate takes too long for a page; run `roadstead gc run --older-than 0s \
                 --dry-run`"
                    .to_owned(),
            ));
        }
    })
}
