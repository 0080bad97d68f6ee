//! The form that filters the audit log, of the registry or of a project.

use super::feedback::Feedback;
use super::{Visit, WebError};
use crate::base::format::parse_time;
use crate::http::web::audit;
use crate::http::web::console::AuditEntry;
use crate::manage::browse::{Batch, present};

/// Returns the entries that the form selects, or what is wrong with it.
pub(super) async fn search<'a>(
    visit: &'a Visit<'a>,
    project: Option<&str>,
) -> Result<(Feedback<'a>, Option<Batch<AuditEntry>>), WebError> {
    match Box::pin(entries(visit, project)).await {
        Ok(entries) => Ok((Feedback::none(visit), Some(entries))),
        Err(failure @ WebError::BadRequest(_)) => Ok((Feedback::failed(visit, &failure), None)),
        Err(failure) => Err(failure),
    }
}

/// The scanner and the uploads of layers are left out, unless the form asks for them.
async fn entries(visit: &Visit<'_>, project: Option<&str>) -> Result<Batch<AuditEntry>, WebError> {
    let query = &visit.query;
    let time = |name: &str| {
        let parsed = present(query.text(name)).map(parse_time).transpose();
        parsed.map_err(|reason| WebError::BadRequest(reason.to_owned()))
    };
    let mut filter = audit::filter(query, query.text("layers") != "true")?;
    filter.hides_scanner = query.text("scanner") != "true" && !filter.action.starts_with("scan");
    filter.unix_ms = time("since")?.unwrap_or(0)..time("until")?.unwrap_or(u64::MAX);
    let (principal, paging) = (visit.principal()?, query.paging());
    visit.web.audit(principal, project, &filter, &paging).await
}
