//! The overview of vulnerabilities, the search for one, a new scan, and the download of an SBOM or a
//! report.

pub(super) mod exception;

use actix_web::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, HeaderValue};
use actix_web::{HttpResponse, HttpResponseBuilder};
use askama::Template;
use roadstead_base::error::RegistryError;
use roadstead_images::browse::{Affected, AffectedImage, Overview, Sbom};
use roadstead_proto::{Digest, Reference, RepositoryName};

use self::exception::Status;
use super::page::format::{DigestText, Number};
use super::{Layout, Visit, WebError, render};
use crate::api::scanner;
use crate::console::Console;
use crate::overview;

const CSV: &str = "text/csv; charset=utf-8";
const JSON: &str = "application/json";

#[derive(Template)]
#[template(path = "vulnerabilities/vulnerabilities.html")]
struct SearchPage {
    layout: Layout,
    /// `None` before a search.
    affected: Option<Affected>,
    /// For each affected image, if the search is for one finding and a rule counts that.
    statuses: Vec<Option<Status>>,
    /// `None` after a search.
    overview: Option<Overview>,
}

pub(super) async fn search(visit: &Visit<'_>) -> Result<HttpResponse, WebError> {
    let (query, principal) = (&visit.query, visit.principal()?);
    let mut page = SearchPage {
        layout: visit.layout("Vulnerabilities"),
        affected: None,
        statuses: Vec::new(),
        overview: None,
    };
    if query.text("q").trim().is_empty() {
        let found = overview::read(visit.web, principal, query).await?;
        if overview::wants_csv(query)? {
            return Ok(attachment("vulnerabilities.csv", CSV).body(found.to_csv()));
        }
        page.overview = Some(found);
    } else {
        let wants_csv = overview::wants_csv(query)?;
        let (found, id) = (
            overview::search(visit.web, principal, query).await?,
            page.id(),
        );
        if wants_csv {
            return Ok(attachment("affected-images.csv", CSV).body(found.to_csv()));
        }
        if query.text("format") == "json" {
            return Ok(attachment("affected-images.json", JSON).json(found));
        }
        for image in &found.images.items {
            let name = image.repository.parse()?;
            let rulings = visit.web.browser.rulings(principal, &name, &image.digest)?;
            let status = rulings.get(&id).map(|ruling| Status::of(visit, ruling));
            page.statuses.push(status);
            tokio::task::coop::consume_budget().await;
        }
        page.affected = Some(found);
    }
    render(&page)
}

fn attachment(file: &str, content_type: &str) -> HttpResponseBuilder {
    let mut response = HttpResponse::Ok();
    response.content_type(content_type);
    response.insert_header((
        CONTENT_DISPOSITION,
        format!("attachment; filename=\"{file}\""),
    ));
    response
}

impl SearchPage {
    /// The text of the search, as the ID of a finding.
    fn id(&self) -> String {
        self.layout.parameter("q").trim().to_ascii_uppercase()
    }

    fn rows<'a>(&'a self, affected: &'a Affected) -> Vec<(&'a AffectedImage, Option<&'a Status>)> {
        let statuses = self.statuses.iter().map(Option::as_ref);
        affected.images.items.iter().zip(statuses).collect()
    }
}

/// Requests a scan, as `roadstead vulnerabilities scan` does.
pub(super) async fn rescan(visit: &Visit<'_>, image: &str) -> Result<HttpResponse, WebError> {
    visit.editor()?;
    let console = Console::open(visit.shared, visit.web, visit.principal()?)?;
    visit.once(console.scan(image.to_owned())).await?;
    Ok(visit.finish(&format!("r/{image}?tab=vulnerabilities"), "rescan"))
}

/// Serves the file of the SBOM or the report whose manifest is `reference`.
pub(super) async fn download(
    visit: &Visit<'_>,
    is_sbom: bool,
    name: RepositoryName,
    reference: &Reference,
) -> Result<HttpResponse, WebError> {
    let (browser, principal) = (&visit.web.browser, visit.principal()?);
    let wanted = reference.to_string();
    let found = if is_sbom {
        let sboms = browser.sboms(principal, &name, reference).await?;
        let is_wanted = |it: &Sbom| it.is(&wanted, visit.query.text("blob"));
        let sbom = sboms
            .into_iter()
            .find(is_wanted)
            .ok_or(WebError::NotFound)?;
        if let Some(content) = browser.attested_file(&name, &sbom).await? {
            let mut response = match content.trim_ascii_start().starts_with(b"{") {
                true => attachment("sbom.json", JSON),
                false => attachment("sbom.txt", "text/plain"),
            };
            return Ok(response.body(content));
        }
        Some(match sbom.artifact_type.ends_with("json") {
            true => (sbom.blob, "attachment; filename=\"sbom.json\""),
            false => (sbom.blob, "attachment; filename=\"sbom.txt\""),
        })
    } else {
        let mut scans = browser
            .scans(principal, &name, reference)
            .await?
            .into_iter();
        let blob = scans.find(|it| it.digest == wanted).and_then(|it| it.blob);
        blob.map(|it| (it, "attachment; filename=\"report.json\""))
    };
    let (blob, file) = found.ok_or(WebError::NotFound)?;
    let blob: Digest = blob.parse().map_err(RegistryError::from)?;
    let mut response = scanner::blob(visit.shared, visit.request, name, blob).await?;
    let headers = response.headers_mut();
    headers.insert(CONTENT_DISPOSITION, HeaderValue::from_static(file));
    headers.remove(CACHE_CONTROL);
    Ok(response)
}
