//! Compares one link file with the metadata, and collects the content that it needs.

use std::collections::{HashMap, HashSet};

use futures::FutureExt;
use futures::future::BoxFuture;
use prost::Message;
use roadstead_cluster::metadata::content::import::owns_tag;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::keys::Key;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_proto::manifest::Content;
use roadstead_proto::rpc::metadata::import_entry::Kind;
use roadstead_proto::rpc::metadata::{AdoptedBlob, ImportEntry};
use roadstead_proto::{Descriptor, Digest, Manifest, Tag};
use roadstead_registry::manifest_command;

use super::Error;
use super::limits::{ENTRY_BYTES_MAX, NESTING_MAX};
use super::record::is_referrers_tag;
use super::scan::Scan;
use super::tree::missing;

pub(super) enum Plan {
    Apply(ImportEntry),
    /// Both registries deleted the tag. The entry removes its mark, so that a later push is new.
    Forget(ImportEntry),
    /// An earlier run imported it.
    Unchanged,
    /// Both registries changed the tag.
    Conflict,
    /// A link to a blob that Distribution's garbage collector deleted.
    StaleLink,
    Nothing,
}

/// Builds one entry. Its reads of the metadata may be stale; `apply` checks them again.
pub(super) struct Planner<'a> {
    scan: &'a Scan<'a>,
    repository: &'a str,
    entry: ImportEntry,
    /// The content that the entry or the repository already has.
    resolved: HashSet<(Kind, Digest)>,
    bytes: usize,
}

impl<'a> Planner<'a> {
    pub(super) fn new(scan: &'a Scan<'a>, repository: &'a str, kind: Kind, name: &str) -> Self {
        let entry = ImportEntry {
            kind: kind.into(),
            name: name.to_owned(),
            ..ImportEntry::default()
        };
        Self {
            scan,
            repository,
            entry,
            resolved: HashSet::new(),
            bytes: 0,
        }
    }

    /// Plans for a name that is listed in the tree.
    pub(super) async fn addition(mut self) -> Result<Plan, Error> {
        let (kind, name) = (self.entry.kind(), self.entry.name.clone());
        let mark = self.row(&keys::import::mark(self.repository, kind, &name))?;
        if kind == Kind::Tag {
            name.parse::<Tag>()
                .map_err(|error| Error::Damaged(error.to_string()))?;
        } else if mark.is_some() {
            return Ok(Plan::Unchanged);
        }
        let link = match self.scan.tree.link(self.repository, kind, &name).await? {
            Some(link) => link,
            None if kind == Kind::Tag => return Err(missing("link")),
            // Distribution deletes a blob or manifest by removing the link but not its directory.
            None => return Ok(Plan::Nothing),
        };
        let digest = &link.digest;
        self.entry.digest = digest.to_string();
        self.entry.modified_unix_ms = link.modified_unix_ms;
        match kind {
            Kind::Blob if self.scan.tree.size(digest).await?.is_none() => {
                return Ok(Plan::StaleLink);
            }
            Kind::Blob => self.add_blob(digest, None).await?,
            Kind::Manifest if self.is_present(kind, digest)? => {}
            Kind::Manifest => self.add_manifest(digest, 0).await?,
            Kind::Tag => {
                self.entry.previous = mark.clone().unwrap_or_default().digest;
                let tag = self.row(&keys::tag(self.repository, &name))?;
                if self.entry.previous == self.entry.digest {
                    let lacks_push_time = owns_tag(mark.as_ref(), tag.as_ref())
                        && tag.is_some_and(|tag| tag.origin_unix_ms.is_none());
                    return Ok(if lacks_push_time && !self.scan.dry_run {
                        Plan::Apply(self.entry)
                    } else {
                        Plan::Unchanged
                    });
                }
                if self.is_generated_by_export(&name, digest).await? {
                    return Ok(Plan::Nothing);
                }
                if !owns_tag(mark.as_ref(), tag.as_ref())
                    && tag.is_none_or(|tag| tag.digest != self.entry.digest)
                {
                    return Ok(Plan::Conflict);
                }
                self.require(Kind::Manifest, digest, None, 0).await?;
            }
        }
        Ok(Plan::Apply(self.entry))
    }

    /// Plans for a tag that an earlier run imported.
    pub(super) async fn removal(mut self) -> Result<Plan, Error> {
        let name = &self.entry.name;
        let mark = self.row(&keys::import::mark(self.repository, Kind::Tag, name))?;
        let tag = self.row(&keys::tag(self.repository, name))?;
        let is_owned = owns_tag(mark.as_ref(), tag.as_ref());
        self.entry.previous = mark.unwrap_or_default().digest;
        match self.scan.tree.link(self.repository, Kind::Tag, name).await {
            Ok(None) if is_owned => Ok(Plan::Apply(self.entry)),
            Ok(None) if tag.is_none() => Ok(Plan::Forget(self.entry)),
            Ok(_) | Err(Error::Damaged(_)) => Ok(Plan::Nothing),
            Err(error) => Err(error),
        }
    }

    /// Whether this registry exported the tag to list referrers. Importing its index would bring
    /// back referrers that were deleted since.
    async fn is_generated_by_export(&self, tag: &str, digest: &Digest) -> Result<bool, Error> {
        let mark = keys::import::mark(self.repository, Kind::Manifest, digest.as_str());
        if !is_referrers_tag(tag)
            || self.row(&mark)?.is_none()
            || self.is_present(Kind::Manifest, digest)?
        {
            return Ok(false);
        }
        let stored = self.scan.tree.tag(self.repository, tag).await?;
        Ok(stored.is_some_and(|stored| stored.recorded_unix_ms.is_some()))
    }

