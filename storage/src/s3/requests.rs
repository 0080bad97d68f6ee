//! The S3 requests that uploads use.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use aws_sdk_s3::config::Builder;
use aws_sdk_s3::config::timeout::TimeoutConfig;
use aws_sdk_s3::operation::get_object::GetObjectOutput;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{
    CompletedMultipartUpload, CompletedPart, ObjectCannedAcl, ServerSideEncryption, StorageClass,
};
use aws_smithy_runtime_api::box_error::BoxError;
use aws_smithy_runtime_api::client::interceptors::context::BeforeTransmitInterceptorContextRef;
use aws_smithy_runtime_api::client::interceptors::{Intercept, dyn_dispatch_hint};
use aws_smithy_runtime_api::client::runtime_components::RuntimeComponents;
use aws_smithy_types::config_bag::ConfigBag;
use bytes::Bytes;
use futures::FutureExt;
use tokio::time::{Instant, sleep, timeout};

use super::bucket::Bucket;
use super::failure::status;
use super::listing::next_position;
use super::signing::Payload;
use super::{deletion, quirks};
use crate::error::{Cause, Error, Result};
use crate::limits::{
    STORE_ASSEMBLY_TIME, STORE_ATTEMPT_TIME, STORE_BYTES_PER_SECOND_MIN,
    STORE_COMPLETION_POLL_INTERVAL, STORE_COPIED_PER_SECOND_MIN, STORE_OPERATION_TIME,
    STORE_READ_TIME,
};
use crate::parts::{Part, PartRules, PartStore};
use crate::path::ARCHIVE_PREFIX;
use crate::remote::http_range;

/// The prefix of every checkpoint payload of this driver. Never change it; a new format needs a new
/// tag.
const CHECKPOINT_TAG: &[u8] = b"s3-1";

/// Counts the attempts of a request. The SDK retries requests that may not have arrived.
#[derive(Clone, Debug, Default)]
struct Attempts(Arc<AtomicU32>);

