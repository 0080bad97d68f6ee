//! Connects the bucket to the shared object store implementation.

use std::ops::Range;
use std::time::Duration;

use async_trait::async_trait;
use aws_sdk_s3::config::Builder;
use futures::{StreamExt, stream};
use url::Url;

use super::bucket::Bucket;
use super::client::retries;
use super::failure::status;
use super::requests::object_size;
use super::{deletion, listing, probe};
use crate::error::{Error, Result};
use crate::path::ObjectKey;
use crate::remote::{Backend, Cursor, DeleteScope, Download, Page, http_range};
use crate::store::ObjectInfo;

#[async_trait]
impl Backend for Bucket {
    fn driver(&self) -> &'static str {
        "s3"
    }

    fn subject(&self, action: &str, name: &str) -> String {
        Bucket::subject(self, action, name)
    }

    fn keeps_versions(&self) -> bool {
        self.versions.are_kept()
    }

    fn needs_probe(&self) -> bool {
        self.quirks.detected.get().is_none()
    }

    async fn probe(&self) -> Result<()> {
        probe::repeat(self).await
    }

    async fn download(&self, name: &str, range: Option<&Range<u64>>) -> Result<Option<Download>> {
        self.get_object(name, range, None).await
    }

    async fn download_once(
        &self,
        name: &str,
        range: Option<&Range<u64>>,
    ) -> Result<Option<Download>> {
        let once = Builder::new().retry_config(retries(1));
        self.get_object(name, range, Some(once)).await
    }

    async fn entries(&self, prefix: &str, cursor: Cursor) -> Result<Page<ObjectInfo>> {
        match cursor {
            Cursor::Objects(token) => listing::objects(self, prefix, token).await,
            Cursor::Uploads(markers) => listing::uploads(self, prefix, markers).await,
        }
    }

    async fn directories(&self, prefix: &str, cursor: Cursor) -> Result<Page<String>> {
        listing::directories(self, prefix, cursor.into_token()).await
    }

    async fn delete(&self, keys: Vec<ObjectKey>, scope: DeleteScope) -> Vec<Result<()>> {
        deletion::remove(self, keys, scope).await
    }

    async fn signed_url(&self, name: &str, valid_for: Duration) -> Result<Option<Url>> {
        let signed = self.presigner.url(self, name, valid_for).await;
        signed.map_err(|source| Error::unavailable(self.subject("presign", name), source))
    }
}

impl Bucket {
    async fn get_object(
        &self,
        name: &str,
        range: Option<&Range<u64>>,
        config: Option<Builder>,
    ) -> Result<Option<Download>> {
        let get = self.client.get_object().bucket(self.name());
        let get = get.key(self.key(name)).set_range(range.map(http_range));
        let mut get = get.customize();
        if let Some(config) = config {
            get = get.config_override(config);
        }
        let response = match get.send().await {
            Ok(response) => response,
            Err(error) if status(&error) == Some(416) => return Ok(None),
            Err(error) => return Err(self.failed("read", name, error)),
        };
        self.versions.note_read(response.version_id());
        // SeaweedFS serves a directory as an empty object without an ETag; only HEAD returns 404.
        if response.e_tag() == Some("\"\"") {
            self.size_of(name).await?;
        }
        if range.is_some() && response.content_range().is_none() {
            return Ok(None);
        }
        let size = object_size(&response).ok_or_else(|| {
            Error::unavailable(
                self.subject("read", name),
                "the response has no object size",
            )
        })?;
        let body = stream::unfold(response.body, |mut body| async move {
            Some((body.next().await?.map_err(Into::into), body))
        });
        Ok(Some(Download {
            size,
            modified_unix_ms: response
                .last_modified
                .and_then(|time| time.to_millis().ok()),
            body: body.boxed(),
        }))
    }
}
