//! The overview of vulnerabilities and the search for one, as the web UI and the JSON API request and
//! export them.

use roadstead_auth::Principal;
use roadstead_http::request::Query;
use roadstead_images::browse::limits::OVERVIEW_MAX;
use roadstead_images::browse::{Affected, Overview, OverviewQuery, Sort, present};

use crate::parameters::Options;
use crate::{Web, WebError};

/// Returns whether a request asks for the export.
pub(crate) fn wants_csv(query: &Query) -> Result<bool, WebError> {
    match query.text("format") {
        "" | "json" => Ok(false),
        "csv" => Ok(true),
        _ => Err(WebError::BadRequest(
            "format must be json or csv".to_owned(),
        )),
    }
}

/// A request that names a format gets all affected images, unless it sets a limit.
pub(crate) async fn search(
    web: &Web,
    principal: &Principal,
    query: &Query,
) -> Result<Affected, WebError> {
    let (browser, listing) = (&web.browser, query.paging().listing(Sort::SEARCH)?);
    let (pattern, only_in_use) = (query.text("repository"), query.flag("in_use")?);
    if query.text("format").is_empty() || !query.text("limit").is_empty() {
        return Ok(browser
            .affected(principal, listing, pattern, only_in_use)
            .await?);
    }
    Ok(browser
        .all_affected(principal, listing, pattern, only_in_use)
        .await?)
}

/// An export has all rows, unless the request sets a limit.
pub(crate) async fn read(
    web: &Web,
    principal: &Principal,
    query: &Query,
) -> Result<Overview, WebError> {
    let limit = present(query.text("limit")).map(|it| it.parse().unwrap_or(0));
    let query = OverviewQuery {
        repository: query.text("repository"),
        only_in_use: query.flag("in_use")?,
        severity: query.text("severity"),
        limit: limit.or(wants_csv(query)?.then_some(OVERVIEW_MAX)),
    };
    Ok(web
        .browser
        .vulnerability_overview(principal, &query)
        .await?)
}
