//! The worker's side of the [protocol].

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use reqwest::redirect::Policy;
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use roadstead_base::error::with_causes;
use roadstead_base::net::outbound;
use roadstead_cluster::milliseconds;
use roadstead_gate::scan_queue::protocol::{Database, Job, Offer};
use roadstead_gate::scan_queue::{protocol, read_secrets};
use roadstead_proto::{Digest, Hasher};
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use url::Url;

use crate::limits::{ATTEMPTS_MAX, DOWNLOAD_BYTES_MAX, LEASE_TIMEOUT, READ_TIMEOUT, REDIRECTS_MAX};
use crate::{BACKOFF, Settings, workspace};

/// Starts the registry's messages about the upstream of a pull-through cache.
const UPSTREAM: &str = "the upstream registry";

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("the lease has ended")]
    LeaseEnded,
    /// Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Failed(String),
    #[error("the total exceeds {} GiB", DOWNLOAD_BYTES_MAX >> 30)]
    TooLarge,
}

impl From<reqwest::Error> for Error {
    fn from(error: reqwest::Error) -> Self {
        Self::Unavailable(outbound::describe(error))
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::Failed(workspace::failed(error))
    }
}

/// The result of a job.
pub(crate) enum Outcome {
    /// The body has the report, followed by the SBOM.
    Report {
        body: Bytes,
        report_bytes: usize,
        lacks_packages: bool,
        has_read_layers: bool,
    },
    NotImage,
    Failed(String),
    /// A failure that says nothing about the image.
    Postponed(String),
}

pub(crate) struct Client {
    http: outbound::Client,
    base: Url,
    secret_file: PathBuf,
    scanner: &'static str,
}

impl Client {
    pub(crate) async fn new(settings: &Settings) -> Result<Self, String> {
        read_secrets(&settings.secret_file).await?;
        // A redirect to the object store does not carry the secret.
        let http = outbound::http1_client(settings.ca.as_deref(), |builder| {
            let builder = builder.redirect(Policy::limited(REDIRECTS_MAX));
            builder.referer(false).read_timeout(READ_TIMEOUT)
        });
        Ok(Self {
            http: http.map_err(|error| with_causes(&error))?,
            base: settings.registry.clone(),
            secret_file: settings.secret_file.clone(),
            scanner: settings.kind.name(),
        })
    }

    fn request(&self, method: Method, operation: &str) -> RequestBuilder {
        let (mut url, prefix) = (self.base.clone(), self.base.path().trim_end_matches('/'));
        url.set_path(&format!("{prefix}/api/v1/scanner/{operation}"));
        self.http.request(method, url)
    }

    fn about(&self, job: &Job, method: Method, operation: &str) -> RequestBuilder {
        self.request(method, operation)
            .query(&[("repository", job.repository.as_str())])
            .query(&[("digest", job.digest.as_str())])
            .query(&[("lease", job.lease)])
    }

    /// Reads the secret each time, so that it can be replaced without a restart.
    async fn send(&self, request: RequestBuilder) -> Result<Response, Error> {
        let secrets = read_secrets(&self.secret_file).await;
        let secrets = secrets.map_err(Error::Unavailable)?;
        let response = request.bearer_auth(&secrets[0]).send().await?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let problem: Value = response.json().await.unwrap_or_default();
        let message = problem["errors"][0]["message"].as_str();
        if message == Some(protocol::LEASE_ENDED) {
            return Err(Error::LeaseEnded);
        }
        let message = message.map_or_else(
            || format!("the registry responded with {status}"),
            str::to_owned,
        );
        // Waiting for an upstream would keep the slot from all other images.
        let is_transient = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
        if is_transient && !message.starts_with(UPSTREAM) {
            return Err(Error::Unavailable(message));
        }
        Err(Error::Failed(message))
    }

    pub(crate) async fn lease(
        &self,
        database_unix_ms: u64,
        lease: Duration,
        accepts_retry: bool,
        revision: Option<&str>,
    ) -> Result<Offer, Error> {
        let request = self
            .request(Method::POST, "jobs")
            .query(&[("revision", revision)])
            .query(&[("scanner", self.scanner)])
            .query(&[
                ("database", database_unix_ms),
                ("lease_ms", milliseconds(lease)),
            ])
            .query(&[
                ("accepts_retry", accepts_retry),
                ("immediate", !accepts_retry),
            ]);
        Ok(self
            .send(request.timeout(LEASE_TIMEOUT))
            .await?
            .json()
            .await?)
    }

    /// Extends a lease, or returns the job to the queue if `lease` is zero.
    pub(crate) async fn renew(&self, job: &Job, lease: Duration) -> Result<(), Error> {
        let request = self
            .about(job, Method::PUT, "lease")
            .query(&[("scanner", self.scanner)])
            .query(&[("lease_ms", milliseconds(lease))]);
        self.send(request).await.map(drop)
    }