#[dyn_dispatch_hint]
impl Intercept for Attempts {
    fn name(&self) -> &'static str {
        "attempts"
    }

    fn read_before_attempt(
        &self,
        _context: &BeforeTransmitInterceptorContextRef<'_>,
        _components: &RuntimeComponents,
        _config: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

impl Bucket {
    fn encryption(&self) -> Option<ServerSideEncryption> {
        let by_key = self.options.key_id.is_some();
        self.options.encrypt.then_some(if by_key {
            ServerSideEncryption::AwsKms
        } else {
            ServerSideEncryption::Aes256
        })
    }

    fn key_id(&self) -> Option<String> {
        self.options.key_id.clone().filter(|_| self.options.encrypt)
    }

    fn storage_class(&self) -> Option<StorageClass> {
        self.options
            .storage_class
            .as_deref()
            .map(StorageClass::from)
    }

    fn acl(&self, name: &str) -> Option<ObjectCannedAcl> {
        let acl = self.options.object_acl.as_deref()?;
        // The archive has password hashes, so it is shared only with the bucket's owner.
        let is_allowed = !name.starts_with(ARCHIVE_PREFIX) || acl.starts_with("bucket-owner-");
        is_allowed.then(|| ObjectCannedAcl::from(acl))
    }

    /// Returns the timeouts for a request that sends `bytes` bytes.
    fn send_timeouts(bytes: usize) -> Builder {
        let sending = Duration::from_secs(bytes as u64 / STORE_BYTES_PER_SECOND_MIN);
        limited(
            STORE_ATTEMPT_TIME + sending,
            STORE_OPERATION_TIME + 2 * sending,
        )
    }

    /// Returns the timeouts for a request that makes the store rewrite `bytes` bytes.
    fn copy_timeouts(bytes: u64) -> Builder {
        let limit = copying_time(bytes);
        limited(limit, 2 * limit)
    }

    pub(super) async fn put_object(&self, name: &str, bytes: Bytes) -> Result<()> {
        let payload = Payload::of(&bytes, self.is_encrypted()).await?;
        let put = |md5| {
            let put = self
                .client
                .put_object()
                .bucket(self.name())
                .key(self.key(name))
                .set_server_side_encryption(self.encryption())
                .set_ssekms_key_id(self.key_id())
                .set_storage_class(self.storage_class())
                .set_acl(self.acl(name))
                .set_content_md5(md5)
                .content_length(length(&bytes))
                .body(ByteStream::from(bytes.clone()))
                .customize()
                .interceptor(payload.clone())
                .config_override(Self::send_timeouts(bytes.len()));
            put.send().boxed()
        };
        let response = self.checksums.send(&bytes, put).await?;
        let response = response.map_err(|error| self.failed("write", name, error))?;
        self.versions.note_write(response.version_id());
        // The status alone could come from a gateway's maintenance page.
        response
            .e_tag
            .map(drop)
            .ok_or_else(|| self.incomplete("write", name))
    }

    pub(super) async fn size_of(&self, name: &str) -> Result<u64> {
        let head = self
            .client
            .head_object()
            .bucket(self.name())
            .key(self.key(name));
        let response = match head.send().await {
            Ok(response) => response,
            // A HEAD response has no body, so use GET to tell a missing object from a missing
            // bucket.
            Err(error) if status(&error) == Some(404) => {
                let get = self
                    .client
                    .get_object()
                    .bucket(self.name())
                    .key(self.key(name));
                let response = get.range("bytes=0-0").send().await;
                let response = response.map_err(|error| self.failed("stat", name, error))?;
                let subject = self.subject("stat", name);
                let found = response.content_length;
                let source = format!("HEAD returned 404, but GET returned {found:?} bytes").into();
                return Err(Error::Unavailable { subject, source });
            }
            Err(error) => return Err(self.failed("stat", name, error)),
        };
        let size = response
            .content_length()
            .and_then(|length| u64::try_from(length).ok());
        size.ok_or_else(|| self.incomplete("stat", name))
    }

    /// Returns every part of an upload with its size, in order.
    ///
    /// The listing always starts at the first part: a marker at the last part crashes MinIO
    /// 2025-01-20.
    pub(super) async fn stored_parts(&self, name: &str, upload: &str) -> Result<Vec<(Part, u64)>> {
        let list = self.client.list_parts().bucket(self.name());
        let list = list.key(self.key(name)).upload_id(upload);
        // The SDK's paginator ends silently at a truncated page that names no new marker.
        let (mut parts, mut marker) = (Vec::new(), None::<String>);
        loop {
            let request = list.clone().set_part_number_marker(marker.clone());
            let page = request.send().await;
            let page = page.map_err(|error| self.failed("list parts of", name, error))?;
            parts.extend(page.parts().iter().filter_map(|part| {
                let number = part.part_number()?.try_into().ok()?;
                let tag = part.e_tag().unwrap_or_default().to_owned();
                Some((
                    Part { number, tag },
                    part.size().unwrap_or(0).unsigned_abs(),
                ))
            }));
            let is_truncated = page.is_truncated() == Some(true);
            let next = page.next_part_number_marker.filter(|next| !next.is_empty());
            marker = next_position(self, name, is_truncated, marker, next)?;
            if marker.is_none() {
                return Ok(parts);
            }
        }
    }

    async fn send_complete(
        &self,
        name: &str,
        upload: &str,
        parts: &[Part],
        size: u64,
        attempts: &Attempts,
    ) -> Result<()> {
        let completed = parts.iter().map(|part| {
            let completed = CompletedPart::builder().part_number(numbered(part.number));
            completed.e_tag(&part.tag).build()
        });
        let completed = CompletedMultipartUpload::builder().set_parts(Some(completed.collect()));
        let complete = self
            .client
            .complete_multipart_upload()
            .bucket(self.name())
            .key(self.key(name))
            .upload_id(upload)
            .multipart_upload(completed.build())
            .customize()
            .interceptor(attempts.clone())
            .config_override(Self::copy_timeouts(size));
        let response = complete.send().await;
        response
            .map(drop)
            .map_err(|error| self.failed("complete", name, error))
    }

    /// Returns the error for a response that lacks a required field.
    fn incomplete(&self, action: &str, name: &str) -> Error {
        let subject = self.subject(action, name);
        let source = "incomplete response from S3".into();
        Error::Unavailable { subject, source }
    }
}

/// Returns the size of the whole object, also if the response has only a range of it.
pub(super) fn object_size(response: &GetObjectOutput) -> Option<u64> {
    match response.content_range() {
        Some(range) => range.rsplit('/').next()?.parse().ok(),
        None => response.content_length()?.try_into().ok(),
    }
}

/// Returns the time that a store is allowed for rewriting `bytes` bytes.
fn copying_time(bytes: u64) -> Duration {
    STORE_ASSEMBLY_TIME + Duration::from_secs(bytes / STORE_COPIED_PER_SECOND_MIN)
}

fn limited(attempt: Duration, operation: Duration) -> Builder {
    let timeouts = TimeoutConfig::builder()
        .operation_attempt_timeout(attempt)
        .operation_timeout(operation);
    Builder::new().timeout_config(timeouts.build())
}

fn length(bytes: &Bytes) -> i64 {
    // An in-memory buffer never exceeds `i64::MAX` bytes.
    i64::try_from(bytes.len()).unwrap_or(i64::MAX)
}

/// Converts a part number to the SDK's type.
fn numbered(number: u32) -> i32 {
    // Part numbers are at most 10,000.
    i32::try_from(number).unwrap_or(i32::MAX)
}

#[async_trait]
impl PartStore for Bucket {
    fn tag(&self) -> &'static [u8] {
        CHECKPOINT_TAG
    }

    fn rules(&self) -> PartRules {
        self.quirks.parts()
    }

    async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        self.put_object(name, bytes).await
    }

    async fn get(&self, name: &str, range: Range<u64>) -> Result<Bytes> {
        let subject = self.subject("read", name);
        let wanted = range.end - range.start;
        let too_short = || Error::corrupt(&subject, format!("shorter than {} bytes", range.end));
        let get = self
            .client
            .get_object()
            .bucket(self.name())
            .key(self.key(name));
        let response = get.range(http_range(&range)).send().await;
        let response = response.map_err(|error| match status(&error) {
            Some(416) => too_short(),
            _ => self.failed("read", name, error),
        })?;
        if object_size(&response).is_some_and(|size| size < range.end) {
            return Err(too_short());
        }
        if response.content_length() != i64::try_from(wanted).ok() {
            return Err(self.incomplete("read", name));
        }
        let limit = STORE_READ_TIME + Duration::from_secs(wanted / STORE_BYTES_PER_SECOND_MIN);
        let body = timeout(limit, response.body.collect()).await;
        let failed = |source: Cause| Error::Unavailable {
            subject: subject.clone(),
            source,
        };
        let body = body.map_err(|elapsed| failed(elapsed.into()))?;
        let bytes = body.map_err(|error| failed(error.into()))?.into_bytes();
        if bytes.len() as u64 == wanted {
            Ok(bytes)
        } else {
            Err(failed("truncated response".into()))
        }
    }

    async fn size(&self, name: &str) -> Result<u64> {
        self.size_of(name).await
    }

    async fn remove(&self, names: Vec<String>) -> Result<()> {
        deletion::remove_objects(self, &names)
            .await
            .into_values()
            .collect()
    }

    async fn begin(&self, name: &str) -> Result<String> {
        let begin = self
            .client
            .create_multipart_upload()
            .bucket(self.name())
            .key(self.key(name))
            .set_server_side_encryption(self.encryption())
            .set_ssekms_key_id(self.key_id())
            .set_storage_class(self.storage_class())
            .set_acl(self.acl(name));
        let response = begin.send().await;
        let response =
            response.map_err(|error| self.failed("start multipart upload of", name, error))?;
        response
            .upload_id
            .ok_or_else(|| self.incomplete("start multipart upload of", name))
    }

    async fn highest_part(&self, name: &str, upload: &str, after: u32) -> Result<Option<u32>> {
        let parts = self.stored_parts(name, upload).await?;
        let numbers = parts.iter().map(|(part, _)| part.number);
        Ok(numbers.filter(|number| *number > after).max())
    }

    async fn put_part(
        &self,
        name: &str,
        upload: &str,
        number: u32,
        bytes: Bytes,
    ) -> Result<String> {
        let payload = Payload::of(&bytes, self.is_encrypted()).await?;
        let put = |md5| {
            let put = self
                .client
                .upload_part()
                .bucket(self.name())
                .key(self.key(name))
                .upload_id(upload)
                .part_number(numbered(number))
                .set_content_md5(md5)
                .content_length(length(&bytes))
                .body(ByteStream::from(bytes.clone()))
                .customize()
                .interceptor(payload.clone())
                .config_override(Self::send_timeouts(bytes.len()));
            put.send().boxed()
        };
        let response = self.checksums.send(&bytes, put).await?;
        let response = response.map_err(|error| self.failed("upload part of", name, error))?;
        response
            .e_tag
            .ok_or_else(|| self.incomplete("upload part of", name))
    }

    async fn copy_part(
        &self,
        source: &str,
        range: Range<u64>,
        (name, upload, number): (&str, &str, u32),
    ) -> Result<Option<String>> {
        let source = format!("{}/{}", self.name(), self.key(source));
        // Upload keys are URL-safe, but `rootdirectory` may contain any character.
        let source: String = url::form_urlencoded::byte_serialize(source.as_bytes()).collect();
        let source = source.replace('+', "%20").replace("%2F", "/");
        let copy = self
            .client
            .upload_part_copy()
            .bucket(self.name())
            .key(self.key(name))
            .upload_id(upload)
            .part_number(numbered(number))
            .copy_source(source)
            .copy_source_range(http_range(&range))
            .customize()
            .config_override(Self::copy_timeouts(range.end - range.start));
        let response = copy.send().await;
        let response = response.map_err(|error| self.failed("copy to", name, error))?;
        let tag = response.copy_part_result.and_then(|result| result.e_tag);
        tag.map(Some)
            .ok_or_else(|| self.incomplete("copy to", name))
    }

    async fn complete(&self, name: &str, upload: &str, parts: &[Part], size: u64) -> Result<()> {
        let (attempts, began) = (Attempts::default(), Instant::now());
        loop {
            let request_result = self.send_complete(name, upload, parts, size, &attempts);
            let refused = match request_result.await {
                Ok(()) if attempts.0.load(Ordering::Relaxed) == 1 => return Ok(()),
                // versitygw reports success for a retry while an earlier attempt is still running,
                // and that attempt may yet fail.
                Ok(()) => None,
                // An earlier attempt may have succeeded, and its response may have been lost.
                Err(error @ Error::NotFound { .. }) => Some(error),
                Err(error) => return Err(error),
            };
            match self.size_of(name).await {
                Ok(stored) if stored == size => return Ok(()),
                Ok(_) | Err(Error::NotFound { .. }) => {}
                Err(error) => return Err(error),
            }
            if let Some(refused) = refused {
                return Err(refused);
            }
            if began.elapsed() >= copying_time(size) {
                let subject = self.subject("complete", name);
                let source = "S3 reported success, but the object does not exist".into();
                return Err(Error::Unavailable { subject, source });
            }
            // Stores do not signal completion, so poll until the object exists or the deadline
            // passes.
            sleep(STORE_COMPLETION_POLL_INTERVAL).await;
        }
    }

    async fn fence(&self, name: &str, upload: &str, parts: &[Part], size: u64) -> Result<()> {
        if self.rules().needs_all_parts {
            return quirks::complete_with_all_parts(self, name, upload, parts).await;
        }
        self.complete(name, upload, parts, size).await
    }

    async fn abort_others(&self, name: &str, kept: Option<&str>) -> Result<()> {
        deletion::abort_others(self, name, kept).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_timeout_grows_with_the_size() {
        assert_eq!(copying_time(0).as_secs(), 60);
        assert_eq!(copying_time(5 << 30).as_secs(), 60 + 160);
    }
}
