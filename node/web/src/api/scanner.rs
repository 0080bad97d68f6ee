//! `/api/v1/scanner/`: the requests of [scanners](roadstead_gate::scan_queue::protocol).
//!
//! A scanner's secret gives no access to the registry API. Here it reads only the blobs and the
//! inventory of a job that it has leased, and the mirrored databases. These reads are not pulls.

use std::time::Duration;

use actix_web::dev::Payload;
use actix_web::http::header::{AUTHORIZATION, CACHE_CONTROL, HeaderValue};
use actix_web::{HttpMessage, HttpRequest, HttpResponse};
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_cluster::milliseconds;
use roadstead_cluster::scans::SCANNERS;
use roadstead_gate::scan_queue::limits::{LEASE_MAX, LEASE_MIN, SUBMISSION_TIMEOUT};
use roadstead_gate::scan_queue::{Jobs, health};
use roadstead_gate::vulnerabilities::REPORT_BYTES_MAX;
use roadstead_http::Shared;
use roadstead_http::request::Query;
use roadstead_http::request::routes::Endpoint;
use roadstead_http::v2::{blobs, cache};
use roadstead_proto::rpc::scans::{Lease, LeaseScan, RenewScan};
use roadstead_proto::{Digest, RepositoryName};
use roadstead_registry::audit;
use tokio::time::timeout;

use crate::{WebError, context_of};

pub(crate) async fn serve(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    operation: &str,
) -> Result<HttpResponse, RegistryError> {
    let result = match admit(shared, request).await {
        Ok(jobs) => {
            request.extensions_mut().insert(Principal::UNRESTRICTED);
            let call = Call {
                shared,
                request,
                jobs,
                query: Query::of(request),
            };
            let handled = Box::pin(call.dispatch(operation, payload));
            context_of("", audit::SCANNER.to_owned())
                .scope(handled)
                .await
        }
        Err(failure) => Err(failure),
    };
    let mut response = result.or_else(super::problem)?;
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

async fn admit<'a>(shared: &'a Shared, request: &HttpRequest) -> Result<&'a Jobs, WebError> {
    let jobs = shared.scan_jobs.as_ref().ok_or(WebError::NotFound)?;
    let header = request.headers().get(AUTHORIZATION);
    let secret = header.and_then(|it| it.as_bytes().strip_prefix(b"Bearer "));
    match jobs.authenticate(secret.unwrap_or_default()).await {
        Ok(()) => Ok(jobs),
        Err(reason) => Err(WebError::Forbidden(reason.to_owned())),
    }
}

struct Call<'a> {
    shared: &'a Shared,
    request: &'a HttpRequest,
    jobs: &'a Jobs,
    query: Query,
}

fn invalid(name: &str) -> WebError {
    WebError::BadRequest(format!("the parameter `{name}` is missing or invalid"))
}

