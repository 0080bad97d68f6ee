//! Blob downloads, which resume when a connection ends early.

use std::ops::Range;

use bytes::{Buf, Bytes};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use reqwest::{Method, Response, StatusCode};
use roadstead_proto::{Digest, RepositoryName};
use tokio::time::{sleep, timeout};

use super::limits::{RESPONSE_TIMEOUT, RESUMES_MAX, RETRIES, retry_delay};
use super::response::header;
use super::transport::Call;
use super::{Client, Error};

/// The content of a blob, not yet checked against its digest.
pub(crate) struct Download {
    pub(crate) size: u64,
    /// Fails unless it has exactly `size` bytes.
    pub(crate) chunks: BoxStream<'static, Result<Bytes, Error>>,
}

/// The size of the whole blob, according to a complete or partial response.
fn total_size(response: &Response) -> Option<u64> {
    match response.status() {
        StatusCode::PARTIAL_CONTENT => header(response, "content-range")?.rsplit('/').next(),
        _ => header(response, "content-length"),
    }?
    .parse()
    .ok()
}

/// The offset in the blob at which the body of a response starts.
fn first_offset(response: &Response) -> Option<u64> {
    if response.status() != StatusCode::PARTIAL_CONTENT {
        return Some(0);
    }
    let range = header(response, "content-range")?.strip_prefix("bytes ")?;
    range.split_once('-')?.0.parse().ok()
}

impl Client {
    fn blob_call(&self, method: Method, name: &RepositoryName, digest: &Digest) -> Call {
        self.call(method, name, &format!("blobs/{digest}"))
    }

    /// Falls back to `GET`, because some registries refuse `HEAD` for a blob that they serve.
    pub(crate) async fn blob_size(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<u64, Error> {
        let head = self.send(&self.blob_call(Method::HEAD, name, digest)).await;
        let absence = match head.map(|response| total_size(&response)) {
            Ok(Some(size)) => return Ok(size),
            Err(error) if error.is_outage() => return Err(error),
            head => head.err().filter(Error::is_not_found),
        };
        let mut call = self.blob_call(Method::GET, name, digest);
        call.headers.push(("range", "bytes=0-0".to_owned()));
        match self.send(&call).await {
            // Only an empty blob has no first byte.
            Err(error) if error.has_status(&[416]) => Ok(0),
            // Roadstead reports a damaged blob as absent to `HEAD`, and as an error to `GET`.
            Err(error) if error.has_status(&[500]) => Err(absence.unwrap_or(error)),
            response => total_size(&response?)
                .ok_or_else(|| Error::invalid("the blob has no Content-Length")),
        }
    }

    pub(crate) async fn blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Download, Error> {
        let call = self.blob_call(Method::GET, name, digest);
        let response = self.send(&call).await?;
        let size = match response.content_length() {
            Some(size) => size,
            None => self.blob_size(name, digest).await?,
        };
        Ok(self.download(call, response, 0..size))
    }

    /// A part of a blob, which must not be empty. `None` if the registry ignores `Range`.
    pub(crate) async fn blob_range(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        range: Range<u64>,
    ) -> Result<Option<Download>, Error> {
        let mut call = self.blob_call(Method::GET, name, digest);
        call.headers = range_header(&range);
        let response = self.send(&call).await?;
        let is_partial = response.status() == StatusCode::PARTIAL_CONTENT
            && first_offset(&response) == Some(range.start);
        Ok(is_partial.then(|| self.download(call, response, range)))
    }

    /// `response` must start at the start of `range`.
    fn download(&self, call: Call, response: Response, range: Range<u64>) -> Download {
        let size = range.end - range.start;
        let transfer = Transfer {
            client: self.clone(),
            call,
            response,
            position: range.start,
            left: range,
            failures: 0,
            resumes: 0,
        };
        Download {
            size,
            chunks: stream::try_unfold(Box::new(transfer), Transfer::next).boxed(),
        }
    }
}

fn range_header(range: &Range<u64>) -> Vec<(&'static str, String)> {
    vec![("range", format!("bytes={}-{}", range.start, range.end - 1))]
}

struct Transfer {
    client: Client,
    /// Addressed to the registry, because a signed URL that it redirected to may have expired.
    call: Call,
    response: Response,
    /// The offset of the response's next byte. It is behind `left` if `Range` was ignored.
    position: u64,
    /// The bytes that were not delivered yet.
    left: Range<u64>,
    /// Interruptions since the last delivered byte.
    failures: u32,
    resumes: u32,
}

impl Transfer {
    async fn next(mut self: Box<Self>) -> Result<Option<(Bytes, Box<Self>)>, Error> {
        loop {
            let chunk = match timeout(RESPONSE_TIMEOUT, self.response.chunk()).await {
                Ok(chunk) => chunk.map_err(Error::from),
                Err(_) => Err(Error::timeout()),
            };
            let mut data = match chunk {
                Ok(Some(data)) => data,
                _ if self.left.is_empty() => return Ok(None),
                Ok(None) => {
                    let error = Error::Network("the response ended early".to_owned());
                    self.resume(error).await?;
                    continue;
                }
                Err(error) => {
                    self.resume(error).await?;
                    continue;
                }
            };
            let repeated = (self.left.start - self.position).min(data.len() as u64);
            self.position = self.position.saturating_add(data.len() as u64);
            if self.position > self.left.end {
                return Err(Error::invalid("the blob does not have its announced size"));
            }
            data.advance(repeated as usize);
            if !data.is_empty() {
                (self.left.start, self.failures) = (self.position, 0);
                return Ok(Some((data, self)));
            }
        }
    }

    /// Requests the remaining bytes, or returns `error` if that makes no progress.
    async fn resume(&mut self, error: Error) -> Result<(), Error> {
        if self.failures > RETRIES || self.resumes == RESUMES_MAX {
            return Err(error);
        }
        sleep(retry_delay(self.failures)).await;
        (self.failures, self.resumes) = (self.failures + 1, self.resumes + 1);
        self.call.headers = range_header(&self.left);
        self.response = match self.client.send(&self.call).await {
            // The blob exists, so a refusal must not be reported as its absence.
            Err(refusal) if !refusal.is_outage() => return Err(error),
            response => response?,
        };
        let offset = first_offset(&self.response).filter(|offset| *offset <= self.left.start);
        self.position = offset.ok_or_else(|| Error::invalid("it returned the wrong range"))?;
        Ok(())
    }
}
