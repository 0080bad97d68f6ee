//! The overview of vulnerabilities, the search for one, and the download of an SBOM.

use actix_web::HttpResponse;
use actix_web::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, HeaderValue};
use askama::Template;
use roadstead_proto::{Digest, Reference, RepositoryName};

use super::format::{DigestText, Number};
use super::{Layout, Visit, WebError, render};
use crate::base::error::RegistryError;
use crate::http::scanner;
use crate::http::web::overview;
use crate::manage::browse::{Affected, Overview, Sort};

#[derive(Template)]
#[template(path = "vulnerabilities.html")]
struct SearchPage {
    layout: Layout,
    /// `None` before a search.
    affected: Option<Affected>,
    /// `None` after a search.
    overview: Option<Overview>,
}

pub(super) async fn search(visit: &Visit<'_>) -> Result<HttpResponse, WebError> {
    let (query, principal) = (&visit.query, visit.principal()?);
    let mut page = SearchPage {
        layout: visit.layout("Vulnerabilities"),
        affected: None,
        overview: None,
    };
    if query.text("q").trim().is_empty() {
        let found = overview::read(visit.web, principal, query).await?;
        if overview::wants_csv(query)? {
            return Ok(HttpResponse::Ok()
                .content_type("text/csv; charset=utf-8")
                .insert_header((
                    CONTENT_DISPOSITION,
                    "attachment; filename=\"vulnerabilities.csv\"",
                ))
                .body(found.to_csv()));
        }
        page.overview = Some(found);
    } else {
        let listing = query.paging().listing(Sort::SEARCH)?;
        let (pattern, only_in_use) = (query.text("repository"), query.flag("in_use")?);
        let found = visit
            .web
            .browser
            .affected(principal, listing, pattern, only_in_use);
        page.affected = Some(found.await?);
    }
    render(&page)
}

/// Serves the file of the SBOM whose manifest is `reference`.
pub(super) async fn download_sbom(
    visit: &Visit<'_>,
    name: RepositoryName,
    reference: &Reference,
) -> Result<HttpResponse, WebError> {
    let sboms = visit
        .web
        .browser
        .sboms(visit.principal()?, &name, reference);
    let wanted = reference.to_string();
    let sbom = sboms.await?.into_iter().find(|it| it.digest == wanted);
    let sbom = sbom.ok_or(WebError::NotFound)?;
    let blob: Digest = sbom.blob.parse().map_err(RegistryError::from)?;
    let mut response = scanner::blob(visit.shared, visit.request, name, blob).await?;
    let file = if sbom.artifact_type.ends_with("json") {
        "attachment; filename=\"sbom.json\""
    } else {
        "attachment; filename=\"sbom.txt\""
    };
    let headers = response.headers_mut();
    headers.insert(CONTENT_DISPOSITION, HeaderValue::from_static(file));
    headers.remove(CACHE_CONTROL);
    Ok(response)
}
