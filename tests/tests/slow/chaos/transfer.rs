//! Pushes of images and their blobs, with each request sent to a different node.

use std::time::{Duration, Instant};

use roadstead_tests::{Upload, fixture};

use super::caller::{Caller, Violation, count};
use super::stage::{GRACE, UPLOAD_AGE};

/// Allows for the registry truncating times to milliseconds.
const MARGIN: Duration = Duration::from_millis(5);
const CHUNK: usize = 40_000;
/// The maximum number of requests or attempts, far more than a blob needs even if each is retried.
const ROUNDS_MAX: usize = 200;
/// The maximum number of push attempts. A retry is needed only if a blob is collected before the
/// manifest references it, which is rare.
const ATTEMPTS_MAX: usize = 50;

/// The registry's guarantee that a blob stays in a repository for at least the grace period.
#[derive(Debug, Clone, Copy)]
pub(super) struct Guarantee {
    // When the successful request was sent, which is the earliest that the grace period can start.
    since: Instant,
}

impl Guarantee {
    /// Returns whether the blob is still guaranteed to exist, for a response received now.
    pub(super) fn holds(&self) -> bool {
        self.since.elapsed() + MARGIN < GRACE
    }
}

/// The outcome of an upload.
enum UploadOutcome {
    Committed(Guarantee),
    /// The upload no longer exists and must be restarted.
    Expired,
}

impl Caller<'_> {
    /// Pushes the blobs and the manifest. Returns whether every manifest `PUT` got a response on
    /// its first attempt.
    pub(super) fn push_image(
        &mut self,
        repository: &str,
        tag: &str,
        document: &fixture::Document,
        blobs: &[Vec<u8>],
    ) -> Result<bool, Violation> {
        let mut is_settled = true;
        for _ in 0..ATTEMPTS_MAX {
            let mut promises = Vec::new();
            for content in blobs {
                promises.push(self.push(repository, content)?);
            }
            let path = format!("manifests/{tag}");
            let put = self.send_with_retries(
                repository,
                &format!("PUT {path}"),
                |client| {
                    let request = client.repository(repository).request("PUT", &path);
                    let request = request.header("content-type", &document.media_type);
                    request.body(document.bytes())
                },
                |status, _| matches!(status, 201 | 404),
            )?;
            is_settled &= put.is_first_attempt;
            if put.response.status == 201 {
                return Ok(is_settled);
            }
            if promises.iter().all(Guarantee::holds) {
                let message = format!("a blob went before its grace was over: {}", put.response);
                return Err(self.violation(repository, &message));
            }
        }
        let message = format!("{tag} cannot be pushed in {ATTEMPTS_MAX} attempts");
        Err(self.violation(repository, &message))
    }

    /// Pushes a blob unless it already exists, as real clients do.
    pub(super) fn push(
        &mut self,
        repository: &str,
        content: &[u8],
    ) -> Result<Guarantee, Violation> {
        let digest = fixture::digest(content);
        let subject = repository;
        for _ in 0..ROUNDS_MAX {
            let path = format!("blobs/{digest}");
            let head = self.send_with_retries(
                subject,
                &format!("HEAD {path}"),
                |client| client.repository(repository).request("HEAD", &path),
                |status, _| matches!(status, 200 | 404),
            )?;
            if head.response.status == 200 {
                return Ok(Guarantee { since: head.sent });
            }
            if let UploadOutcome::Committed(guarantee) = self.upload(repository, content)? {
                return Ok(guarantee);
            }
        }
        let message = format!("{digest} cannot be pushed in {ROUNDS_MAX} attempts");
        Err(self.violation(subject, &message))
    }

    fn upload(&mut self, repository: &str, content: &[u8]) -> Result<UploadOutcome, Violation> {
        let begun = self.send_with_retries(
            repository,
            "POST",
            |client| {
                client
                    .repository(repository)
                    .request("POST", "blobs/uploads/")
            },
            |status, _| status == 202,
        )?;
        let client = self.common.clients[0].repository(repository);
        let mut upload = client.upload(&begun.response);
        let subject = upload.path();
        let mut last_activity = begun.sent;
        let digest = fixture::digest(content);
        let in_chunks = content.len() > CHUNK;
        if in_chunks && !self.chunks(&subject, &mut upload, content, &mut last_activity)? {
            return Ok(UploadOutcome::Expired);
        }
        let rest = if in_chunks { &[] } else { content };
        let closed = self.send_with_retries(
            &subject,
            &format!("PUT {digest}"),
            |client| upload.through(client).final_put(digest.as_str()).body(rest),
            // An earlier attempt may have committed the blob, which may since have been collected.
            |status, is_first| {
                status == 201
                    || status == 404 && (!is_first || last_activity.elapsed() > UPLOAD_AGE)
            },
        )?;
        Ok(match closed.response.status {
            201 => UploadOutcome::Committed(Guarantee { since: closed.sent }),
            _ => UploadOutcome::Expired,
        })
    }

    /// Sends the content in chunks. Returns `false` if the upload expired.
    fn chunks(
        &mut self,
        subject: &str,
        upload: &mut Upload,
        content: &[u8],
        last_activity: &mut Instant,
    ) -> Result<bool, Violation> {
        let mut offset = 0;
        for _ in 0..ROUNDS_MAX {
            if offset == content.len() {
                return Ok(true);
            }
            let end = content.len().min(offset + CHUNK);
            let (node, sent) = (self.next(), Instant::now());
            let response = self.send_once(node, subject, |client| {
                let request = upload.through(client).request("PATCH");
                let request = request.header("content-range", &format!("{offset}-{}", end - 1));
                let what = format!("PATCH from {offset} to {end}");
                (what, request.body(&content[offset..end]))
            });
            count(&self.common.counts.chunks);
            match response.as_ref().map(|response| response.status) {
                Some(202) => {
                    offset = end;
                    *last_activity = sent;
                    continue;
                }
                Some(404) if last_activity.elapsed() > UPLOAD_AGE => return Ok(false),
                // An earlier attempt at this chunk may have progressed further than was
                // acknowledged.
                None | Some(416) => {}
                Some(_) => {
                    let response = response.map(|response| response.to_string());
                    let message = format!("not expected: {}", response.unwrap_or_default());
                    return Err(self.violation(subject, &message));
                }
            }
            let Some(reported) = self.offset(subject, upload, last_activity)? else {
                return Ok(false);
            };
            // `0-0` is ambiguous: it means zero bytes or one byte.
            let reported = if reported == 0 { 0 } else { reported + 1 };
            if reported < offset || reported > end {
                let message =
                    format!("it is at {reported}; {offset} were acknowledged, {end} were sent");
                return Err(self.violation(subject, &message));
            }
            offset = reported;
        }
        let message = format!("it does not come to its end in {ROUNDS_MAX} requests");
        Err(self.violation(subject, &message))
    }

    /// Returns the offset of the last byte that the registry has received, or `None` if the upload
    /// expired.
    fn offset(
        &mut self,
        subject: &str,
        upload: &Upload,
        last_activity: &mut Instant,
    ) -> Result<Option<usize>, Violation> {
        let query = self.send_with_retries(
            subject,
            "GET of the offset",
            |client| upload.through(client).request("GET"),
            |status, _| status == 204 || status == 404 && last_activity.elapsed() > UPLOAD_AGE,
        )?;
        if query.response.status == 404 {
            return Ok(None);
        }
        let range = query.response.header("range");
        let last = range.strip_prefix("0-").and_then(|last| last.parse().ok());
        let message = || self.violation(subject, &format!("no offset: {}", query.response));
        last.map(Some).ok_or_else(message)
    }
}
