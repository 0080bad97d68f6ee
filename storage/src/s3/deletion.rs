//! Deletes keys: finds the objects that belong to each key, aborts its multipart uploads one by
//! one, and deletes the objects in batches. Finished keys share one listing of multipart uploads,
//! and only those that appear in it are searched.
//!
//! If the object is kept, a multipart upload that has parts is not aborted, because the object may
//! have been assembled from it. A store that fails just after completing an upload may continue to
//! list the upload, and aborting it then destroys the object's data (SeaweedFS until September
//! 2026, SeaweedFS issue 11382).

use std::collections::{BTreeMap, HashSet};

use aws_sdk_s3::types::{Delete, ObjectIdentifier};
use futures::StreamExt;
use futures::stream;

use super::bucket::Bucket;
use super::failure::{code, status};
use super::listing::{self, names_of, uploads_of};
use crate::error::{Error, Result};
use crate::limits::{STORE_CONCURRENT_DELETES, STORE_DELETE_BATCH_MAX};
use crate::parts::PartStore;
use crate::path::{OBJECTS_PREFIX, ObjectKey};
use crate::remote::DeleteScope;

/// Deletes the data of the keys, and returns one result for each key.
pub(super) async fn remove(
    bucket: &Bucket,
    keys: Vec<ObjectKey>,
    scope: DeleteScope,
) -> Vec<Result<()>> {
    let uploading = match scope {
        DeleteScope::Finished => keys_with_uploads(bucket).await,
        DeleteScope::Everything | DeleteScope::Unfinished => None,
    };
    let lookups = keys.iter().map(|key| {
        let is_plain = uploading.as_ref().is_some_and(|found| !found.contains(key));
        async move {
            if is_plain {
                return Ok(vec![key.to_string()]);
            }
            abort_uploads(bucket, key.as_str(), scope).await
        }
    });
    let lookups: Vec<_> = lookups.collect();
    let found: Vec<Result<Vec<String>>> = stream::iter(lookups)
        .buffered(STORE_CONCURRENT_DELETES)
        .collect()
        .await;
    let names: Vec<String> = found.iter().flatten().flatten().cloned().collect();
    let mut removed = remove_objects(bucket, &names).await;
    let result = |names: Result<Vec<String>>| {
        let mut result = Ok(());
        for name in names? {
            // Report the first error; later ones add nothing.
            result = result.and(removed.remove(&name).unwrap_or(Ok(())));
        }
        result
    };
    found.into_iter().map(result).collect()
}

/// Returns the keys of blobs that have multipart uploads, or `None` if one request does not tell.
/// Each key is then searched, which also reports a failure of the store for that key.
async fn keys_with_uploads(bucket: &Bucket) -> Option<HashSet<ObjectKey>> {
    let page = listing::uploads(bucket, OBJECTS_PREFIX, None).await.ok()?;
    let keys = page.items.into_iter().flatten().map(|entry| entry.key);
    page.next.is_none().then(|| keys.collect())
}

/// Aborts the multipart uploads of a key, and returns the names of the objects to delete. If the
/// object is kept, only uploads without parts are aborted.
async fn abort_uploads(bucket: &Bucket, name: &str, scope: DeleteScope) -> Result<Vec<String>> {
    for upload in uploads_of(bucket, name).await? {
        if scope != DeleteScope::Unfinished || is_empty(bucket, name, &upload).await? {
            abort(bucket, name, &upload).await?;
        }
    }
    names_of(bucket, name, scope != DeleteScope::Unfinished).await
}

/// Aborts the multipart uploads of a key, except `kept`.
pub(super) async fn abort_others(bucket: &Bucket, name: &str, kept: Option<&str>) -> Result<()> {
    for upload in uploads_of(bucket, name).await? {
        if Some(upload.as_str()) != kept {
            abort(bucket, name, &upload).await?;
        }
    }
    Ok(())
}

async fn abort(bucket: &Bucket, name: &str, upload: &str) -> Result<()> {
    let abort = bucket.client.abort_multipart_upload().bucket(bucket.name());
    let aborted = abort.key(bucket.key(name)).upload_id(upload).send().await;
    match aborted.map_err(|error| bucket.failed("abort", name, error)) {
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
    let mut results = BTreeMap::new();
    for names in names.chunks(STORE_DELETE_BATCH_MAX) {
        match names {
            [name] => {
                results.insert(name.clone(), remove_one(bucket, name).await);
            }
            names => remove_many(bucket, names, &mut results).await,
        }
    }
    results
}

async fn remove_one(bucket: &Bucket, name: &str) -> Result<()> {
    let delete = bucket.client.delete_object().bucket(bucket.name());
    let result = delete.key(bucket.key(name)).send().await;
    match result.map_err(|error| bucket.failed("delete", name, error)) {
        Ok(_) | Err(Error::NotFound { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

async fn remove_many(
    bucket: &Bucket,
    names: &[String],
    results: &mut BTreeMap<String, Result<()>>,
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
        Err(error) => return fail_all(bucket, names, &error.to_string(), results),
    };
    let request = bucket
        .client
        .delete_objects()
        .bucket(bucket.name())
        .delete(delete);
    match request.send().await {
        Ok(result) => {
            for name in names {
                results.insert(name.clone(), Ok(()));
            }
            for failed in result.errors() {
                if failed.code() == Some("NoSuchKey") {
                    continue;
                }
                let reason = [failed.code(), failed.message()];
                let reason = reason.into_iter().flatten().collect::<Vec<_>>().join(": ");
                let Some(name) = failed.key().and_then(|key| bucket.name_of(key)) else {
                    // The error does not identify its key, so it may apply to any of them.
                    return fail_all(bucket, names, &reason, results);
                };
                results.insert(name.to_owned(), Err(refused(bucket, name, &reason)));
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
            let mut deleted = stream::iter(deletes).buffer_unordered(STORE_CONCURRENT_DELETES);
            while let Some((name, result)) = deleted.next().await {
                results.insert(name, result);
            }
        }
        Err(error) => {
            let error = bucket.failed("delete objects in", "", error);
            let source = std::error::Error::source(&error).map(ToString::to_string);
            fail_all(
                bucket,
                names,
                &source.unwrap_or_else(|| error.to_string()),
                results,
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
    results: &mut BTreeMap<String, Result<()>>,
) {
    for name in names {
        results.insert(name.clone(), Err(refused(bucket, name, reason)));
    }
}
