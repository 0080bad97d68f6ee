//! Applies a rule's `platforms`. What the target has all the same still gets its repairs and attachments.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::TryStreamExt;
use roadstead_proto::manifest::Content;
use roadstead_proto::platform::{self, ATTESTATION};
use roadstead_proto::{Digest, Reference};
use roadstead_remote::Document;

use super::ImageCopy;
use crate::Error;
use crate::limits::CONFIG_BYTES_MAX;

impl ImageCopy<'_> {
    /// Omits the platforms that the rule does not select. Returns the manifests to leave out.
    pub(crate) async fn omit_platforms(
        &self,
        index: &mut Document,
    ) -> Result<BTreeSet<Digest>, Error> {
        let mut skipped = BTreeSet::new();
        for child in index.omit_unselected(self.copier.platforms()) {
            if !self.target_has(&child).await? {
                skipped.insert(child);
            }
        }
        Ok(skipped)
    }

    /// Returns whether an untagged manifest is copied only if an index selects it. Clients push every
    /// platform before its index, and a push rule would otherwise copy them as they arrive.
    pub(crate) async fn is_left_to_index(&self, name: &Reference) -> Result<bool, Error> {
        let filter = self.copier.platforms();
        let (Reference::Digest(digest), [_, ..]) = (name, filter) else {
            return Ok(false);
        };
        if self.target_has(digest).await? {
            return Ok(false);
        }
        let Some(Document { manifest, .. }) = self.document(digest).await? else {
            return Ok(false);
        };
        match &manifest.content {
            _ if manifest.artifact_type.as_deref() == Some(ATTESTATION) => Ok(true),
            Content::Image { config, .. } if manifest.subject.is_none() => {
                let (source, repository) = (self.copier.source, &self.pair.source);
                let blob = source.read_blob(repository, &config.digest, config.size);
                let (size, chunks) = blob.await?;
                if size > CONFIG_BYTES_MAX {
                    return Ok(false);
                }
                let chunks: Vec<Bytes> = chunks.try_collect().await?;
                Ok(platform::excludes_config(filter, &chunks.concat()))
            }
            _ => Ok(false),
        }
    }
}
