//! The startup check: exercises everything that uploads and downloads need, and names the missing
//! permission or the wrong setting.

use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use bytes::Bytes;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::bucket::Bucket;
use super::failure::{RequestError, code, route, status};
use super::{listing, presigner, quirks};
use crate::error::{Error, Result, with_sources};
use crate::limits::{PROBE_WRITE_TIME, STORE_READ_TIME};
use crate::parts::PartStore;
use crate::path::{MARKER_KEY, ObjectKey, PROBE_PREFIX};
use crate::remote::{http_range, readable_marker};

const CONTENT: &[u8] = b"roadstead storage probe";

/// A store whose marker can be read is opened even if the check fails, to serve pulls and to free
/// space.
pub(super) async fn run(bucket: &mut Bucket) -> Result<()> {
    quirks::detect_path_style(bucket).await;
    let name = format!("{PROBE_PREFIX}{}", Uuid::new_v4());
    let readable_meanwhile = async {
        sleep(PROBE_WRITE_TIME).await;
        readable_marker(bucket).await
    };
    let mut tested = tokio::select! {
        written = write_object(bucket, &name) => written,
        Some(_) = readable_meanwhile => {
            Err(Error::unavailable(bucket.subject("write", &name), "timed out"))
        }
    };
    if tested.is_ok() {
        presigner::detect_host_style(bucket, &name, CONTENT).await;
        tested = exercise_and_clean_up(bucket, &name).await;
    }
    let error = match tested {
        Ok(()) | Err(Error::Unsuitable { source: None, .. }) => return tested,
        Err(error) => error,
    };
    let Some(marker) = readable_marker(bucket).await else {
        return Err(error);
    };
    // The advice for an outage is to check the endpoint, which has just responded.
    let error = if error.is_outage() {
        without_advice(error)
    } else {
        error
    };
    tracing::warn!(
        error = with_sources(&error),
        "storage rejects writes; pushes will fail"
    );
    presigner::detect_host_style(bucket, MARKER_KEY, &marker).await;
    Ok(())
}

/// Repeats a check that failed at startup.
pub(super) async fn repeat(bucket: &Bucket) -> Result<()> {
    let name = format!("{PROBE_PREFIX}{}", Uuid::new_v4());
    write_object(bucket, &name).await.map_err(without_advice)?;
    exercise_and_clean_up(bucket, &name)
        .await
        .map_err(without_advice)
}

async fn write_object(bucket: &Bucket, name: &str) -> Result<()> {
    let written = bucket.put_object(name, Bytes::from_static(CONTENT)).await;
    // This is the first request, so it also reveals settings that break every request.
    written.map_err(|error| explained(bucket, "s3:PutObject", error))
}

async fn exercise_and_clean_up(bucket: &Bucket, name: &str) -> Result<()> {
    let tested = exercise(bucket, name).await;
    if tested.is_err() {
        // Best effort: the original error is the one to report.
        let _ = tokio::join!(
            bucket.remove(vec![name.to_owned()]),
            bucket.abort_others(name, None)
        );
    }
    tested
}