impl Call<'_> {
    async fn dispatch(
        &self,
        operation: &str,
        payload: &mut Payload,
    ) -> Result<HttpResponse, WebError> {
        let (shared, jobs) = (self.shared, self.jobs);
        match (self.request.method().as_str(), operation) {
            ("POST", "jobs") => {
                let request = LeaseScan {
                    scanner: self.scanner()?,
                    database_unix_ms: self.parsed("database")?,
                    lease_ms: self.lease_ms()?.max(milliseconds(LEASE_MIN)),
                    accepts_retry: self.parsed("accepts_retry")?,
                };
                let is_immediate = self.query.text("immediate") == "true";
                let must_return = || is_immediate || shared.is_draining();
                let revision = self.query.get("revision");
                let offer = jobs.lease(request, revision, must_return).await?;
                return Ok(HttpResponse::Ok().json(offer));
            }
            ("GET", "databases") => {
                let databases = jobs.databases.list(shared.cache.as_ref()).await?;
                return Ok(HttpResponse::Ok().json(databases));
            }
            ("GET", "database") => {
                let blob: Digest = self.parsed("blob")?;
                let databases = jobs.databases.list(shared.cache.as_ref()).await?;
                let found = databases.iter().find(|it| it.layer.digest == blob);
                let found = found.ok_or_else(|| RegistryError::BlobUnknown(blob.clone()))?;
                return Ok(
                    self::blob(shared, self.request, found.repository.parse()?, blob).await?,
                );
            }
            ("GET", "blob") => {
                let (lease, blob) = (self.lease()?, self.parsed("blob")?);
                let holder = jobs.check_blob(&lease, &blob).await?;
                self.request.extensions_mut().insert(blobs::Leased);
                return Ok(self::blob(shared, self.request, holder.parse()?, blob).await?);
            }
            ("PUT", "lease") => {
                let renew = RenewScan {
                    lease: Some(self.lease()?),
                    lease_ms: self.lease_ms()?,
                    scanner: self.scanner()?,
                };
                jobs.renew(renew).await?;
            }
            ("PUT", "report") => self.report(payload).await?,
            ("PUT", "failure") => {
                let is_postponed = self.query.text("postponed") == "true";
                jobs.fail(self.lease()?, self.query.text("reason"), is_postponed)
                    .await?;
            }
            ("PUT", "fault") => health::report_fault(
                self.shared.registry.metadata(),
                &self.scanner()?,
                self.query.text("reason"),
            ),
            ("PUT", "update") => {
                let failure = self.query.given("reason");
                jobs.databases.record_update(&self.scanner()?, failure);
            }
            ("PUT", "not-image") => jobs.skip(self.lease()?).await?,
            _ => return Err(WebError::NotFound),
        }
        Ok(HttpResponse::NoContent().finish())
    }

    fn parsed<T: std::str::FromStr>(&self, name: &str) -> Result<T, WebError> {
        self.query.text(name).parse().map_err(|_| invalid(name))
    }

    fn scanner(&self) -> Result<String, WebError> {
        let name = Some(self.query.text("scanner")).filter(|it| SCANNERS.contains(it));
        Ok(name.ok_or_else(|| invalid("scanner"))?.to_owned())
    }

    fn lease_ms(&self) -> Result<u64, WebError> {
        let wanted = Duration::from_millis(self.parsed("lease_ms")?);
        Ok(milliseconds(wanted.min(LEASE_MAX)))
    }

    fn lease(&self) -> Result<Lease, WebError> {
        Ok(Lease {
            repository: self.parsed::<RepositoryName>("repository")?.to_string(),
            digest: self.parsed::<Digest>("digest")?.to_string(),
            id: self.parsed("lease")?,
        })
    }

    async fn report(&self, payload: &mut Payload) -> Result<(), WebError> {
        let (lease, length) = (self.lease()?, self.parsed::<usize>("report_bytes")?);
        let _permit = self.jobs.admit_report().await;
        let body = timeout(SUBMISSION_TIMEOUT, receive(payload)).await;
        let mut sbom = body.unwrap_or(Err(RegistryError::BodySlow.into()))?;
        if length > sbom.len() || length.max(sbom.len() - length) as u64 > REPORT_BYTES_MAX {
            return Err(invalid("report_bytes"));
        }
        let report = sbom.split_to(length);
        let lacks_packages = self.query.text("lacks_packages") == "true";
        Ok(Box::pin(self.jobs.submit(lease, report, sbom, lacks_packages)).await?)
    }
}

/// Reads a report and an SBOM.
async fn receive(payload: &mut Payload) -> Result<Bytes, WebError> {
    let mut body = BytesMut::new();
    while let Some(chunk) = payload.next().await {
        body.extend_from_slice(&chunk.map_err(|_| RegistryError::BodyBroken)?);
        if body.len() as u64 > 2 * REPORT_BYTES_MAX {
            return Err(WebError::BadRequest("the report is too large".to_owned()));
        }
    }
    Ok(body.freeze())
}

/// Serves a blob whose access the caller has checked. A cache fetches it if necessary.
pub(crate) async fn blob(
    shared: &Shared,
    request: &HttpRequest,
    name: RepositoryName,
    blob: Digest,
) -> Result<HttpResponse, RegistryError> {
    let scanned = roadstead_http::observed::usage::Scanned(name.clone());
    request.extensions_mut().insert(scanned);
    let endpoint = Endpoint::Blob(name.clone(), blob.clone());
    match cache::target(shared, request, &endpoint).await? {
        Some(cached) => Box::pin(cache::serve(shared, request, &endpoint, &cached)).await,
        None => Box::pin(blobs::get(shared, request, &name, &blob)).await,
    }
}
