//! A usage report, as JSON and as CSV.

use chrono::DateTime;
use roadstead_base::format::word;
use roadstead_proto::rpc::state::TrafficCounts;
use roadstead_registry::meter::DAY_MS;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::browse::Error;
use crate::browse::findings::overview::csv::text;

const COLUMNS: &str = "pulls,checks,pushes,sent_bytes,estimated_redirected_bytes,saved_bytes,\
    background_requests,background_bytes,stored_bytes,growth_bytes,last_used";

/// What the rows of a usage report stand for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Grouping {
    Project,
    Repository,
    Account,
    Day,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct UsageReport {
    /// The first day, in UTC. The report ends today.
    pub since: String,
    pub by: Grouping,
    /// Days are in order, and other rows begin with the most traffic.
    pub rows: Vec<UsageRow>,
    pub total: UsageRow,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct UsageRow {
    /// A project, repository, account or date.
    pub name: String,
    /// Downloads of an image, whatever its platforms.
    pub pulls: u64,
    /// Requests that only asked whether a manifest exists or has changed.
    pub checks: u64,
    pub pushes: u64,
    pub sent_bytes: u64,
    /// The bytes that clients were told to download from the store.
    pub estimated_redirected_bytes: u64,
    /// The sent and redirected bytes that a cache served without its upstream.
    pub saved_bytes: u64,
    /// The manifest requests of watchers, signers and replication, which count nowhere else.
    pub(crate) background_requests: u64,
    /// The bytes for scanners, watchers, signers and replication, which count nowhere else.
    pub background_bytes: u64,
    /// The size now, or at the end of the row's day.
    pub stored_bytes: Option<u64>,
    /// The change in size since the report's first day that has a recorded size.
    pub growth_bytes: Option<i64>,
    /// The last day of a pull, a check or a download of any part of an image.
    pub last_used: Option<String>,
}

pub(super) fn date(day: u64) -> String {
    let time = DateTime::from_timestamp_millis((day * DAY_MS).cast_signed());
    time.unwrap_or_default().date_naive().to_string()
}

impl Grouping {
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        match text {
            "" | "project" => Ok(Self::Project),
            "repository" => Ok(Self::Repository),
            "account" => Ok(Self::Account),
            "day" => Ok(Self::Day),
            _ => Err(Error::Invalid(
                "`by` must be project, repository, account or day".to_owned(),
            )),
        }
    }
}

impl UsageRow {
    pub(crate) fn new(name: String, counts: &TrafficCounts) -> Self {
        Self {
            name,
            pulls: counts.pulls,
            checks: counts.checks,
            pushes: counts.pushes,
            sent_bytes: counts.sent_bytes,
            estimated_redirected_bytes: counts.redirected_bytes,
            saved_bytes: counts.saved_bytes,
            background_requests: counts.background_requests,
            background_bytes: counts.background_bytes,
            stored_bytes: None,
            growth_bytes: None,
            last_used: (counts.last_used_day > 0).then(|| date(counts.last_used_day)),
        }
    }

    /// Returns the bytes that clients have downloaded, from the registry or from its store.
    pub fn traffic_bytes(&self) -> u64 {
        (self.sent_bytes).saturating_add(self.estimated_redirected_bytes)
    }
}

impl UsageReport {
    pub fn to_csv(&self) -> String {
        let mut lines = vec![format!("{},{COLUMNS}", word(self.by))];
        for row in &self.rows {
            let name = match self.by {
                Grouping::Day => row.name.clone(),
                _ => text(&row.name),
            };
            let counts = [
                row.pulls,
                row.checks,
                row.pushes,
                row.sent_bytes,
                row.estimated_redirected_bytes,
                row.saved_bytes,
                row.background_requests,
                row.background_bytes,
            ];
            let counts = counts.map(|it| it.to_string()).join(",");
            let stored = row
                .stored_bytes
                .map_or_else(String::new, |it| it.to_string());
            let growth = row
                .growth_bytes
                .map_or_else(String::new, |it| it.to_string());
            let used = row.last_used.as_deref().unwrap_or_default();
            lines.push(format!("{name},{counts},{stored},{growth},{used}"));
        }
        lines.join("\r\n") + "\r\n"
    }
}
