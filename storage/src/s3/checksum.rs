//! The upload checksum that buckets with Object Lock require.
//!
//! `Content-MD5` is the only checksum that a part can carry without being declared when its upload
//! starts, so it also works for uploads that are already in progress. It costs a second hash of
//! every byte, and is therefore sent only after the bucket has rejected a request without it.

use std::sync::atomic::{AtomicBool, Ordering};

use aws_sdk_s3::error::ProvideErrorMetadata;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::future::BoxFuture;
use md5::{Digest, Md5};

use super::failure::{RequestError, status};
use crate::error::{Error, Result};

#[derive(Debug, Default)]
pub(super) struct Checksums {
    are_required: AtomicBool,
}

impl Checksums {
    /// Sends the request that `request` builds from an optional `Content-MD5` value. Repeats it
    /// with the checksum if the bucket requires one, which can change while the node runs.
    pub(super) async fn send<T, E: ProvideErrorMetadata>(
        &self,
        body: &Bytes,
        request: impl Fn(Option<String>) -> BoxFuture<'static, Result<T, RequestError<E>>>,
    ) -> Result<Result<T, RequestError<E>>> {
        if !self.are_required.load(Ordering::Relaxed) {
            match request(None).await {
                Err(error) if requires_checksum(&error) => {}
                response => return Ok(response),
            }
            if !self.are_required.swap(true, Ordering::Relaxed) {
                tracing::info!("the bucket requires upload checksums; sending Content-MD5");
            }
        }
        let body = body.clone();
        let md5 = tokio::task::spawn_blocking(move || STANDARD.encode(Md5::digest(&body))).await;
        let md5 = md5.map_err(|error| Error::unavailable("compute Content-MD5", error))?;
        Ok(request(Some(md5)).await)
    }
}

/// Amazon S3 uses the generic code `InvalidRequest`, and names the header only in the message.
fn requires_checksum<E: ProvideErrorMetadata>(error: &RequestError<E>) -> bool {
    let Some(refusal) = error.as_service_error() else {
        return false;
    };
    let texts = [refusal.code(), refusal.message()];
    let mut texts = texts.into_iter().flatten().map(str::to_ascii_lowercase);
    status(error) == Some(400)
        && texts.any(|text| text.contains("md5") || text.contains("checksum"))
}
