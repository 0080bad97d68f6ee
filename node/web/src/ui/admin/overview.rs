//! The first page: whether the registry is healthy, what fills its store, and what can be restored.

use std::ops::RangeInclusive;
use std::time::Duration;

use actix_web::HttpResponse;
use askama::Template;
use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_base::format::count;
use roadstead_config::Role;
use roadstead_images::browse::{Overview, OverviewQuery, Parameters};
use roadstead_maintenance::archive::restorable_times;
use roadstead_maintenance::space::Composition;
use roadstead_registry::audit::Filter;
use tokio::time::timeout;

use crate::console::{Cluster, Console};
use crate::ui::images::usage::{Charts, Subject};
use crate::ui::page::chart::Chart;
use crate::ui::page::format::Number;
use crate::ui::{Layout, Visit, WebError, render};

/// Time for each figure. The health must be shown when the store is slow or the registry is large.
const FIGURE_TIMEOUT: Duration = Duration::from_secs(3);

/// A figure is `None` if it could not be read in time.
#[derive(Template)]
#[template(path = "admin/overview.html")]
struct OverviewPage {
    layout: Layout,
    cluster: Cluster,
    storage: Option<Storage>,
    restorable: Option<Restorable>,
    vulnerabilities: Option<Overview>,
    usage: Option<Charts>,
}

struct Restorable {
    /// Newest first.
    times: Vec<RangeInclusive<u64>>,
    /// The last forced collection since the first of them. Earlier points may lack blobs.
    freed_unix_ms: Option<u64>,
}

struct Storage {
    bytes: u64,
    chart: Chart,
}

impl OverviewPage {
    /// Returns the class and the text of the answer to “is it healthy?”.
    fn health(&self) -> (&'static str, String) {
        let conditions = &self.cluster.conditions;
        let errors = conditions.iter().filter(|it| it.is_error()).count() as u64;
        match (errors, conditions.len() as u64) {
            _ if !self.cluster.has_quorum => ("bad", "No quorum".to_owned()),
            (0, 0) => ("good", "Healthy".to_owned()),
            (0, warnings) => (
                "warn",
                format!("Working, with {}", count(warnings, "warning")),
            ),
            (errors, _) => ("bad", count(errors, "error")),
        }
    }

    /// Returns the free space of the member that has the least.
    fn least_free_bytes(&self) -> Option<u64> {
        let members = self.cluster.members.iter();
        let free = members.filter_map(|member| Some(member.status.as_ref()?.disk_free_bytes));
        free.min()
    }

    fn responding(&self) -> usize {
        let members = self.cluster.members.iter();
        members.filter(|member| member.status.is_some()).count()
    }
}

pub(super) async fn serve(
    visit: &Visit<'_>,
    console: &Console<'_>,
) -> Result<HttpResponse, WebError> {
    let (layout, cluster) = (visit.layout("Overview"), console.cluster().await?);
    let (storage, restorable, vulnerabilities, usage) = tokio::join!(
        figure(cluster.has_quorum, storage(visit, console)),
        figure(cluster.has_quorum, restorable(visit)),
        figure(cluster.has_quorum && layout.has_scans, findings(visit)),
        figure(cluster.has_quorum, Charts::load(visit, Subject::Registry)),
    );
    render(&OverviewPage {
        layout,
        cluster,
        storage,
        restorable,
        vulnerabilities,
        usage,
    })
}

async fn figure<T>(is_wanted: bool, read: impl Future<Output = Result<T, WebError>>) -> Option<T> {
    if !is_wanted {
        return None;
    }
    timeout(FIGURE_TIMEOUT, Box::pin(read)).await.ok()?.ok()
}

async fn storage(visit: &Visit<'_>, console: &Console<'_>) -> Result<Storage, WebError> {
    let space = console.space(true).await?;
    let composition = Composition::measure(&visit.web.metadata).await?;
    Ok(Storage {
        bytes: space.bytes(),
        chart: Chart::of_storage(&space, &composition),
    })
}

async fn restorable(visit: &Visit<'_>) -> Result<Restorable, WebError> {
    let (metadata, store) = (&visit.web.metadata, visit.web.store.as_ref());
    let settings = metadata.settings().await?;
    let times = restorable_times(metadata, &settings, store).await;
    let times = times.map_err(|error| RegistryError::Internal(error.into()))?;
    let filter = Filter {
        repository: None,
        user: None,
        unix_ms: times.last().map_or(0, |oldest| *oldest.start())..u64::MAX,
        action: "admin.freespace".to_owned(),
        matches_wording: false,
        hides_layers: false,
        hides_scanner: false,
    };
    // Only the time is shown, so a viewer needs no right to read the log.
    let (reader, paging) = (Principal::trusted(Role::Operator), Parameters::default());
    let calls = visit.web.audit(&reader, None, &filter, &paging).await?;
    let mut runs = calls.items.iter().filter(|call| call.error.is_empty());
    let run = runs.find(|call| call.detail.contains("dry_run=false"));
    Ok(Restorable {
        freed_unix_ms: run.map(|call| call.at_unix_ms),
        times,
    })
}

async fn findings(visit: &Visit<'_>) -> Result<Overview, WebError> {
    let query = OverviewQuery {
        repository: "",
        only_in_use: false,
        severity: "",
        limit: Some(1),
    };
    let (browser, principal) = (&visit.web.browser, visit.principal()?);
    Ok(browser.vulnerability_overview(principal, &query).await?)
}
