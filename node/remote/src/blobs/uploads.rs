//! Blob mounts and uploads.
//!
//! A blob is sent in one request, which every registry supports. After an interruption, the next
//! attempt sends it in chunks, and resumes from the offset that the registry reports.

use roadstead_cluster::boxed;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE};
use reqwest::{Body, Method, Response, StatusCode};
use roadstead_base::error::Source;
use roadstead_base::runtime::mutex::lock;
use roadstead_proto::{Algorithm, Digest, RepositoryName};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use url::Url;

use crate::limits::{CHUNK_BYTES_MAX, CHUNK_BYTES_MIN, RETRIES, UPLOAD_TIMEOUT};
use crate::transport::Call;
use crate::transport::response::{header, location, successful};
use crate::{Client, Error};

const BINARY: &str = "application/octet-stream";

type Chunks = BoxStream<'static, Result<Bytes, Source>>;

/// The size of the chunks to try after a request of `bytes` was interrupted.
fn smaller(bytes: usize) -> usize {
    (bytes / 4).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX)
}

impl Client {
    /// Returns the URL to upload to, or `None` if the blob was mounted from `from`.
    #[boxed]
    pub async fn begin_upload(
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
            .then(|| self.upload_url(&response))
            .transpose()
    }

    /// Stores a blob with a single request, which few registries besides Roadstead accept.
    #[boxed]
    pub async fn post_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        content: Bytes,
    ) -> Result<(), Error> {
        let mut call = self.call(Method::POST, name, "blobs/uploads/");
        let query = [("digest", digest.as_str())];
        call.url.query_pairs_mut().extend_pairs(query);
        call.headers.push(("content-type", BINARY.to_owned()));
        call.body = content;
        match self.send(&call).await?.status() {
            StatusCode::CREATED => Ok(()),
            _ => Err(Error::invalid("it did not store the blob")),
        }
    }

    fn upload_url(&self, response: &Response) -> Result<Url, Error> {
        Ok(self.authorizer.own(location(response)?))
    }

    /// Fails unless the client may push to the repository. Writes nothing.
    #[boxed]
    pub async fn check_push(&self, name: &RepositoryName) -> Result<(), Error> {
        let path = format!("blobs/uploads/{}", uuid::Uuid::new_v4());
        let call = self.call(Method::PUT, name, &path).with_method(Method::GET);
        crate::optional(self.send(&call).await).map(drop)
    }

    /// Sends a blob. After an error that [`Error::is_interruption`], call it again with a new URL.
    pub async fn upload<E: Into<Source> + 'static>(
        &self,
        name: &RepositoryName,
        url: Url,
        digest: &Digest,
        size: u64,
        chunks: BoxStream<'static, Result<Bytes, E>>,
    ) -> Result<(), Error> {
        let chunks: Chunks = chunks.map_err(Into::into).boxed();
        let mut call = self.call(Method::PUT, name, "blobs/uploads/");
        call.url = url;
        let chunk_size = lock(&self.memory.chunk_sizes).pop(digest);
        let mut request_size = chunk_size.unwrap_or(usize::try_from(size).unwrap_or(usize::MAX));
        let result = match chunk_size {
            None => {
                let upload = Box::pin(self.upload_whole(call, digest, size, chunks));
                self.memory.window.admit(upload).await
            }
            Some(_) => Box::pin(self.upload_chunks(call, digest, &mut request_size, chunks)).await,
        };
        let error = match result {
            Ok(()) => return Ok(()),
            Err(error) => error,
        };
        if chunk_size.is_some() && error.has_status(&[400, 404, 405, 416, 501]) {
            // The next attempt sends one request again.
            return Err(Error::Network(format!("chunked upload refused: {error}")));
        }
        // Chunks also pass a gateway's size limit, and can be repeated with a new token.
        let needs_chunks = chunk_size.is_none() && error.has_status(&[401, 413]);
        if needs_chunks || error.is_interruption() {
            lock(&self.memory.chunk_sizes).put(digest.clone(), smaller(request_size));
        }
        Err(if needs_chunks {
            Error::Network(format!("upload interrupted: {error}"))
        } else {
            error
        })
    }

    async fn upload_whole(
        &self,
        mut call: Call,
        digest: &Digest,
        size: u64,
        chunks: Chunks,
    ) -> Result<(), Error> {
        call.url
            .query_pairs_mut()
            .append_pair("digest", digest.as_str());
        let progress = Arc::new(Notify::new());
        let notifier = Arc::clone(&progress);
        let body = Body::wrap_stream(chunks.inspect(move |_| notifier.notify_one()));
        let sent = Box::pin(async {
            let authorization = self.authorizer.header(&call.scope, Instant::now()).await?;
            let request = self.request(&call, call.url.clone(), authorization.as_ref())?;
            let request = request
                .header(CONTENT_TYPE, BINARY)
                .header(CONTENT_LENGTH, size);
            successful(request.body(body).send().boxed().await?)
                .await
                .map(drop)
        });
        let stalled = async { while timeout(UPLOAD_TIMEOUT, progress.notified()).await.is_ok() {} };
        let result = tokio::select! {
            result = sent => result.inspect_err(|error| self.note_pause(&call, error)),
            () = stalled => Err(Error::Timeout),
        };
        match result {
            Err(error) if error.is_expiry() => Err(Error::Network(error.to_string())),
            result => result,
        }
    }

    /// Reduces `chunk_size` after each interruption that stored nothing.
    async fn upload_chunks(
        &self,
        mut call: Call,
        digest: &Digest,
        chunk_size: &mut usize,
        chunks: Chunks,
    ) -> Result<(), Error> {
        let (mut chunks, mut buffer) = (chunks.fuse(), BytesMut::new());
        let (mut offset, mut failures) = (0, 0);
        loop {
            while buffer.len() < *chunk_size {
                let Some(data) = chunks.next().await else {
                    break;
                };
                let data = data.map_err(|error| Error::Network(error.to_string()))?;
                buffer.extend_from_slice(&data);
            }
            let length = buffer.len().min(*chunk_size);
            if length == 0 {
                break;
            }
            let chunk = Bytes::copy_from_slice(&buffer[..length]);
            let stored = match self.patch(&mut call, offset, chunk).await {
                Ok(()) => length,
                Err(error) if !error.is_interruption() => return Err(error),
                Err(error) => match self.stored_since(&mut call, offset).await {
                    Some(0) if failures < RETRIES => {
                        (failures, *chunk_size) = (failures + 1, smaller(length));
                        continue;
                    }
                    Some(stored) if (1..=length).contains(&stored) => stored,
                    _ => return Err(error),
                },
            };
            buffer.advance(stored);
            (offset, failures) = (offset + stored as u64, 0);
        }
        call.url
            .query_pairs_mut()
            .append_pair("digest", digest.as_str());
        self.send_once(&call, UPLOAD_TIMEOUT).await.map(drop)
    }

    /// Sends one chunk, and updates the URL in `upload`.
    async fn patch(&self, upload: &mut Call, offset: u64, chunk: Bytes) -> Result<(), Error> {
        let last = offset + chunk.len() as u64 - 1;
        let mut call = upload.with_method(Method::PATCH);
        call.headers = vec![
            ("content-type", BINARY.to_owned()),
            ("content-range", format!("{offset}-{last}")),
            // The link may limit the bytes or the age of a connection.
            ("connection", "close".to_owned()),
        ];
        call.body = chunk;
        upload.url = self.upload_url(&self.send_once(&call, UPLOAD_TIMEOUT).await?)?;
        Ok(())
    }

    /// The bytes that the registry has after `offset`, or `None` if it cannot resume the upload.
    async fn stored_since(&self, upload: &mut Call, offset: u64) -> Option<usize> {
        let response = self.send(&upload.with_method(Method::GET)).await.ok()?;
        if let Ok(url) = self.upload_url(&response) {
            upload.url = url;
        }
        let (_, last) = header(&response, "range")?.split_once('-')?;
        // An empty upload is also reported as `0-0`.
        let stored = match last.parse::<u64>().ok()? {
            0 => 0,
            last => last.checked_add(1)?,
        };
        stored.checked_sub(offset)?.try_into().ok()
    }
}
