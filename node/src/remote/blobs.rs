//! Blob downloads, mounts and uploads.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE};
use reqwest::{Body, Method, Response, StatusCode};
use roadstead_proto::{Algorithm, Digest, RepositoryName};
use tokio::sync::Notify;
use tokio::time::timeout;
use url::Url;

use super::limits::{RESPONSE_TIMEOUT, UPLOAD_TIMEOUT};
use super::response::{header, location, successful};
use super::{Client, Error};
use crate::error::Source;

/// The content of a blob, not yet checked against its digest.
pub(crate) struct Download {
    pub(crate) size: u64,
    /// Fails unless it has exactly `size` bytes.
    pub(crate) chunks: BoxStream<'static, Result<Bytes, Error>>,
}

impl Client {
    pub(crate) async fn blob_size(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<u64, Error> {
        let response = self
            .send(&self.call(Method::HEAD, name, &format!("blobs/{digest}")))
            .await?;
        let size = header(&response, "content-length").and_then(|text| text.parse().ok());
        size.ok_or_else(|| Error::invalid("the blob has no Content-Length"))
    }

    pub(crate) async fn blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Download, Error> {
        let response = self
            .send(&self.call(Method::GET, name, &format!("blobs/{digest}")))
            .await?;
        let size = match response.content_length() {
            Some(size) => size,
            None => self.blob_size(name, digest).await?,
        };
        Ok(Download {
            size,
            chunks: stream::try_unfold((response, size), next_chunk).boxed(),
        })
    }

    /// Returns the URL to upload to, or `None` if the blob was mounted from `from`.
    pub(crate) async fn begin_upload(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<Option<Url>, Error> {
        let mut call = self.call(Method::POST, name, "blobs/uploads/");
        if let Some(from) = from {
            call.url
                .query_pairs_mut()
                .append_pair("mount", digest.as_str())
                .append_pair("from", from.as_str());
            call.scope += &format!(" repository:{from}:pull");
        }
        if digest.algorithm() != Algorithm::Sha256 {
            call.url
                .query_pairs_mut()
                .append_pair("digest-algorithm", digest.algorithm().name());
        }
        let response = self.send(&call).await?;
        (response.status() != StatusCode::CREATED)
            .then(|| location(&response))
            .transpose()
    }

    /// Sends a whole blob in one request, which is not retried.
    pub(crate) async fn upload<E: Into<Source> + 'static>(
        &self,
        name: &RepositoryName,
        mut url: Url,
        digest: &Digest,
        size: u64,
        chunks: BoxStream<'static, Result<Bytes, E>>,
    ) -> Result<(), Error> {
        url.query_pairs_mut().append_pair("digest", digest.as_str());
        let call = self.call(Method::PUT, name, "blobs/uploads/");
        let progress = Arc::new(Notify::new());
        let body = reporting(chunks, Arc::clone(&progress));
        let sent = Box::pin(async {
            let authorization = self.authorizer.header(&call.scope).await?;
            let request = self.request(&call, url, authorization.as_ref())?;
            let request = request
                .header(CONTENT_TYPE, "application/octet-stream")
                .header(CONTENT_LENGTH, size);
            let response = request.body(body).send().await?;
            if response.status() == StatusCode::UNAUTHORIZED {
                self.authorizer
                    .challenged(&call.scope, authorization.as_ref(), response.headers())
                    .await?;
                return Err(Error::Login(
                    "the upload URL rejected the credentials".to_owned(),
                ));
            }
            successful(response).await.map(drop)
        });
        let stalled = async { while timeout(UPLOAD_TIMEOUT, progress.notified()).await.is_ok() {} };
        tokio::select! {
            result = sent => result.inspect_err(|error| self.note_pause(&call, error)),
            () = stalled => Err(Error::timeout()),
        }
    }
}

fn reporting<E: Into<Source> + 'static>(
    chunks: BoxStream<'static, Result<Bytes, E>>,
    progress: Arc<Notify>,
) -> Body {
    Body::wrap_stream(chunks.inspect(move |_| progress.notify_one()))
}

async fn next_chunk(
    (mut response, left): (Response, u64),
) -> Result<Option<(Bytes, (Response, u64))>, Error> {
    let chunk = timeout(RESPONSE_TIMEOUT, response.chunk()).await;
    match chunk.map_err(|_| Error::timeout())?? {
        None if left == 0 => Ok(None),
        Some(chunk) if chunk.len() as u64 <= left => {
            let left = left - chunk.len() as u64;
            Ok(Some((chunk, (response, left))))
        }
        _ => Err(Error::invalid("the blob does not have its announced size")),
    }
}
