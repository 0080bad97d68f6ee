//! Reading, listing and deleting under a root directory of a service.

use std::collections::HashSet;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt, stream};
use url::Url;

use super::client::Body;
use super::{ListQuery, Service, found, list_page, paths_under};
use crate::error::{Error, Result};
use crate::limits::STORE_CONCURRENT_DELETES;
use crate::parts::{PartStore, parse, segment_owner};
use crate::path::distribution::AZURE_V2_ROOT;
use crate::path::{MARKER_KEY, ObjectKey};
use crate::remote::{Backend, Cursor, DeleteScope, Download, Page, http_range};
use crate::store::ObjectInfo;

pub(super) struct Bucket<S> {
    pub(super) service: S,
    /// Empty, or ends with a slash.
    root: String,
    /// Cleared when a signed URL does not work at startup.
    pub(super) redirects: bool,
}

impl<S: Service> fmt::Debug for Bucket<S> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", S::PROFILE.driver, self.root)
    }
}

/// For requests that need no object to exist: a 404 means that the bucket is gone, and nothing is
/// known about its contents.
pub(super) fn in_bucket<T>(result: Result<T>) -> Result<T> {
    result.map_err(|error| match error {
        Error::NotFound { subject, .. } => {
            Error::unavailable(subject, "the bucket or container was not found")
        }
        other => other,
    })
}

impl<S: Service> Bucket<S> {
    pub(super) fn new(service: S, root: &str) -> Self {
        let root = format!("{root}/").trim_start_matches('/').to_owned();
        Self {
            service,
            root,
            redirects: true,
        }
    }

    pub(super) fn path(&self, name: &str) -> String {
        match name.strip_prefix(AZURE_V2_ROOT) {
            Some(rest) if self.may_hold_azure_v2() => format!("/{rest}"),
            _ => format!("{}{name}", self.root),
        }
    }

    /// The reverse of [`Self::path`].
    fn name_of(&self, path: &str) -> Option<String> {
        match path.strip_prefix('/') {
            Some(rest) if self.may_hold_azure_v2() => Some(format!("{AZURE_V2_ROOT}{rest}")),
            _ => path.strip_prefix(&self.root).map(str::to_owned),
        }
    }

    /// Distribution 2.x has no root directory on Azure.
    fn may_hold_azure_v2(&self) -> bool {
        S::PROFILE.driver == "azure" && self.root.is_empty()
    }

    pub(super) async fn ping(&self) -> Result<()> {
        let prefix = self.path(MARKER_KEY);
        self.service
            .list(ListQuery::new(&prefix, None))
            .await
            .map(drop)
    }

    /// Trusts a 404 only if the bucket can be listed: a missing bucket or a gateway without a
    /// backend returns the same status.
    pub(super) async fn confirmed<T>(&self, result: Result<T>) -> Result<T> {
        if matches!(result, Err(Error::NotFound { .. })) {
            in_bucket(self.ping().await)?;
        }
        result
    }

    pub(super) async fn delete_paths(&self, paths: Vec<String>) -> Result<()> {
        let delete =
            |path: String| async move { found(self.service.delete(&path).await).map(drop) };
        let deletes = stream::iter(paths).map(delete);
        deletes
            .buffer_unordered(STORE_CONCURRENT_DELETES)
            .try_collect()
            .await
    }

    async fn delete_key(&self, key: ObjectKey, scope: DeleteScope) -> Result<()> {
        let path = self.path(key.as_str());
        if scope == DeleteScope::Finished && !S::PROFILE.keeps_parts {
            let deleted = self.confirmed(self.service.delete(&path).await).await;
            return found(deleted).map(drop);
        }
        if scope != DeleteScope::Unfinished {
            // Delete the object first, so that it never exists without its parts.
            found(self.service.delete(&path).await)?;
        }
        let with_parts = scope != DeleteScope::Unfinished || !S::PROFILE.keeps_parts;
        let mut paths = in_bucket(paths_under(&self.service, &format!("{path}.")).await)?;
        paths.retain(|other| match segment_owner(other) {
            Some(owner) => with_parts && owner == path,
            None => parse(other).is_ok_and(|(owner, is_tail)| is_tail && owner.as_str() == path),
        });
        self.delete_paths(paths).await
    }
}

#[async_trait]
impl<S: Service> Backend for Bucket<S> {
    fn driver(&self) -> &'static str {
        S::PROFILE.driver
    }

    fn serves_suffix_ranges(&self) -> bool {
        S::SERVES_SUFFIX_RANGES
    }

    fn subject(&self, action: &str, name: &str) -> String {
        format!("{action} {self:?}{name}")
    }

    async fn download(&self, name: &str, range: Option<&Range<u64>>) -> Result<Option<Download>> {
        let mut request = self.service.download(&self.path(name));
        if let Some(range) = range {
            request = request.header("range", http_range(range));
        }
        let response = self
            .service
            .client()
            .exchange(request, Body::Stream)
            .await?;
        if range.is_some() && matches!(response.status, 200 | 416) {
            return Ok(None);
        }
        let response = self.confirmed(response.success()).await?;
        let size = response.object_size()?;
        let modified_unix_ms = response
            .header("last-modified")
            .and_then(|text| chrono::DateTime::parse_from_rfc2822(text).ok())
            .map(|time| time.timestamp_millis());
        let body = stream::iter(response.stream).flat_map(reqwest::Response::bytes_stream);
        let body = body.map_err(|error| error.without_url().into()).boxed();
        Ok(Some(Download {
            size,
            modified_unix_ms,
            body,
        }))
    }

    async fn entries(&self, prefix: &str, cursor: Cursor) -> Result<Page<ObjectInfo>> {
        let prefix = self.path(prefix);
        let query = ListQuery::new(&prefix, cursor.into_token());
        let listing = in_bucket(list_page(&self.service, query).await)?;
        let (mut items, mut seen) = (Vec::new(), HashSet::new());
        for (path, size) in &listing.objects {
            let Some(name) = &self.name_of(path) else {
                continue;
            };
            let owner = segment_owner(name);
            let is_new = seen.insert(owner.unwrap_or(name).to_owned());
            // The parts of a finished object are not leftovers. The object sorts before them.
            if let Some(owner) = owner
                && S::PROFILE.keeps_parts
                && (!is_new || found(self.size(owner).await)?.is_some())
            {
                continue;
            }
            items.push(
                parse(owner.unwrap_or(name)).map(|(key, is_tail)| ObjectInfo {
                    key,
                    size: *size,
                    unfinished: is_tail || owner.is_some(),
                }),
            );
        }
        let next = listing.token.map(|token| Cursor::Objects(Some(token)));
        Ok(Page { items, next })
    }

    async fn directories(&self, prefix: &str, cursor: Cursor) -> Result<Page<String>> {
        let prefix = self.path(prefix);
        let mut query = ListQuery::new(&prefix, cursor.into_token());
        query.delimiter = Some("/");
        let listing = in_bucket(list_page(&self.service, query).await)?;
        let prefixes = listing.prefixes.iter().map(String::as_str);
        Ok(Page::of_prefixes(&prefix, prefixes, listing.token))
    }

    async fn delete(&self, keys: Vec<ObjectKey>, scope: DeleteScope) -> Vec<Result<()>> {
        let deletes = stream::iter(keys).map(|key| self.delete_key(key, scope));
        deletes.buffered(STORE_CONCURRENT_DELETES).collect().await
    }

    async fn signed_url(&self, name: &str, valid_for: Duration) -> Result<Option<Url>> {
        if !self.redirects {
            return Ok(None);
        }
        self.service.signed_url(&self.path(name), valid_for).await
    }
}
