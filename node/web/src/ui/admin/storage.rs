//! What fills the store, garbage collection, and freeing space early.

use actix_web::HttpResponse;
use askama::Template;
use chrono::Utc;
use roadstead_cluster::RequestContext;
use roadstead_maintenance::space;
use roadstead_maintenance::space::{Composition, Space};
use roadstead_proto::rpc::admin::{CollectionProgress, FreeSpaceRequest};

use crate::console::{Collection, Console, Quota};
use crate::ui::page::chart::{Bar, Chart};
use crate::ui::page::feedback::Feedback;
use crate::ui::page::format::Number;
use crate::ui::{Layout, Visit, WebError, render};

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
    request: FreeSpaceRequest,
    totals: CollectionProgress,
    /// The most that deleting untagged images adds, which a dry run does not count.
    untagged_bytes: u64,
}

impl Estimate {
    /// Identifies the options and what they would destroy. A confirmation is valid only for these.
    fn subject(&self) -> String {
        let (request, totals) = (self.request, &self.totals);
        format!(
            "{} {} {} {} {}",
            request.older_than_ms,
            request.delete_untagged,
            totals.trashed_tags,
            totals.trashed_manifests,
            totals.collected.unwrap_or_default().manifests
        )
    }
}

pub(super) async fn serve(
    visit: &Visit<'_>,
    console: &Console<'_>,
) -> Result<HttpResponse, WebError> {
    if visit.is_post() {
        let action = visit.field("action");
        visit.once(console.control_collection(action)).await?;
        return Ok(match action {
            "run" => visit.redirect("admin/storage?started=true"),
            done => visit.finish("admin/storage", done),
        });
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
        let preview = RequestContext::current();
        match visit
            .once(advance(visit, console, preview, &mut step))
            .await
        {
            Ok(Some(())) => {}
            Ok(None) => return Ok(visit.redirect("admin/storage?done=freed")),
            Err(failure) => feedback = Feedback::failed(visit, &failure),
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

/// Makes the estimate, and then frees the space if the user has confirmed that estimate. The
/// estimate has the context `preview`, so that its audit entry does not count as the form's work.
async fn advance(
    visit: &Visit<'_>,
    console: &Console<'_>,
    preview: RequestContext,
    step: &mut Step,
) -> Result<(), WebError> {
    let estimate = preview.scope(estimate(visit, console)).await?;
    let (mut request, subject) = (estimate.request, estimate.subject());
    *step = Step::Previewed(estimate);
    if visit.field("action") != "destroy" {
        return Ok(());
    } else if visit.field("previewed") != subject {
        return Err(WebError::Stale(
            "nothing was destroyed, because the options or the deleted images have changed since \
             the preview; check the new one"
                .to_owned(),
        ));
    } else if visit.field("confirm") != CONFIRMATION {
        let message = format!("nothing was destroyed; type `{CONFIRMATION}` to confirm");
        return Err(WebError::BadRequest(message));
    }
    request.dry_run = false;
    let totals = console.free_space(request).await?;
    *step = totals.map_or(Step::Running, Step::Finished);
    Ok(())
}

async fn estimate(visit: &Visit<'_>, console: &Console<'_>) -> Result<Estimate, WebError> {
    let hours = visit.field("hours").parse::<u16>();
    let hours = hours.map_err(|_| WebError::BadRequest("choose what to delete".to_owned()))?;
    let request = FreeSpaceRequest {
        older_than_ms: u64::from(hours) * 3_600_000,
        dry_run: true,
        delete_untagged: visit.field("untagged") == "true",
        ..FreeSpaceRequest::default()
    };
    let mut untagged_bytes = 0;
    if request.delete_untagged {
        let composition = Composition::measure(&visit.web.metadata).await?;
        untagged_bytes = composition.untagged_bytes;
    }
    let totals = console.free_space(request).await?.ok_or_else(|| {
        WebError::Conflict(
            "the estimate takes too long for a page; run `roadstead gc run --older-than 0s \
             --dry-run`"
                .to_owned(),
        )
    })?;
    Ok(Estimate {
        request,
        totals,
        untagged_bytes,
    })
}
