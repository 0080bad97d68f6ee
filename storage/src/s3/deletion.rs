//! Deletes keys: finds the objects that belong to each key, aborts its multipart uploads one by
//! one, and deletes the objects in batches.
//!
//! If the object is kept, a multipart upload that has parts is not aborted, because the object may
//! have been assembled from it. A store that fails just after completing an upload may continue to
//! list the upload, and aborting it then destroys the object's data (SeaweedFS until September
//! 2026, SeaweedFS issue 11382).

use std::collections::BTreeMap;

use aws_sdk_s3::types::{Delete, ObjectIdentifier};
use futures::StreamExt;
use futures::stream;

use super::bucket::Bucket;
use super::failure::{code, status};
use super::listing::{names_of, uploads_of};
use crate::error::{Error, Result};
use crate::limits::{STORE_DELETED_AT_ONCE, STORE_DELETES_AT_ONCE};
use crate::parts::PartStore;
use crate::path::ObjectKey;
use crate::remote::Wanted;

/// Deletes the data of the keys, and returns one result for each key.
pub(super) async fn remove(
    bucket: &Bucket,
    keys: Vec<ObjectKey>,
    wanted: Wanted,
) -> Vec<Result<()>> {
    let looks = keys
        .iter()
        .map(|key| end_uploads(bucket, key.as_str(), wanted));
    let looks: Vec<_> = looks.collect();
    let found: Vec<Result<Vec<String>>> = stream::iter(looks)
        .buffered(STORE_DELETES_AT_ONCE)
        .collect()
        .await;
    let names: Vec<String> = found.iter().flatten().flatten().cloned().collect();
    let mut removed = remove_objects(bucket, &names).await;
    let answer = |names: Result<Vec<String>>| {
        let mut answer = Ok(());
        for name in names? {
            // Report the first error; later ones add nothing.
            answer = answer.and(removed.remove(&name).unwrap_or(Ok(())));
        }
        answer
    };
    found.into_iter().map(answer).collect()
}

/// Aborts the multipart uploads of a key, and returns the names of the objects to delete. If the
/// object is kept, only uploads without parts are aborted.
async fn end_uploads(bucket: &Bucket, name: &str, wanted: Wanted) -> Result<Vec<String>> {
    for upload in uploads_of(bucket, name).await? {
        if wanted == Wanted::Everything || is_empty(bucket, name, &upload).await? {
            end(bucket, name, &upload).await?;
        }
    }
    names_of(bucket, name, wanted == Wanted::Everything).await
}

/// Aborts the multipart uploads of a key, except `kept`.
pub(super) async fn end_others(bucket: &Bucket, name: &str, kept: Option<&str>) -> Result<()> {
    for upload in uploads_of(bucket, name).await? {
        if Some(upload.as_str()) != kept {
            end(bucket, name, &upload).await?;
        }
    }
    Ok(())
}

async fn end(bucket: &Bucket, name: &str, upload: &str) -> Result<()> {
    let end = bucket.client.abort_multipart_upload().bucket(bucket.name());
    let ended = end.key(bucket.key(name)).upload_id(upload).send().await;
    match ended.map_err(|error| bucket.failed("abort", name, error)) {
        Ok(_) | Err(Error::NotFound { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Returns whether an upload exists and has no parts.
async fn is_empty(bucket: &Bucket, name: &str, upload: &str) -> Result<bool> {
    match bucket.highest_part(name, upload, 0).await {
        Ok(highest) => Ok(highest.is_none()),
        Err(Error::NotFound { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Deletes objects by name, and returns one result for each.
pub(super) async fn remove_objects(
    bucket: &Bucket,
    names: &[String],
) -> BTreeMap<String, Result<()>> {
    let mut answers = BTreeMap::new();
    for names in names.chunks(STORE_DELETED_AT_ONCE) {
        match names {
            [name] => {
                answers.insert(name.clone(), remove_one(bucket, name).await);
            }
            names => remove_many(bucket, names, &mut answers).await,
        }
    }
    answers
}

async fn remove_one(bucket: &Bucket, name: &str) -> Result<()> {
    let delete = bucket.client.delete_object().bucket(bucket.name());
    let answer = delete.key(bucket.key(name)).send().await;
    match answer.map_err(|error| bucket.failed("delete", name, error)) {
        Ok(_) | Err(Error::NotFound { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

async fn remove_many(
    bucket: &Bucket,
    names: &[String],
    answers: &mut BTreeMap<String, Result<()>>,
) {
    let objects = names.iter().map(|name| {
        let object = ObjectIdentifier::builder().key(bucket.key(name));
        object.build()
    });
    let objects: Result<Vec<_>, _> = objects.collect();
    let delete = objects.and_then(|objects| {
        Delete::builder()
            .set_objects(Some(objects))
            .quiet(true)
            .build()
    });
    let delete = match delete {
        Ok(delete) => delete,
        Err(error) => return fail_all(bucket, names, &error.to_string(), answers),
    };
    let request = bucket
        .client
        .delete_objects()
        .bucket(bucket.name())
        .delete(delete);
    match request.send().await {
        Ok(answer) => {
            for name in names {
                answers.insert(name.clone(), Ok(()));
            }
            for failed in answer.errors() {
                if failed.code() == Some("NoSuchKey") {
                    continue;
                }
                let said = [failed.code(), failed.message()];
                let said = said.into_iter().flatten().collect::<Vec<_>>().join(": ");
                let Some(name) = failed.key().and_then(|key| bucket.name_of(key)) else {
                    // The error does not identify its key, so it may apply to any of them.
                    return fail_all(bucket, names, &said, answers);
                };
                answers.insert(name.to_owned(), Err(refused(bucket, name, &said)));
            }
        }
        // Some servers do not support batch deletes, or require a different checksum for them.
        Err(error) if matches!(status(&error), Some(400 | 405 | 411 | 501)) => {
            let code = code(&error).unwrap_or_default();
            tracing::debug!(code, "batch delete not supported; deleting individually");
            let deletes = names
                .iter()
                .map(|name| async move { (name.clone(), remove_one(bucket, name).await) });
            let deletes: Vec<_> = deletes.collect();
            let mut deleted = stream::iter(deletes).buffer_unordered(STORE_DELETES_AT_ONCE);
            while let Some((name, answer)) = deleted.next().await {
                answers.insert(name, answer);
            }
        }
        Err(error) => {
            let error = bucket.failed("delete objects in", "", error);
            let source = std::error::Error::source(&error).map(ToString::to_string);
            fail_all(
                bucket,
                names,
                &source.unwrap_or_else(|| error.to_string()),
                answers,
            );
        }
    }
}

fn refused(bucket: &Bucket, name: &str, reason: &str) -> Error {
    let (subject, source) = (bucket.subject("delete", name), reason.to_owned().into());
    if reason.starts_with("AccessDenied") {
        Error::PermissionDenied { subject, source }
    } else {
        Error::Unavailable { subject, source }
    }
}

fn fail_all(
    bucket: &Bucket,
    names: &[String],
    reason: &str,
    answers: &mut BTreeMap<String, Result<()>>,
) {
    for name in names {
        answers.insert(name.clone(), Err(refused(bucket, name, reason)));
    }
}
