//! The queries of the JSON API for content and administration, each with its OpenAPI annotation.

use actix_web::HttpRequest;
use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_gate::vulnerabilities::Packages;
use roadstead_http::Shared;
use roadstead_http::request::Query;
use roadstead_images::browse::{
    Affected, Artifact, Batch, Hit, Overview, Page, Repository, Sbom, Scan, Sort, Summary,
    TagChange, UsageQuery, UsageReport, present,
};
use roadstead_proto::{Reference, RepositoryName};
use serde::Serialize;
use utoipa::OpenApi;

use super::Reply;
use super::description::{Paging, Problems};
use crate::console::{AuditEntry, Cluster, Collection, Console, Queue, Quota, Robot};
use crate::parameters::Options;
use crate::{Web, WebError, overview};

#[derive(OpenApi)]
#[openapi(
    paths(
        repositories,
        repository,
        tags,
        artifact,
        vulnerabilities,
        affected,
        vulnerability_overview,
        sboms,
        packages,
        history,
        search,
        usage,
        cluster,
        gc,
        quotas,
        webhooks,
        replication,
        audit,
        robots
    ),
    components(schemas(Problems))
)]
pub(super) struct Operations;

pub(super) struct Call<'a> {
    pub(super) shared: &'a Shared,
    pub(super) web: &'a Web,
    pub(super) request: &'a HttpRequest,
    pub(super) principal: Principal,
    pub(super) query: Query,
}

impl Call<'_> {
    pub(super) async fn dispatch(&self, path: &str) -> Result<Vec<u8>, WebError> {
        match path {
            "repositories" => json(&repositories(self).await?),
            "repository" => json(&repository(self).await?),
            "tags" => json(&tags(self).await?),
            "artifact" => json(&artifact(self).await?),
            "vulnerabilities" => json(&vulnerabilities(self).await?),
            "sboms" => json(&sboms(self).await?),
            "sboms/packages" => json(&packages(self).await?),
            "history" => json(&history(self).await?),
            "search" => json(&search(self).await?),
            "admin/cluster" => json(&cluster(self).await?),
            "admin/gc" => json(&gc(self).await?),
            "admin/quotas" => json(&quotas(self).await?),
            "admin/webhooks" => json(&webhooks(self).await?),
            "admin/replication" => json(&replication(self).await?),
            "admin/audit" => json(&audit(self).await?),
            "admin/robots" => json(&robots(self).await?),
            _ => Err(WebError::NotFound),
        }
    }

    pub(super) fn required(&self, name: &str) -> Result<&str, WebError> {
        present(self.query.text(name))
            .ok_or_else(|| WebError::BadRequest(format!("the parameter `{name}` is required")))
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool, WebError> {
        self.query.flag(name)
    }

    pub(super) fn repository(&self) -> Result<RepositoryName, WebError> {
        Ok(self.required("repository")?.parse()?)
    }

    fn reference(&self) -> Result<Reference, WebError> {
        Ok(self
            .required("reference")?
            .parse()
            .map_err(RegistryError::reference)?)
    }

    fn console(&self) -> Result<Console<'_>, WebError> {
        Console::open(self.shared, self.web, &self.principal)
    }
}

pub(super) fn json(value: &impl Serialize) -> Result<Vec<u8>, WebError> {
    Ok(serde_json::to_vec(value).map_err(|error| RegistryError::Internal(error.into()))?)
}

/// Lists repositories.
#[utoipa::path(get, path = "/repositories", responses((status = OK, body = Page<Repository>)), params(
    ("q" = Option<String>, Query, description = "Part of the name."),
    ("sort" = Option<String>, Query, description = "`name`, `pushed`, `size` or `tags`."),
    ("order" = Option<String>, Query, description = "`asc` or `desc`."),
    Paging,
))]
async fn repositories(call: &Call<'_>) -> Result<Page<Repository>, WebError> {
    let listing = call.query.paging().listing(Sort::REPOSITORIES)?;
    Ok(call
        .web
        .browser
        .repositories(&call.principal, listing)
        .await?)
}

/// Returns one repository.
#[utoipa::path(get, path = "/repository", responses((status = OK, body = Repository)), params(
    ("repository" = String, Query, example = "team/app"),
))]
async fn repository(call: &Call<'_>) -> Result<Repository, WebError> {
    let name = call.repository()?;
    Ok(call.web.browser.repository(&call.principal, &name).await?)
}