    fn row<R: Message + Default>(&self, key: &Key<R>) -> Result<Option<R>, Error> {
        Ok(self
            .scan
            .importer
            .metadata()
            .read_rows(|view| view.row(key))?)
    }

    fn is_present(&self, kind: Kind, digest: &Digest) -> Result<bool, Error> {
        Ok(match kind {
            Kind::Blob => self
                .row(&keys::link(self.repository, digest.as_str()))?
                .is_some(),
            _ => self
                .row(&keys::manifest(self.repository, digest.as_str()))?
                .is_some(),
        })
    }

    /// Adds content that a tag or manifest refers to. It must be linked in this repository, so that
    /// a manifest cannot gain access to the blobs of another.
    fn require<'b>(
        &'b mut self,
        kind: Kind,
        digest: &'b Digest,
        size: Option<u64>,
        depth: usize,
    ) -> BoxFuture<'b, Result<(), Error>> {
        let added = async move {
            let content = (kind, digest.clone());
            if self.resolved.contains(&content) || self.is_present(kind, digest)? {
                return Ok(());
            }
            let link = self
                .scan
                .tree
                .link(self.repository, kind, digest.as_str())
                .await?;
            link.ok_or_else(|| missing("link"))?;
            match kind {
                Kind::Blob => self.add_blob(digest, size).await?,
                _ => self.add_manifest(digest, depth).await?,
            }
            self.resolved.insert(content);
            Ok(())
        };
        let explain = move |result| match result {
            Err(Error::Damaged(reason)) => Err(Error::Damaged(format!(
                "{}: {reason}",
                label(kind, digest.as_str())
            ))),
            result => result,
        };
        added.map(explain).boxed()
    }

    /// A blob is hashed unless a manifest confirms its size. Otherwise a truncated file would be
    /// served, and would stop clients from pushing the intact blob.
    async fn add_blob(&mut self, digest: &Digest, expected: Option<u64>) -> Result<(), Error> {
        let mut blob = AdoptedBlob {
            digest: digest.to_string(),
            ..AdoptedBlob::default()
        };
        let tree = &self.scan.tree;
        match self.row(&keys::blob(digest.as_str()))? {
            Some(stored) if stored.damaged => {
                return Err(Error::Damaged(
                    "the stored copy is damaged; push it again".to_owned(),
                ));
            }
            Some(_) => {}
            None => {
                let size = tree.size(digest).await?.ok_or_else(|| missing("data"))?;
                // A dry run has recorded no blobs, so it would hash all of them.
                let is_trusted =
                    size > 0 && expected.map_or(self.scan.dry_run, |expected| expected == size);
                blob.size = if is_trusted {
                    size
                } else {
                    tree.verify(digest).await?
                };
                blob.object_key = tree.layout.data(digest.as_str())?.to_string();
            }
        }
        self.reserve(blob.encoded_len(), 0)?;
        self.entry.blobs.push(blob);
        Ok(())
    }

    async fn add_manifest(&mut self, digest: &Digest, depth: usize) -> Result<(), Error> {
        // Before the read as well, so that an entry stops reading once it is full.
        self.reserve(0, depth)?;
        let body = self.scan.tree.manifest(digest).await?;
        let manifest = parse(&body)?;
        let mut put = manifest_command(
            &self.scan.importer.policy,
            self.repository,
            digest,
            &manifest,
            body,
        );
        self.reserve(put.encoded_len(), depth)?;
        let descriptors = descriptors(&manifest);
        for content in &mut put.contents {
            let Some(descriptor) = descriptors.get(content.digest.as_str()) else {
                continue;
            };
            // Distribution does not require a layer that has URLs, whatever its media type.
            content.is_required &= descriptor.urls.is_empty();
            let kind = if content.is_manifest {
                Kind::Manifest
            } else {
                Kind::Blob
            };
            match self
                .require(kind, &descriptor.digest, Some(descriptor.size), depth + 1)
                .await
            {
                Err(Error::Damaged(_)) if !content.is_required => {}
                result => result?,
            }
        }
        self.entry.manifests.push(put);
        Ok(())
    }

    fn reserve(&mut self, bytes: usize, depth: usize) -> Result<(), Error> {
        self.bytes += bytes;
        if self.bytes > ENTRY_BYTES_MAX || depth > NESTING_MAX {
            return Err(Error::Damaged(
                "too much nested content for one step; run the import again".to_owned(),
            ));
        }
        Ok(())
    }
}

/// Names an entry in the report.
pub(super) fn label(kind: Kind, name: &str) -> String {
    format!("{} {name}", kind.as_str_name().to_lowercase())
}

fn descriptors(manifest: &Manifest) -> HashMap<&str, &Descriptor> {
    let (config, others) = match &manifest.content {
        Content::Image { config, layers } => (Some(config), layers),
        Content::Index { manifests } => (None, manifests),
    };
    let all = others.iter().chain(config);
    all.map(|descriptor| (descriptor.digest.as_str(), descriptor))
        .collect()
}

fn parse(body: &[u8]) -> Result<Manifest, Error> {
    #[derive(serde::Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Versioned {
        schema_version: u64,
    }

    Manifest::parse(body, None).map_err(|error| {
        Error::Damaged(match serde_json::from_slice(body) {
            Ok(Versioned { schema_version: 1 }) => {
                "schema 1 is not supported; convert it with `skopeo copy --format v2s2`".to_owned()
            }
            _ => error.to_string(),
        })
    })
}
