//! Blob downloads, which resume when a connection ends early.

mod parts;
mod uploads;

use roadstead_cluster::boxed;
use std::ops::Range;

use bytes::{Buf, Bytes};
use futures::{StreamExt, TryStreamExt, stream};
use reqwest::{Method, Response, StatusCode};
use roadstead_proto::{Digest, RepositoryName};
use tokio::time::{sleep, timeout};

use self::parts::{Chunks, whole};
use crate::limits::{
    REPEATED_BYTES_MAX, RESPONSE_TIMEOUT, RESUMES_MAX, RETRIES, UNSIZED_BYTES_MAX, retry_delay,
};
use crate::transport::Call;
use crate::transport::response::header;
use crate::{Client, Error, optional};

/// The content of a blob, not yet checked against its digest.
pub struct Download {
    /// `None` if neither the registry nor the caller knows it.
    pub size: Option<u64>,
    /// Fails unless it has exactly `size` bytes, or without one at most [`UNSIZED_BYTES_MAX`].
    pub chunks: Chunks,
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
pub(crate) fn first_offset(response: &Response) -> Option<u64> {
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

    /// Sends only a `HEAD`, which Roadstead answers with 404 for a damaged blob.
    #[boxed]
    pub async fn head_size(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<u64>, Error> {
        let head = self.send(&self.blob_call(Method::HEAD, name, digest)).await;
        Ok(total_size(&head?))
    }

    /// Confirms that a blob exists, and returns its size if the registry states it. Only a `GET`
    /// decides that it is absent, because some registries refuse `HEAD` for a blob that they serve.
    #[boxed]
    pub async fn blob_size(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<u64>, Error> {
        match self.head_size(name, digest).await {
            Ok(Some(size)) => return Ok(Some(size)),
            Err(error) if error.is_outage() => return Err(error),
            _ => {}
        }
        self.size_by_first_byte(name, digest).await
    }

    async fn size_by_first_byte(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<u64>, Error> {
        let mut call = self.blob_call(Method::GET, name, digest);
        call.headers.push(("range", "bytes=0-0".to_owned()));
        match self.send(&call).await {
            // Only an empty blob has no first byte.
            Err(error) if error.has_status(&[416]) => Ok(Some(0)),
            response => Ok(total_size(&response?)),
        }
    }

    /// Whether a push can omit the blob. In doubt, it cannot.
    #[boxed]
    pub async fn has_intact_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, Error> {
        match self.head_size(name, digest).await {
            Err(error) if error.is_transient() => Err(error),
            found => Ok(found.is_ok()),
        }
    }

    /// Whether the first byte of a blob can be downloaded, and the blob is no shorter than `declared`.
    #[boxed]
    pub async fn serves_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        declared: u64,
    ) -> Result<bool, Error> {
        match self.size_by_first_byte(name, digest).await {
            Ok(Some(size)) => Ok(size >= declared),
            // Roadstead reports a damaged blob as absent to `HEAD`, and as an error to `GET`.
            Err(error) if error.has_status(&[500]) => match self.head_size(name, digest).await {
                Err(absence) if absence.is_not_found() => Ok(false),
                _ => Err(error),
            },
            found => Ok(optional(found)?.is_some()),
        }
    }

    /// `declared` is the size in a manifest, which applies if the registry states none.
    #[boxed]
    pub async fn blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        declared: Option<u64>,
    ) -> Result<Download, Error> {
        let call = self.blob_call(Method::GET, name, digest);
        let response = self.send(&call).await?;
        let size = match response.content_length() {
            Some(size) => Some(size),
            None => {
                let stated = self.head_size(name, digest).await.ok().flatten();
                stated.filter(|size| *size > 0).or(declared)
            }
        };
        Ok(match self.in_parts(&call, &response) {
            Some(parts) => self.download(call, parts, Some(response), 0, size),
            None => self.download(call, whole(response), None, 0, size),
        })
    }

    /// A part of a blob, which must not be empty. `None` if the registry ignores `Range`.
    #[boxed]
    pub async fn blob_range(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        range: Range<u64>,
    ) -> Result<Option<Download>, Error> {
        let mut call = self.blob_call(Method::GET, name, digest);
        call.headers = range_header(range.start, Some(range.end));
        let response = self.send(&call).await?;
        let is_partial = response.status() == StatusCode::PARTIAL_CONTENT
            && first_offset(&response) == Some(range.start);
        Ok(is_partial
            .then(|| self.download(call, whole(response), None, range.start, Some(range.end))))
    }

    /// `body` must start at the offset `start`.
    fn download(
        &self,
        call: Call,
        body: Chunks,
        spare: Option<Response>,
        start: u64,
        end: Option<u64>,
    ) -> Download {
        let transfer = Transfer {
            client: self.clone(),
            call,
            body,
            spare,
            position: start,
            delivered: start,
            end,
            failures: 0,
            resumes: 0,
        };
        Download {
            size: end.map(|end| end - start),
            chunks: stream::try_unfold(Box::new(transfer), Transfer::next).boxed(),
        }
    }
}

pub(crate) fn range_header(start: u64, end: Option<u64>) -> Vec<(&'static str, String)> {
    let last = end.map(|end| (end - 1).to_string()).unwrap_or_default();
    vec![("range", format!("bytes={start}-{last}"))]
}

struct Transfer {
    client: Client,
    /// Addressed to the registry, because a signed URL that it redirected to may have expired.
    call: Call,
    body: Chunks,
    /// The unread response with the whole blob, while `body` has its parts.
    spare: Option<Response>,
    /// The offset of the body's next byte. It is behind `delivered` if `Range` was ignored.
    position: u64,
    /// The offset of the first byte that was not delivered yet.
    delivered: u64,
    /// Without one, the blob ends with the first complete response.
    end: Option<u64>,
    /// Interruptions since the last delivered byte.
    failures: u32,
    resumes: u32,
}

impl Transfer {
    async fn next(mut self: Box<Self>) -> Result<Option<(Bytes, Box<Self>)>, Error> {
        loop {
            let chunk = timeout(RESPONSE_TIMEOUT, self.body.try_next()).await;
            let mut data = match chunk.unwrap_or(Err(Error::Timeout)) {
                Ok(Some(data)) => data,
                _ if self.end == Some(self.delivered) => return Ok(None),
                Ok(None) if self.end.is_none() => return Ok(None),
                Ok(None) => {
                    let error = Error::Network("the response ended early".to_owned());
                    self.recover(error).await?;
                    continue;
                }
                Err(error) => {
                    self.recover(error).await?;
                    continue;
                }
            };
            let repeated = (self.delivered - self.position).min(data.len() as u64);
            self.position = self.position.saturating_add(data.len() as u64);
            if self.position > self.end.unwrap_or(UNSIZED_BYTES_MAX) {
                return Err(Error::invalid(match self.end {
                    Some(_) => "the blob does not have its announced size",
                    None => "the blob is too large to fetch without a Content-Length or a manifest",
                }));
            }
            data.advance(repeated as usize);
            if !data.is_empty() {
                (self.delivered, self.failures) = (self.position, 0);
                return Ok(Some((data, self)));
            }
        }
    }

    /// Continues on one connection after `error`.
    async fn recover(&mut self, error: Error) -> Result<(), Error> {
        // Closes the connections of all parts, which may be what the registry objects to.
        self.body = stream::empty().boxed();
        let Some(spare) = self.spare.take() else {
            return self.resume(error).await;
        };
        if self.delivered <= REPEATED_BYTES_MAX || self.resume(error).await.is_err() {
            (self.body, self.position) = (whole(spare), 0);
        }
        Ok(())
    }

    /// Requests the remaining bytes, or returns `error` if that makes no progress.
    async fn resume(&mut self, error: Error) -> Result<(), Error> {
        if self.failures > RETRIES || self.resumes == RESUMES_MAX {
            return Err(error);
        }
        sleep(retry_delay(self.failures)).await;
        (self.failures, self.resumes) = (self.failures + 1, self.resumes + 1);
        self.call.headers = range_header(self.delivered, self.end);
        let response = match self.client.send(&self.call).await {
            // The blob exists, so a refusal must not be reported as its absence.
            Err(refusal) if !refusal.is_outage() => return Err(error),
            response => response?,
        };
        let offset = first_offset(&response).filter(|offset| *offset <= self.delivered);
        self.position = offset.ok_or_else(|| Error::invalid("it returned the wrong range"))?;
        self.body = whole(response);
        Ok(())
    }
}