/// Stats, reads, lists and deletes the test object, and starts and aborts a multipart upload.
async fn exercise(bucket: &Bucket, name: &str) -> Result<()> {
    let (client, key) = (&bucket.client, bucket.key(name));
    let head = client
        .head_object()
        .bucket(bucket.name())
        .key(&key)
        .send()
        .await;
    let head = head.map_err(|error| explain_sdk_error(bucket, "s3:GetObject", error))?;
    bucket.versions.note_probe(head.version_id());
    if head.content_length() != i64::try_from(CONTENT.len()).ok() {
        return Err(not_a_store(bucket, "the test object has the wrong size"));
    }
    let get = client.get_object().bucket(bucket.name()).key(&key);
    let get = get.range(http_range(&(1..5))).send().await;
    let get = get.map_err(|error| explain_sdk_error(bucket, "s3:GetObject", error))?;
    let failed = |source| Error::Unavailable {
        subject: bucket.subject("read", name),
        source,
    };
    let body = timeout(STORE_READ_TIME, get.body.collect()).await;
    let body = body.map_err(|elapsed| failed(elapsed.into()))?;
    let body = body.map_err(|error| failed(error.into()))?;
    if body.into_bytes() != CONTENT[1..5] {
        return Err(not_a_store(
            bucket,
            "a range request returned the wrong bytes",
        ));
    }
    let listed = listing::names_of(bucket, name, true).await;
    let listed = listed.map_err(|error| explained(bucket, "s3:ListBucket", error))?;
    if !listed.iter().any(|listed| listed == name) {
        return Err(not_a_store(
            bucket,
            "the test object is missing from the listing",
        ));
    }
    let needs_all_parts = quirks::needs_all_parts(bucket, name).await;
    let needs_all_parts =
        needs_all_parts.map_err(|error| explained(bucket, "s3:PutObject", error))?;
    // Start the upload as real uploads do, with all headers that a bucket policy may require.
    let upload = bucket.begin(name).await;
    let upload = upload.map_err(|error| explained(bucket, "s3:PutObject", error))?;
    let unprefixed = quirks::lists_uploads_without_prefix(bucket, name).await;
    let lists_uploads_without_prefix =
        unprefixed.map_err(|error| explained(bucket, "s3:ListBucketMultipartUploads", error))?;
    let parts = client
        .list_parts()
        .bucket(bucket.name())
        .key(&key)
        .upload_id(&upload);
    let parts = parts.send().await;
    parts.map_err(|error| explain_sdk_error(bucket, "s3:ListMultipartUploadParts", error))?;
    bucket.quirks.detected.get_or_init(|| quirks::Detected {
        needs_all_parts,
        lists_uploads_without_prefix,
    });
    match remove(bucket, &key, &upload).await {
        // An existing registry can still serve pulls. Objects that cannot be deleted stay until
        // later.
        Err(error) if bucket.size_of(ObjectKey::marker().as_str()).await.is_ok() => {
            let error = with_sources(&error);
            tracing::warn!(
                error,
                "storage rejects deletes; garbage collection cannot free space"
            );
            Ok(())
        }
        removed => removed,
    }
}

async fn remove(bucket: &Bucket, key: &str, upload: &str) -> Result<()> {
    let abort = bucket.client.abort_multipart_upload().bucket(bucket.name());
    let abort = abort.key(key).upload_id(upload).send().await;
    abort.map_err(|error| explain_sdk_error(bucket, "s3:AbortMultipartUpload", error))?;
    let delete = bucket.client.delete_object().bucket(bucket.name());
    let delete = delete.key(key).send().await;
    delete.map_err(|error| explain_sdk_error(bucket, "s3:DeleteObject", error))?;
    Ok(())
}

fn not_a_store(bucket: &Bucket, reason: &str) -> Error {
    Error::Unsuitable {
        subject: bucket.subject("probe", ""),
        reason: format!("{reason}; the endpoint is not S3-compatible"),
        source: None,
    }
}

fn explain_sdk_error<E>(bucket: &Bucket, permission: &str, error: RequestError<E>) -> Error
where
    E: ProvideErrorMetadata + std::error::Error + Send + Sync + 'static,
{
    let hint = hint(
        bucket,
        permission,
        code(&error).unwrap_or_default(),
        status(&error).filter(|status| *status != 403 || route(&error).is_none()),
    );
    let is_refusal = matches!(error, SdkError::ServiceError(_));
    let error = bucket.failed("probe", "", error);
    match hint {
        Some(reason) if is_refusal => unsuitable(bucket, reason, error),
        _ => explained(bucket, permission, error),
    }
}

