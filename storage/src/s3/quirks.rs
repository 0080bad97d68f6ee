//! Where S3-compatible servers differ from Amazon S3, and how that is detected at startup.

use std::sync::OnceLock;

use aws_sdk_s3::Client;
use bytes::Bytes;
use url::Url;

use super::bucket::Bucket;
use super::client::retries;
use super::failure::code;
use super::listing::uploads_page;
use super::options::Options;
use crate::error::{Error, Result};
use crate::limits::STORE_ATTEMPTS_MAX;
use crate::parts::{Part, PartRules, PartStore};
use crate::path::PROBE_PREFIX;

/// Smallest part where parts cannot grow: 10,000 of them hold 156 GiB.
const EQUAL_PART_BYTES_MIN: u64 = 16 << 20;

#[derive(Debug)]
pub(super) struct Quirks {
    equal_bytes: Option<u64>,
    /// Unset until the store has accepted the writes of the startup check.
    pub(super) detected: OnceLock<Detected>,
}

#[derive(Debug)]
pub(super) struct Detected {
    pub(super) needs_all_parts: bool,
    /// MinIO lists multipart uploads by exact key or for the whole bucket, but not by prefix.
    pub(super) lists_uploads_without_prefix: bool,
}

impl Quirks {
    /// Returns the quirks that follow from the settings. Testing for R2's rule would upload over 10
    /// MiB at every start.
    pub(super) fn of(options: &Options) -> Self {
        let host = options.endpoint.as_ref().and_then(Url::domain);
        let is_r2 = host.is_some_and(|host| host.ends_with(".r2.cloudflarestorage.com"))
            || options.region.as_deref() == Some("auto");
        let equal_bytes = is_r2.then(|| options.chunk_bytes.max(EQUAL_PART_BYTES_MIN));
        Self {
            equal_bytes,
            detected: OnceLock::new(),
        }
    }

    pub(super) fn parts(&self) -> PartRules {
        PartRules {
            equal_bytes: self.equal_bytes,
            needs_all_parts: self.detected.get().is_some_and(|it| it.needs_all_parts),
            ..PartRules::default()
        }
    }
}

/// Switches to path-style addressing if a custom endpoint supports nothing else. Distribution 2
/// always used it there, so its configuration files do not specify it.
pub(super) async fn detect_path_style(bucket: &mut Bucket) {
    let host = bucket.options.endpoint.as_ref().and_then(Url::domain);
    if bucket.options.force_path_style || host.is_none() {
        return;
    }
    let virtual_hosted = try_listing(bucket, false).await;
    if virtual_hosted < Reached::Bucket && virtual_hosted < try_listing(bucket, true).await {
        tracing::info!("using path-style S3 addressing");
        let config = bucket.client.config().to_builder().force_path_style(true);
        bucket.client = Client::from_conf(config.build());
        bucket.options.force_path_style = true;
    }
}

#[derive(PartialEq, PartialOrd)]
enum Reached {
    Nothing,
    /// An S3 server returned an error.
    Server,
    Bucket,
}

async fn try_listing(bucket: &Bucket, path_style: bool) -> Reached {
    let config = bucket
        .client
        .config()
        .to_builder()
        .force_path_style(path_style);
    let client = Client::from_conf(config.retry_config(retries(1)).build());
    let list = client.list_objects_v2().bucket(bucket.name()).max_keys(1);
    match list.prefix(bucket.key(PROBE_PREFIX)).send().await {
        Ok(page) if page.name() == Some(bucket.name()) => Reached::Bucket,
        Err(error) if code(&error).is_some() => Reached::Server,
        _ => Reached::Nothing,
    }
}

/// Whether the open multipart upload of `name` is only listed when the request has no prefix.
pub(super) async fn lists_uploads_without_prefix(bucket: &Bucket, name: &str) -> Result<bool> {
    let by_prefix = uploads_page(bucket, Some(&name[..name.len() - 1]), None).await?;
    if !by_prefix.uploads().is_empty() || by_prefix.is_truncated() == Some(true) {
        return Ok(false);
    }
    // A policy may forbid listing the whole bucket.
    Ok(uploads_page(bucket, None, None).await.is_ok())
}

/// Whether the server refuses to complete an upload with only the first of its two parts.
pub(super) async fn needs_all_parts(bucket: &Bucket, name: &str) -> Result<bool> {
    let upload = bucket.begin(name).await?;
    let put = |number| bucket.put_part(name, &upload, number, Bytes::from_static(b"x"));
    let (tag, _) = futures::try_join!(put(1), put(2))?;
    match bucket
        .complete(name, &upload, &[Part { number: 1, tag }], 1)
        .await
    {
        Ok(()) => Ok(false),
        Err(Error::NotFound { .. }) => {
            // Best effort: the probe reports a store that rejects deletes.
            let _ = bucket.abort_others(name, None).await;
            Ok(true)
        }
        Err(error) => Err(error),
    }
}

/// Completes an upload with every stored part, provided that `wanted` come first.
pub(super) async fn complete_with_all_parts(
    bucket: &Bucket,
    name: &str,
    upload: &str,
    wanted: &[Part],
) -> Result<()> {
    for _ in 0..STORE_ATTEMPTS_MAX {
        let stored = bucket.stored_parts(name, upload).await?;
        let size = stored.iter().map(|(_, size)| size).sum();
        let mut parts: Vec<_> = stored.into_iter().map(|(part, _)| part).collect();
        let first = parts.iter().take(wanted.len()).map(|part| part.number);
        if !first.eq(wanted.iter().map(|part| part.number)) {
            return Err(Error::invalid_checkpoint("the stored parts do not match"));
        }
        // The server checks the content against the checkpoint's own tags.
        parts[..wanted.len()].clone_from_slice(wanted);
        match bucket.complete(name, upload, &parts, size).await {
            // The previous owner added a part, or completed the upload itself.
            Err(Error::NotFound { .. }) => {}
            completed => return completed,
        }
    }
    let subject = bucket.subject("complete", name);
    Err(Error::unavailable(subject, "parts are still being added"))
}
