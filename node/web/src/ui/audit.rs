//! The audit log of the registry or of a project, and the form that filters it.

use std::collections::BTreeSet;

use roadstead_base::format::parse_time;
use roadstead_images::browse::present;
use roadstead_proto::rpc::events::AuditEntry;
use roadstead_registry::audit;
use roadstead_registry::audit::{Row, Rows, Search, Sentence};

use super::page::feedback::Feedback;
use super::{Visit, WebError};
use crate::limits::{AUDIT_ENTRIES_PER_READ, AUDIT_READS_MAX};
use crate::parameters::Options;

/// One page of the log.
pub(super) struct Log {
    pub(super) lines: Vec<Line>,
    /// The cursor of the next page.
    pub(super) next: Option<String>,
    /// What the search cannot find.
    pub(super) gaps: Vec<String>,
}

/// One action.
pub(super) struct Line {
    pub(super) sentence: Sentence,
    /// The entry that has the time and the client.
    pub(super) entry: AuditEntry,
    /// The kind of event, which is `admin` for every call.
    pub(super) kind: String,
    /// The repositories whose content changed.
    pub(super) repositories: BTreeSet<String>,
    /// The single changes of content, if there are several.
    pub(super) steps: Vec<String>,
}

impl Line {
    fn of(row: Row) -> Self {
        let is_call = |entry: &AuditEntry| entry.action.starts_with("admin.");
        let changes = Vec::from_iter(row.entries().rev().filter(|entry| !is_call(entry)));
        let listed = changes.iter().filter(|_| changes.len() > 1);
        let steps = Vec::from_iter(listed.map(|entry| Sentence::of_entry(entry).text));
        let names = changes
            .iter()
            .filter_map(|it| present(it.repository.clone()));
        let last = changes.last();
        Self {
            sentence: Sentence::of(&row),
            kind: last.map_or("admin", |it| it.action.as_str()).to_owned(),
            repositories: names.collect(),
            steps,
            entry: row.newest,
        }
    }
}

/// Returns the actions that the form selects, or what is wrong with it.
pub(super) async fn search<'a>(
    visit: &'a Visit<'a>,
    project: Option<&str>,
) -> Result<(Feedback<'a>, Option<Log>), WebError> {
    match Box::pin(log(visit, project)).await {
        Ok(log) => Ok((Feedback::none(visit), Some(log))),
        Err(failure @ WebError::BadRequest(_)) => Ok((Feedback::failed(visit, &failure), None)),
        Err(failure) => Err(failure),
    }
}

/// The scanner and the uploads of layers are left out, unless the form asks for them.
async fn log(visit: &Visit<'_>, project: Option<&str>) -> Result<Log, WebError> {
    let query = &visit.query;
    let time = |name: &str| {
        let parsed = present(query.text(name)).map(parse_time).transpose();
        parsed.map_err(|reason| WebError::BadRequest(reason.to_owned()))
    };
    let (since_unix_ms, until_unix_ms) = (time("since")?, time("until")?);
    let mut filter = crate::audit::filter(query, query.text("layers") != "true")?;
    filter.hides_scanner = query.text("scanner") != "true" && !filter.action.starts_with("scan");
    filter.matches_wording = true;
    filter.unix_ms = since_unix_ms.unwrap_or(0)..until_unix_ms.unwrap_or(u64::MAX);
    let (web, principal, paging) = (visit.web, visit.principal()?, query.paging());
    let mut rows = Rows::new(paging.sequence()?, paging.limit()?);
    for _ in 0..AUDIT_READS_MAX {
        let page = web.audit_page(
            principal,
            project,
            &filter,
            rows.next,
            AUDIT_ENTRIES_PER_READ,
        );
        let page = page.await?;
        // A short page has used up the search of one request.
        let is_short = page.events.len() < AUDIT_ENTRIES_PER_READ;
        let entries = page.events.into_iter().map(audit::entry);
        rows.extend(entries.collect(), page.next);
        if is_short || !rows.is_open() {
            break;
        }
    }
    let search = Search {
        action: &filter.action,
        names_repository: filter.repository.is_some(),
        since_unix_ms,
        until_unix_ms,
    };
    let is_empty = rows.rows.is_empty() && rows.next.is_none();
    Ok(Log {
        gaps: search.notes(audit::begins_unix_ms(&web.metadata)?, is_empty),
        next: rows.next.map(|sequence| sequence.to_string()),
        lines: rows.rows.into_iter().map(Line::of).collect(),
    })
}
