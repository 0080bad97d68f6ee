//! Multipart uploads on services that have parts but no upload sessions.
//!
//! The upload ID is the name of an empty marker object, which makes the upload visible to listings
//! and tells a resuming node that it still exists.

use std::collections::HashSet;
use std::ops::Range;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::timeout;
use uuid::Uuid;

use super::bucket::{Bucket, in_bucket};
use super::client::Body;
use super::{Service, found, paths_under};
use crate::error::{Error, Result};
use crate::limits::CONCURRENT_PARTS;
use crate::parts::{Part, PartRules, PartStore, name_of_segment, name_of_tail, segment_owner};
use crate::remote::{Backend, http_range};

/// How long a push waits for its temporary objects to be deleted. The sweep removes the rest.
const CLEANUP_TIME: Duration = Duration::from_secs(10);

fn new_id() -> String {
    Uuid::new_v4().simple().to_string()
}

impl<S: Service> Bucket<S> {
    /// Creates the object, through intermediate objects if one request cannot name all parts.
    /// Returns the tags of all parts and intermediate objects.
    async fn assemble(&self, path: &str, parts: &[Part]) -> Result<Vec<String>> {
        let mut level: Vec<_> = parts.iter().map(|part| part.tag.clone()).collect();
        let mut used = level.clone();
        while level.len() > self.service.parts_max() {
            let groups = level.chunks(self.service.parts_max());
            let merges: Vec<_> = groups.map(|group| self.merge(path, group)).collect();
            level = stream::iter(merges)
                .buffered(CONCURRENT_PARTS)
                .try_collect()
                .await?;
            used.extend_from_slice(&level);
        }
        self.service.assemble(path, &level, path).await?;
        Ok(used)
    }

    async fn merge(&self, path: &str, tags: &[String]) -> Result<String> {
        let id = new_id();
        match self
            .service
            .assemble(path, tags, &name_of_segment(path, &id))
            .await
        {
            // The name is random, so only an earlier attempt of this request can have created it.
            Ok(()) | Err(Error::AlreadyExists { .. }) => Ok(id),
            Err(error) => Err(error),
        }
    }

    /// Deletes the upload's marker and the parts that the finished object does not need. `used` is
    /// `None` if it is not known which parts the object was made from.
    async fn clean_up(&self, path: &str, upload: &str, used: Option<Vec<String>>) -> Result<()> {
        let mut paths = paths_under(&self.service, &name_of_segment(path, "")).await?;
        paths.retain(|part| segment_owner(part) == Some(path));
        match used {
            _ if !S::PROFILE.keeps_parts => {}
            Some(tags) => {
                let ids = tags.iter().filter_map(|tag| tag.split(':').next());
                let needed: HashSet<_> = ids.map(|id| name_of_segment(path, id)).collect();
                paths.retain(|part| !needed.contains(part));
            }
            None => paths.clear(),
        }
        paths.push(self.path(upload));
        self.delete_paths(paths).await
    }
}

#[async_trait]
impl<S: Service> PartStore for Bucket<S> {
    fn tag(&self) -> &'static [u8] {
        S::PROFILE.checkpoint_tag
    }

    fn rules(&self) -> PartRules {
        PartRules {
            number_gap: 0,
            copy_bytes_max: S::PROFILE.copy_bytes_max,
            ..PartRules::default()
        }
    }

    async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        in_bucket(self.service.put(&self.path(name), bytes).await)
    }

    async fn get(&self, name: &str, range: Range<u64>) -> Result<Bytes> {
        let length = range.end - range.start;
        let request = self.service.download(&self.path(name)).transferring(length);
        let request = request.header("range", http_range(&range));
        let response = self
            .service
            .client()
            .exchange(request, Body::Buffer(length as usize))
            .await?;
        let response = self.confirmed(response.success()).await?;
        if response.object_size()? < range.end {
            let reason = format!("shorter than {} bytes", range.end);
            return Err(Error::corrupt(self.subject("read", name), reason));
        }
        if response.body.len() as u64 != length {
            return Err(response.malformed("truncated body"));
        }
        Ok(response.body)
    }

    async fn size(&self, name: &str) -> Result<u64> {
        self.confirmed(self.service.size(&self.path(name)).await)
            .await
    }

    async fn remove(&self, names: Vec<String>) -> Result<()> {
        let paths = names.iter().map(|name| self.path(name)).collect();
        self.delete_paths(paths).await
    }

    async fn begin(&self, name: &str) -> Result<String> {
        let marker = name_of_tail(name);
        self.put(&marker, Bytes::new()).await?;
        Ok(marker)
    }

    async fn highest_part(&self, name: &str, upload: &str, _: u32) -> Result<Option<u32>> {
        self.size(upload).await?;
        match found(self.service.size(&self.path(name)).await)? {
            // Completed, but the marker was not cleaned up.
            Some(_) => Err(Error::not_found(self.subject("resume", name))),
            None => Ok(None),
        }
    }

    async fn put_part(&self, name: &str, _: &str, _: u32, bytes: Bytes) -> Result<String> {
        in_bucket(
            self.service
                .put_part(&self.path(name), &new_id(), bytes)
                .await,
        )
    }

    async fn copy_part(
        &self,
        source: &str,
        range: Range<u64>,
        (name, _, _): (&str, &str, u32),
    ) -> Result<Option<String>> {
        let (path, source) = (self.path(name), self.path(source));
        let copied = self
            .service
            .copy_part(&path, &new_id(), &source, range)
            .await;
        self.confirmed(copied).await
    }

    async fn complete(&self, name: &str, upload: &str, parts: &[Part], size: u64) -> Result<()> {
        let path = self.path(name);
        let used = match self.assemble(&path, parts).await {
            Ok(used) => Some(used),
            // A response was lost, or another node completed the upload; the size tells which.
            Err(Error::AlreadyExists { .. } | Error::NotFound { .. }) => None,
            Err(error) => return Err(error),
        };
        let stored = self.size(name).await?;
        if stored != size {
            let subject = self.subject("complete", name);
            let source = Some(format!("expected {size} bytes, found {stored}").into());
            return Err(Error::NotFound { subject, source });
        }
        let cleaned = timeout(CLEANUP_TIME, self.clean_up(&path, upload, used)).await;
        if !matches!(cleaned, Ok(Ok(()))) {
            tracing::debug!(name, ?cleaned, "failed to delete temporary upload objects");
        }
        Ok(())
    }

    async fn fence(&self, name: &str, upload: &str, parts: &[Part], size: u64) -> Result<()> {
        self.highest_part(name, upload, 0).await?;
        self.complete(name, upload, parts, size).await
    }

    async fn abort_others(&self, _: &str, _: Option<&str>) -> Result<()> {
        // The markers of other uploads are listed as unfinished writes, which the sweep discards.
        Ok(())
    }
}