    pub(crate) async fn submit(&self, job: &Job, outcome: &Outcome) -> Result<(), Error> {
        let put = |operation| self.about(job, Method::PUT, operation);
        let failure = |reason: &str, is_postponed: bool| {
            let request = put("failure").query(&[("reason", protocol::reason(reason))]);
            request.query(&[("postponed", is_postponed)])
        };
        let request = || match outcome {
            Outcome::Report {
                body,
                report_bytes,
                lacks_packages,
                ..
            } => put("report")
                .query(&[("report_bytes", report_bytes)])
                .query(&[("lacks_packages", lacks_packages)])
                .body(body.clone()),
            Outcome::NotImage => put("not-image"),
            Outcome::Failed(reason) => failure(reason, false),
            Outcome::Postponed(reason) => failure(reason, true),
        };
        let result = retry(async || self.send(request()).await.map(drop)).await;
        if let (Err(error @ (Error::Failed(_) | Error::Unavailable(_))), Outcome::Report { .. }) =
            (&result, outcome)
        {
            // A proxy may have refused the report. If the registry did, the job has already failed.
            let reason = format!("cannot submit the report: {error}");
            let _ = self.send(failure(&reason, true)).await;
        }
        result
    }

    /// Tells the registry that this worker has paused.
    pub(crate) async fn report_fault(&self, reason: &str) -> Result<(), Error> {
        let request = self.request(Method::PUT, "fault").timeout(LEASE_TIMEOUT);
        let reason = protocol::reason(reason);
        let request = request.query(&[("scanner", self.scanner), ("reason", &reason)]);
        self.send(request).await.map(drop)
    }

    /// Tells the registry why updates of the database fail, or that one has succeeded. The response is
    /// ignored, because a lost report must not stop the worker.
    pub(crate) async fn report_update(&self, failure: Option<&str>) {
        let request = self
            .request(Method::PUT, "update")
            .query(&[("scanner", self.scanner)])
            .query(&[("reason", failure.map(protocol::reason))]);
        let _ = self.send(request.timeout(LEASE_TIMEOUT)).await;
    }

    /// Returns at least the first `bytes` of a blob of a job's image, or else all of it.
    pub(crate) async fn head(
        &self,
        job: &Job,
        blob: &Digest,
        bytes: u64,
    ) -> Result<Vec<u8>, Error> {
        let attempt = async || {
            let request = self.about(job, Method::GET, "blob");
            let mut response = self.send(request.query(&[("blob", blob.as_str())])).await?;
            let mut head = Vec::new();
            while let Some(chunk) = response.chunk().await? {
                head.extend_from_slice(&chunk);
                if head.len() as u64 > bytes {
                    return Ok(head);
                }
            }
            if blob.algorithm().digest(&head) != *blob {
                return Err(mismatch());
            }
            Ok(head)
        };
        retry(attempt).await
    }

    pub(crate) async fn databases(&self) -> Result<Vec<Database>, Error> {
        let request = self.request(Method::GET, "databases");
        Ok(self.send(request).await?.json().await?)
    }

    /// Downloads a blob of a job's image, or else of a database. Returns its size, which together
    /// with the bytes that were `used` before must be within the limit of a download.
    pub(crate) async fn download(
        &self,
        job: Option<&Job>,
        blob: &Digest,
        path: &Path,
        used: u64,
    ) -> Result<u64, Error> {
        let attempt = async || {
            let request = match job {
                Some(job) => self.about(job, Method::GET, "blob"),
                None => self.request(Method::GET, "database"),
            };
            let mut response = self.send(request.query(&[("blob", blob.as_str())])).await?;
            let mut file = tokio::fs::File::create(path).await?;
            let (mut hasher, mut size) = (Hasher::new(blob.algorithm()), 0);
            while let Some(chunk) = response.chunk().await? {
                size += chunk.len() as u64;
                if used + size > DOWNLOAD_BYTES_MAX {
                    return Err(Error::TooLarge);
                }
                hasher.update(&chunk);
                file.write_all(&chunk).await?;
            }
            file.flush().await?;
            if hasher.finish() != *blob {
                return Err(mismatch());
            }
            Ok(size)
        };
        retry(attempt).await
    }
}

fn mismatch() -> Error {
    Error::Failed("its content does not match its digest".to_owned())
}

/// Repeats a request while the registry is unavailable, as it is during an election.
async fn retry<T>(attempt: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
    let mut failures = 0;
    loop {
        match attempt().await {
            Err(Error::Unavailable(_)) if failures + 1 < ATTEMPTS_MAX => {
                tokio::time::sleep(BACKOFF.delay(failures)).await;
                failures += 1;
            }
            result => return result,
        }
    }
}