/// Adds advice to a store error, if its text identifies the cause.
fn explained(bucket: &Bucket, permission: &str, error: Error) -> Error {
    let message = with_sources(&error);
    let named = |names: &[&'static str]| names.iter().copied().find(|name| message.contains(name));
    let code = named(&[
        "InvalidAccessKeyId",
        "XAdminUserNotFound",
        "SignatureDoesNotMatch",
        "RequestTimeTooSkewed",
        "Date is too old",
        "NoSuchBucket",
        "AuthorizationHeaderMalformed",
        "PermanentRedirect",
        "AccessDenied",
        "ExpiredToken",
        "InvalidToken",
        "InvalidBucketName",
    ]);
    let is_proxied = message.contains(crate::proxy::THROUGH);
    let reason = if let Some(code) = code {
        hint(bucket, permission, code, None)
    } else if message.contains("certificate")
        || message.contains("TLS")
        || message.contains("UnknownIssuer")
    {
        Some(
            "cannot verify the server certificate; install its CA, point AWS_CA_BUNDLE at it, or \
             set storage.s3.skipverify"
                .to_owned(),
        )
    } else if matches!(error, Error::PermissionDenied { .. }) && !is_proxied {
        hint(bucket, permission, "AccessDenied", None)
    } else if message.contains("corrupt message") || message.contains("InvalidContentType") {
        Some("the endpoint does not use TLS; use http:// in storage.s3.regionendpoint".to_owned())
    } else if message.contains("InvalidArgument") || message.contains("InvalidStorageClass") {
        Some(
            "the service refuses an option; check storage.s3.storageclass, encrypt and keyid"
                .to_owned(),
        )
    } else if is_proxied
        && matches!(
            error,
            Error::PermissionDenied { .. } | Error::Unavailable { .. }
        )
    {
        Some("check the proxy's log; allow the store there, or add it to NO_PROXY".to_owned())
    } else if matches!(error, Error::Unavailable { .. }) {
        let endpoint = bucket.options.endpoint.as_ref();
        let target = endpoint.map_or("AWS", |endpoint| endpoint.as_str().trim_end_matches('/'));
        Some(format!(
            "no valid S3 response from {target}; check storage.s3.regionendpoint, and that \
             the service is running and reachable"
        ))
    } else {
        None
    };
    match reason {
        Some(reason) => unsuitable(bucket, reason, error),
        None => error,
    }
}

fn unsuitable(bucket: &Bucket, reason: String, error: Error) -> Error {
    Error::Unsuitable {
        subject: bucket.subject("probe", ""),
        reason,
        source: Some(error.into()),
    }
}

/// The reverse of [`unsuitable`].
fn without_advice(error: Error) -> Error {
    match error {
        Error::Unsuitable {
            subject,
            source: Some(source),
            ..
        } => source
            .downcast()
            .map_or_else(|source| Error::unavailable(subject, source), |error| *error),
        error => error,
    }
}

/// Returns advice for an S3 error code or HTTP status.
fn hint(bucket: &Bucket, permission: &str, code: &str, status: Option<u16>) -> Option<String> {
    let name = bucket.name();
    let reason = match (code, status) {
        ("InvalidAccessKeyId" | "XAdminUserNotFound", _) => {
            "unknown access key; check storage.s3.accesskey".to_owned()
        }
        ("SignatureDoesNotMatch", _) => "request signature rejected; check \
             storage.s3.secretkey and storage.s3.region"
            .to_owned(),
        ("RequestTimeTooSkewed" | "Date is too old", _) => {
            "the local clock differs from the server's by more than 15 minutes; synchronize them"
                .to_owned()
        }
        ("NoSuchBucket", _) => format!(
            "bucket {name} does not exist; create it, or check storage.s3.bucket and \
             storage.s3.forcepathstyle"
        ),
        ("InvalidBucketName", _) => {
            format!("{name} is not a valid bucket name; check storage.s3.bucket")
        }
        ("AuthorizationHeaderMalformed" | "PermanentRedirect", _) | (_, Some(301)) => {
            "the bucket is in another region; check storage.s3.region and \
             storage.s3.regionendpoint"
                .to_owned()
        }
        ("ExpiredToken" | "InvalidToken", _) => "the session token is invalid or expired; check \
             storage.s3.sessiontoken"
            .to_owned(),
        ("AccessDenied" | "Forbidden" | "AllAccessDisabled", _) | (_, Some(403)) => format!(
            "access denied: the credentials are wrong or lack {permission} on \
             {name}; check storage.s3.bucket, storage.s3.accesskey and storage.s3.secretkey"
        ),
        _ => return None,
    };
    Some(reason)
}