/// Lists the tags of a repository.
#[utoipa::path(get, path = "/tags", responses((status = OK, body = Page<Summary>)), params(
    ("repository" = String, Query, example = "team/app"),
    ("q" = Option<String>, Query, description = "Part of the tag."),
    ("sort" = Option<String>, Query, description = "`pushed`, `name`, `size` or `pulled`."),
    ("order" = Option<String>, Query, description = "`asc` or `desc`."),
    ("attachments" = Option<bool>, Query, description = "`false` omits cosign's tags."),
    Paging,
))]
async fn tags(call: &Call<'_>) -> Result<Page<Summary>, WebError> {
    let (name, listing) = (call.repository()?, call.query.paging().listing(Sort::TAGS)?);
    let with_attachments = call.query.text("attachments") != "false";
    Ok(call
        .web
        .browser
        .tags(&call.principal, &name, listing, with_attachments)
        .await?)
}

/// Returns the details of an image, index, chart or other artifact.
#[utoipa::path(get, path = "/artifact", responses((status = OK, body = Artifact)), params(
    ("repository" = String, Query, example = "team/app"),
    ("reference" = String, Query, description = "A tag or digest.", example = "1.0"),
))]
async fn artifact(call: &Call<'_>) -> Result<Artifact, WebError> {
    let (name, reference) = (call.repository()?, call.reference()?);
    Ok(call
        .web
        .browser
        .artifact(&call.principal, &name, &reference)
        .await?)
}

/// Returns the verified vulnerability report, and the newest attached one of each scanner.
#[utoipa::path(get, path = "/vulnerabilities", responses((status = OK, body = Vec<Scan>)), params(
    ("repository" = String, Query, example = "team/app"),
    ("reference" = String, Query, description = "A tag or digest.", example = "1.0"),
))]
async fn vulnerabilities(call: &Call<'_>) -> Result<Vec<Scan>, WebError> {
    let (name, reference) = (call.repository()?, call.reference()?);
    Ok(call
        .web
        .browser
        .scans(&call.principal, &name, &reference)
        .await?)
}

/// Lists the scanned images that have a vulnerability, and where they run.
#[utoipa::path(get, path = "/vulnerabilities/search", responses((status = OK, content(
    (Affected = "application/json"), (String = "text/csv"),
))), params(
    ("q" = String, Query, description = "The ID of a vulnerability or an advisory, or part of a package name.", example = "CVE-2021-44228"),
    ("repository" = Option<String>, Query, description = "A name or pattern."),
    ("in_use" = Option<bool>, Query, description = "`true` lists only images in use."),
    ("format" = Option<String>, Query, description = "`json` or `csv`. Exports all images, unless `limit` is set."),
    Paging,
))]
pub(super) async fn affected(call: &Call<'_>) -> Result<Reply, WebError> {
    let wants_csv = overview::wants_csv(&call.query)?;
    let found = overview::search(call.web, &call.principal, &call.query).await?;
    if wants_csv {
        return Ok(Reply::csv(found.to_csv()));
    }
    Reply::json(&found)
}

/// Returns the most widespread findings, the worst repositories and the coverage of the scans.
#[utoipa::path(get, path = "/vulnerabilities/overview", responses((status = OK, content(
    (Overview = "application/json"), (String = "text/csv"),
))), params(
    ("repository" = Option<String>, Query, description = "A name or pattern."),
    ("in_use" = Option<bool>, Query, description = "`true` counts only images in use."),
    ("severity" = Option<String>, Query, description = "The lowest severity of the listed findings."),
    ("limit" = Option<u32>, Query, description = "Rows of each list. The default is 20, or all for CSV."),
    ("format" = Option<String>, Query, description = "`json` or `csv`."),
))]
pub(super) async fn vulnerability_overview(call: &Call<'_>) -> Result<Reply, WebError> {
    let found = overview::read(call.web, &call.principal, &call.query).await?;
    if overview::wants_csv(&call.query)? {
        return Ok(Reply::csv(found.to_csv()));
    }
    Reply::json(&found)
}

/// Reports pulls, traffic and storage over time.
#[utoipa::path(get, path = "/usage", responses((status = OK, content(
    (UsageReport = "application/json"), (String = "text/csv"),
))), params(
    ("prefix" = Option<String>, Query, description = "Only this name and the names below it."),
    ("since" = Option<String>, Query, description = "An age or a date. The default is `30d`."),
    ("by" = Option<String>, Query, description = "`project` (the default), `repository`, `account` or `day`."),
    ("format" = Option<String>, Query, description = "`json` or `csv`."),
))]
pub(super) async fn usage(call: &Call<'_>) -> Result<Reply, WebError> {
    let [prefix, since, by] = ["prefix", "since", "by"].map(|it| call.query.text(it));
    let query = UsageQuery::parse(prefix, since, by)?;
    let report = call.web.browser.usage(&call.principal, query).await?;
    if overview::wants_csv(&call.query)? {
        return Ok(Reply::csv(report.to_csv()));
    }
    Reply::json(&report)
}

