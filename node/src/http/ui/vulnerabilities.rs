//! The search for a vulnerability, and the download of an SBOM.

use actix_web::HttpResponse;
use actix_web::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, HeaderValue};
use askama::Template;
use roadstead_proto::{Digest, Reference, RepositoryName};

use super::format::{DigestText, Number};
use super::{Layout, Visit, WebError, render};
use crate::base::error::RegistryError;
use crate::http::scanner;
use crate::manage::browse::{Affected, Sort};

#[derive(Template)]
#[template(path = "vulnerabilities.html")]
struct SearchPage {
    layout: Layout,
    /// `None` before a search.
    affected: Option<Affected>,
}

pub(super) async fn search(visit: &Visit<'_>) -> Result<HttpResponse, WebError> {
    let (query, principal) = (&visit.query, visit.principal()?);
    let listing = query.paging().listing(Sort::SEARCH)?;
    let mut affected = None;
    if !listing.text.is_empty() {
        let (pattern, only_in_use) = (query.text("repository"), query.text("in_use") == "true");
        let browser = &visit.web.browser;
        let found = browser.affected(principal, listing, pattern, only_in_use);
        affected = Some(found.await?);
    }
    let layout = visit.layout("Vulnerabilities");
    render(&SearchPage { layout, affected })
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
