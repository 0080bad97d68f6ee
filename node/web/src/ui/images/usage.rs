//! The charts of usage over time, and the tab of a repository that shows them.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_base::format::size;
use roadstead_images::browse::{Grouping, UsageQuery, UsageReport, UsageRow, present};
use roadstead_proto::RepositoryName;

use super::heading::Heading;
use crate::ui::page::format::Number;
use crate::ui::{Layout, Visit, WebError, render};

/// The periods that a page offers. The first is the default.
const PERIODS: [(&str, &str); 3] = [("30d", "30 days"), ("90d", "90 days"), ("365d", "1 year")];

/// The rows of each list of the largest users.
const LARGEST_MAX: usize = 8;

/// The lowest column of a value above zero, in percent.
const HEIGHT_MIN: f64 = 2.0;

/// What the charts cover.
#[derive(Clone, Copy)]
pub(crate) enum Subject<'a> {
    Registry,
    Project(&'a str),
    Repository(&'a str),
}

/// The data of `usage_charts.html`.
pub(crate) struct Charts {
    pub(crate) since: String,
    pub(crate) days: UsageReport,
    /// Each has a title and at least one row.
    pub(crate) largest: Vec<(&'static str, UsageReport)>,
}

/// One figure for each day.
pub(crate) struct Series<'a> {
    pub(crate) tone: &'static str,
    pub(crate) since: &'a str,
    pub(crate) peak: String,
    pub(crate) columns: Vec<Column<'a>>,
}

pub(crate) struct Column<'a> {
    pub(crate) date: &'a str,
    pub(crate) figure: String,
    /// In percent of the chart's height.
    pub(crate) height: f64,
}

#[derive(Template)]
#[template(path = "images/usage.html")]
struct UsagePage {
    layout: Layout,
    heading: Heading,
    usage: Charts,
}

pub(crate) async fn show(
    visit: &Visit<'_>,
    name: &RepositoryName,
) -> Result<HttpResponse, WebError> {
    render(&UsagePage {
        layout: visit.layout(name.as_str()),
        heading: Heading::load(visit, name, "usage").await?,
        usage: Charts::load(visit, Subject::Repository(name.as_str())).await?,
    })
}

impl Charts {
    pub(crate) async fn load(visit: &Visit<'_>, subject: Subject<'_>) -> Result<Self, WebError> {
        let since = present(visit.query.text("since")).unwrap_or(PERIODS[0].0);
        let parse = |prefix| UsageQuery::parse(prefix, since, "day");
        let (query, parts) = match subject {
            Subject::Registry => (parse("")?, Some(("Project", Grouping::Project))),
            Subject::Project(name) => (parse(name)?, Some(("Repository", Grouping::Repository))),
            Subject::Repository(name) => (parse(name)?.of_one_repository(), None),
        };
        let (browser, principal) = (&visit.web.browser, visit.principal()?);
        let mut largest = Vec::new();
        for (title, by) in parts.into_iter().chain([("Account", Grouping::Account)]) {
            let mut query = query.clone();
            query.by = by;
            let mut report = browser.usage(principal, query).await?;
            if by == Grouping::Account {
                // A scanner or watcher has only background traffic.
                let is_client =
                    |it: &UsageRow| (it.traffic_bytes(), it.checks, it.pushes) != (0, 0, 0);
                report.rows.retain(is_client);
            }
            report.rows.truncate(LARGEST_MAX);
            if !report.rows.is_empty() {
                largest.push((title, report));
            }
        }
        Ok(Self {
            since: since.to_owned(),
            days: browser.usage(principal, query).await?,
            largest,
        })
    }

    /// Returns each period's parameter and label, and whether it is shown.
    pub(crate) fn periods(&self) -> [(&'static str, &'static str, bool); 3] {
        PERIODS.map(|(since, label)| (since, label, since == self.since))
    }

    pub(crate) fn pulls(&self) -> Series<'_> {
        self.series("info", |it| Some(it.pulls), |it| it.grouped().to_string())
    }

    pub(crate) fn traffic(&self) -> Series<'_> {
        self.series("other", |it| Some(it.traffic_bytes()), size)
    }

    pub(crate) fn storage(&self) -> Series<'_> {
        self.series("good", |it| it.stored_bytes, size)
    }

    fn series(
        &self,
        tone: &'static str,
        value: fn(&UsageRow) -> Option<u64>,
        show: fn(u64) -> String,
    ) -> Series<'_> {
        let peak = self.days.rows.iter().filter_map(value).max().unwrap_or(0);
        let columns = self.days.rows.iter().map(|row| Column {
            date: &row.name,
            figure: value(row).map_or_else(|| "not recorded".to_owned(), show),
            height: match value(row) {
                None | Some(0) => 0.0,
                Some(value) => (100.0 * value as f64 / peak as f64).max(HEIGHT_MIN),
            },
        });
        Series {
            tone,
            since: &self.days.since,
            peak: show(peak),
            columns: columns.collect(),
        }
    }
}
