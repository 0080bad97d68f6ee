//! Lists objects and tails first, then multipart uploads.

use aws_sdk_s3::operation::list_multipart_uploads::ListMultipartUploadsOutput;
use aws_sdk_s3::operation::list_objects_v2::ListObjectsV2Output;

use super::bucket::Bucket;
use crate::error::{Error, Result};
use crate::parts::parse;
use crate::remote::{Cursor, Page};
use crate::store::ObjectInfo;

/// The key and the upload ID of the last multipart upload on a page.
type Markers = (String, String);

fn entry(name: &str, size: Option<i64>, is_upload: bool) -> Result<ObjectInfo> {
    let (key, is_tail) = parse(name)?;
    Ok(ObjectInfo {
        key,
        size: size
            .and_then(|size| u64::try_from(size).ok())
            .unwrap_or_default(),
        unfinished: is_tail || is_upload,
    })
}

/// Returns the position at which a listing continues after the page requested at `sent`, or `None`
/// after the last page. A page may be short or empty. A truncated page without a new position is an
/// error.
pub(super) fn next_position<T: PartialEq>(
    bucket: &Bucket,
    prefix: &str,
    is_truncated: bool,
    sent: Option<T>,
    next: Option<T>,
) -> Result<Option<T>> {
    if !is_truncated {
        return Ok(None);
    }
    if next.is_none() || next == sent {
        return Err(Error::unavailable(
            bucket.subject("list", prefix),
            "incomplete response from S3: the listing is truncated but does not advance",
        ));
    }
    Ok(next)
}

/// Returns one page of objects and the token of the next page.
async fn objects_page(
    bucket: &Bucket,
    prefix: &str,
    delimiter: Option<&str>,
    token: Option<String>,
) -> Result<(ListObjectsV2Output, Option<String>)> {
    let list = bucket.client.list_objects_v2().bucket(bucket.name());
    let list = list
        .prefix(bucket.key(prefix))
        .set_delimiter(delimiter.map(str::to_owned))
        .set_continuation_token(token.clone());
    let page = list.send().await;
    let page = page.map_err(|error| bucket.failed("list", prefix, error))?;
    let next = page.next_continuation_token.clone();
    let next = next.filter(|token| !token.is_empty());
    let is_truncated = page.is_truncated().unwrap_or(next.is_some());
    let token = next_position(bucket, prefix, is_truncated, token, next)?;
    Ok((page, token))
}

pub(super) async fn objects(
    bucket: &Bucket,
    prefix: &str,
    token: Option<String>,
) -> Result<Page<ObjectInfo>> {
    let (page, token) = objects_page(bucket, prefix, None, token).await?;
    let items = page.contents().iter().filter_map(|object| {
        let name = bucket.name_of(object.key()?)?;
        Some(entry(name, object.size(), false))
    });
    let next = match token {
        Some(_) => Cursor::Objects(token),
        None => Cursor::Uploads(None),
    };
    Ok(Page {
        items: items.collect(),
        next: Some(next),
    })
}

pub(super) async fn directories(
    bucket: &Bucket,
    prefix: &str,
    token: Option<String>,
) -> Result<Page<String>> {
    let (page, token) = objects_page(bucket, prefix, Some("/"), token).await?;
    let prefixes = page.common_prefixes().iter().filter_map(|one| one.prefix());
    Ok(Page::of_prefixes(&bucket.key(prefix), prefixes, token))
}

pub(super) async fn uploads(
    bucket: &Bucket,
    prefix: &str,
    markers: Option<Markers>,
) -> Result<Page<ObjectInfo>> {
    let detected = bucket.quirks.detected.get();
    let filter = detected
        .is_none_or(|it| !it.lists_uploads_without_prefix)
        .then_some(prefix);
    let page = uploads_page(bucket, filter, markers.clone()).await?;
    let items = page.uploads().iter().filter_map(|upload| {
        let name = bucket.name_of(upload.key()?)?;
        name.starts_with(prefix).then(|| entry(name, None, true))
    });
    let next = after(bucket, prefix, markers, &page)?.map(|markers| Cursor::Uploads(Some(markers)));
    Ok(Page {
        items: items.collect(),
        next,
    })
}

/// Returns one page of the multipart uploads under `prefix`, or in the whole bucket if it is
/// `None`.
pub(super) async fn uploads_page(
    bucket: &Bucket,
    prefix: Option<&str>,
    markers: Option<Markers>,
) -> Result<ListMultipartUploadsOutput> {
    let (key_marker, id_marker) = markers.unzip();
    let list = bucket.client.list_multipart_uploads().bucket(bucket.name());
    let list = list.set_prefix(prefix.map(|prefix| bucket.key(prefix)));
    let prefix = prefix.unwrap_or_default();
    let list = list
        .set_key_marker(key_marker)
        .set_upload_id_marker(id_marker);
    let page = list.send().await;
    page.map_err(|error| bucket.failed("list multipart uploads in", prefix, error))
}

/// Returns the markers of the next page, or `None` after the last page.
fn after(
    bucket: &Bucket,
    prefix: &str,
    sent: Option<Markers>,
    page: &ListMultipartUploadsOutput,
) -> Result<Option<Markers>> {
    let key = page.next_key_marker().filter(|key| !key.is_empty());
    let id = page.next_upload_id_marker().unwrap_or_default();
    let next = key.map(|key| (key.to_owned(), id.to_owned()));
    next_position(
        bucket,
        prefix,
        page.is_truncated() == Some(true),
        sent,
        next,
    )
}

/// Returns the names of the tails of `name`, and of its object if `with_object` is set.
pub(super) async fn names_of(
    bucket: &Bucket,
    name: &str,
    with_object: bool,
) -> Result<Vec<String>> {
    let mut names = Vec::new();
    let mut token = None;
    loop {
        let (page, next) = objects_page(bucket, name, None, token).await?;
        for object in page.contents() {
            let found = object.key().and_then(|key| bucket.name_of(key));
            let Some(found) = found else { continue };
            let is_tail = parse(found).is_ok_and(|(key, is_tail)| is_tail && key.as_str() == name);
            if is_tail || (with_object && found == name) {
                names.push(found.to_owned());
            }
        }
        if next.is_none() {
            return Ok(names);
        }
        token = next;
    }
}

/// Returns the IDs of the multipart uploads of `name`.
pub(super) async fn uploads_of(bucket: &Bucket, name: &str) -> Result<Vec<String>> {
    let key = bucket.key(name);
    let mut ids = Vec::new();
    let mut markers = None;
    loop {
        let page = uploads_page(bucket, Some(name), markers.clone()).await?;
        let uploads = page.uploads().iter();
        let uploads = uploads.filter(|upload| upload.key() == Some(&key));
        ids.extend(uploads.filter_map(|upload| upload.upload_id().map(str::to_owned)));
        markers = after(bucket, name, markers, &page)?;
        if markers.is_none() {
            return Ok(ids);
        }
    }
}