/// Lists the SBOMs of an image, or of the images in an index.
#[utoipa::path(get, path = "/sboms", responses((status = OK, body = Vec<Sbom>)), params(
    ("repository" = String, Query, example = "team/app"),
    ("reference" = String, Query, description = "A tag or digest.", example = "1.0"),
))]
async fn sboms(call: &Call<'_>) -> Result<Vec<Sbom>, WebError> {
    let (name, reference) = (call.repository()?, call.reference()?);
    Ok(call
        .web
        .browser
        .sboms(&call.principal, &name, &reference)
        .await?)
}

/// Lists the packages in an SBOM.
#[utoipa::path(get, path = "/sboms/packages", responses((status = OK, body = Packages)), params(
    ("repository" = String, Query, example = "team/app"),
    ("digest" = String, Query, description = "The digest of the SBOM's manifest."),
    ("blob" = Option<String>, Query, description = "The digest of its file, if the manifest has several."),
))]
async fn packages(call: &Call<'_>) -> Result<Packages, WebError> {
    let name = call.repository()?;
    let (browser, wanted) = (&call.web.browser, call.required("digest")?);
    let digest = Reference::Digest(wanted.parse().map_err(RegistryError::from)?);
    let sboms = browser.sboms(&call.principal, &name, &digest).await?;
    let message = "the manifest is not a readable CycloneDX, SPDX or Syft SBOM in JSON format";
    let unknown = || WebError::Unknown(message.to_owned());
    let sbom = sboms
        .iter()
        .find(|it| it.is(wanted, call.query.text("blob")));
    let packages = browser.packages(&name, sbom.ok_or_else(unknown)?).await;
    packages.ok_or_else(unknown)
}

/// Lists the changes of a tag, newest first.
#[utoipa::path(get, path = "/history", responses((status = OK, body = Batch<TagChange>)), params(
    ("repository" = String, Query, example = "team/app"),
    ("tag" = String, Query, example = "1.0"),
    Paging,
))]
async fn history(call: &Call<'_>) -> Result<Batch<TagChange>, WebError> {
    let (name, paging) = (call.repository()?, call.query.paging());
    let tag = call
        .required("tag")?
        .parse()
        .map_err(RegistryError::TagInvalid)?;
    Ok(call
        .web
        .browser
        .history(&call.principal, &name, &tag, &paging)
        .await?)
}

/// Searches by part of a name or tag, by `name:tag`, or by the start of a digest.
#[utoipa::path(get, path = "/search", responses((status = OK, body = Page<Hit>)), params(
    ("q" = String, Query, example = "app"),
    Paging,
))]
async fn search(call: &Call<'_>) -> Result<Page<Hit>, WebError> {
    let listing = call.query.paging().listing(Sort::SEARCH)?;
    Ok(call.web.browser.search(&call.principal, listing).await?)
}

/// Returns the members, the leader and their lag.
#[utoipa::path(get, path = "/admin/cluster", responses((status = OK, body = Cluster)))]
async fn cluster(call: &Call<'_>) -> Result<Cluster, WebError> {
    call.console()?.cluster().await
}

/// Returns the state of garbage collection.
#[utoipa::path(get, path = "/admin/gc", responses((status = OK, body = Collection)))]
async fn gc(call: &Call<'_>) -> Result<Collection, WebError> {
    let console = call.console()?;
    console.collection(&console.space(false).await?).await
}

/// Returns storage usage and quotas.
#[utoipa::path(get, path = "/admin/quotas", responses((status = OK, body = Vec<Quota>)))]
async fn quotas(call: &Call<'_>) -> Result<Vec<Quota>, WebError> {
    call.console()?.quotas().await
}

/// Returns the backlog of each webhook endpoint.
#[utoipa::path(get, path = "/admin/webhooks", responses((status = OK, body = Vec<Queue>)))]
async fn webhooks(call: &Call<'_>) -> Result<Vec<Queue>, WebError> {
    call.console()?.webhooks().await
}

/// Returns the backlog of each replication rule.
#[utoipa::path(get, path = "/admin/replication", responses((status = OK, body = Vec<Queue>)))]
async fn replication(call: &Call<'_>) -> Result<Vec<Queue>, WebError> {
    call.console()?.replication().await
}

/// Searches the audit log, newest first.
#[utoipa::path(get, path = "/admin/audit", responses((status = OK, body = Batch<AuditEntry>)), params(
    ("repository" = Option<String>, Query, description = "A name or pattern."),
    ("user" = Option<String>, Query),
    Paging,
))]
async fn audit(call: &Call<'_>) -> Result<Batch<AuditEntry>, WebError> {
    call.console()?;
    let filter = crate::audit::filter(&call.query, false)?;
    let paging = call.query.paging();
    call.web
        .audit(&call.principal, None, &filter, &paging)
        .await
}

/// Lists robot accounts.
#[utoipa::path(get, path = "/admin/robots", responses((status = OK, body = Batch<Robot>)), params(
    Paging,
))]
async fn robots(call: &Call<'_>) -> Result<Batch<Robot>, WebError> {
    call.console()?.robots(&call.query.paging()).await
}
