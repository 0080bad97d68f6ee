//! This registry as one end of a rule.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::slice;

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt};
use roadstead_cluster::image;
use roadstead_cluster::metadata::keys;
use roadstead_cluster::metadata::view::ViewExt;
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use tokio::task::yield_now;

use super::Error;
use super::copier::Pair;
use super::limits::PAGE_ROWS;
use super::rule::Rule;
use super::site::{Chunks, LazyBlob, RuleSite, Site};
use crate::base::error::RegistryError;
use crate::base::remote_registry::signature_history::SignatureHistory;
use crate::base::remote_registry::sites::{Attachment, Revocation, TagTimes};
use crate::base::remote_registry::{Document, Head};
use crate::content::registry::{Provenance, Transfers, replicas, revocations};

fn optional<T>(result: Result<T, RegistryError>) -> Result<Option<T>, Error> {
    use RegistryError as E;
    match result {
        Err(E::NameUnknown(_) | E::ManifestUnknown(_) | E::TagUnknown(_) | E::BlobUnknown(_)) => {
            Ok(None)
        }
        result => Ok(Some(result?)),
    }
}

/// One page of the source's untagged images that arrived since a time, and the manifest after
/// which the next page begins.
pub(super) fn untagged(
    rule: &Rule,
    pair: &Pair,
    after: &str,
    since_unix_ms: u64,
) -> Result<(Vec<Digest>, Option<String>), Error> {
    let prefix = keys::manifests(pair.source.as_str());
    let metadata = rule.local.metadata();
    let rows =
        metadata.read_local(|view| view.rows(&prefix, &prefix.start_after(after), PAGE_ROWS))?;
    // Referrers are copied with their subject.
    let digests = rows
        .iter()
        .filter(|(_, row)| row.unheld_since_ms.is_some() && row.subject.is_empty())
        .filter(|(_, row)| !row.is_cached && row.pushed_at_unix_ms >= since_unix_ms)
        .filter_map(|(key, _)| keys::last_part(key).parse().ok());
    let last = rows.last().map(|(key, _)| keys::last_part(key));
    Ok((digests.collect(), last))
}

/// Returns the referrers at a pull rule's target, by subject. It omits those of the images in
/// `compared`, and of their platforms and attachments.
pub(super) async fn uncompared_referrers(
    rule: &Rule,
    pair: &Pair,
    compared: &HashSet<Digest>,
) -> Result<BTreeMap<Digest, Vec<Digest>>, Error> {
    let (metadata, name) = (rule.local.metadata(), pair.target.as_str());
    let is_compared = |owner: &String| owner.parse().is_ok_and(|it: Digest| compared.contains(&it));
    let (prefix, mut found) = (keys::manifests(name), BTreeMap::<_, Vec<_>>::new());
    let mut from = Some(Vec::new());
    while let Some(start) = from {
        from = metadata.read_local(|view| {
            let rows = view.rows(&prefix, &start, PAGE_ROWS)?;
            for (key, row) in rows.iter().filter(|(_, row)| row.is_replica) {
                if let (Ok(subject), Ok(digest)) =
                    (row.subject.parse(), keys::last_part(key).parse())
                    && !image::owners(view, name, &row.subject)?
                        .iter()
                        .any(is_compared)
                {
                    found.entry(subject).or_default().push(digest);
                }
            }
            Ok(rows.last().map(|(key, _)| keys::after(key)))
        })?;
        yield_now().await;
    }
    // The source may sign an image again after revoking its last signature.
    metadata.read_local(|view| {
        for (attachment, _) in revocations::in_trash(view, name)? {
            let owners = image::owners(view, name, attachment.subject.as_str())?;
            if !owners.iter().any(is_compared) {
                found.entry(attachment.subject).or_default();
            }
        }
        Ok(())
    })?;
    Ok(found)
}

async fn delete(
    local: &Transfers,
    name: &RepositoryName,
    reference: Reference,
) -> Result<(), Error> {
    optional(
        local
            .registry
            .delete_copy(name, &reference, Cause::Replication)
            .await,
    )
    .map(drop)
}

#[async_trait]
impl RuleSite for Transfers {
    async fn repositories(&self) -> Result<Vec<String>, Error> {
        let mut names: Vec<String> = Vec::new();
        loop {
            let page = self
                .registry
                .catalog(names.last().map(String::as_str), PAGE_ROWS)
                .await?;
            names.extend(page.items);
            if !page.has_more {
                return Ok(names);
            }
            yield_now().await;
        }
    }

    async fn tags(&self, name: &RepositoryName) -> Result<BTreeSet<Tag>, Error> {
        let mut tags = BTreeSet::<Tag>::new();
        loop {
            let page = self
                .registry
                .tags(name, tags.last().map(Tag::as_str), PAGE_ROWS)
                .await;
            let Some(page) = optional(page)? else {
                return Ok(tags);
            };
            tags.extend(page.items.iter().filter_map(|tag| tag.parse::<Tag>().ok()));
            if !page.has_more {
                return Ok(tags);
            }
            yield_now().await;
        }
    }

    async fn lacks(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        _copy_unix_ms: Option<u64>,
    ) -> Result<bool, Error> {
        Ok(self.resolve(name, reference).await?.is_none())
    }

    async fn revocation(
        &self,
        name: &RepositoryName,
        attachment: &Attachment,
    ) -> Result<Option<Revocation>, Error> {
        let found = self
            .metadata()
            .read(|view| revocations::find(view, name.as_str(), attachment));
        Ok(found.await?)
    }

    async fn signature_history(
        &self,
        name: &RepositoryName,
        tag: &Tag,
    ) -> Result<SignatureHistory, Error> {
        let history = self
            .metadata()
            .read(|view| revocations::signature_history(view, name.as_str(), tag.as_str()));
        Ok(history.await?)
    }

    async fn delete_tag(&self, name: &RepositoryName, tag: &Tag) -> Result<(), Error> {
        delete(self, name, Reference::Tag(tag.clone())).await
    }

    async fn delete_manifest(&self, name: &RepositoryName, digest: &Digest) -> Result<(), Error> {
        delete(self, name, Reference::Digest(digest.clone())).await
    }
}

#[async_trait]
impl Site for Transfers {
    async fn resolve(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<Head>, Error> {
        let head = self
            .metadata()
            .read(|view| replicas::head(view, name.as_str(), reference));
        Ok(head.await?)
    }

    async fn manifest(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Document>, Error> {
        let reference = Reference::Digest(digest.clone());
        let stored = optional(self.registry.manifest(name, &reference, u64::MAX).await)?;
        Ok(stored.map(|stored| stored.parse()).transpose()?)
    }

    async fn referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Digest>, Error> {
        let (mut digests, mut last) = (Vec::new(), None::<String>);
        loop {
            let page = self
                .registry
                .referrers(name, subject, last.as_deref(), PAGE_ROWS)
                .await?;
            last = page.items.last().map(|it| it.digest.clone());
            digests.extend(
                page.items
                    .iter()
                    .filter(|it| !roadstead_cluster::scans::is_own(&it.manifest))
                    .filter_map(|it| it.digest.parse::<Digest>().ok()),
            );
            if !page.has_more {
                return Ok(digests);
            }
        }
    }

    async fn has_blob(&self, name: &RepositoryName, digest: &Digest) -> Result<bool, Error> {
        Ok(optional(self.registry.stat_blob(name, digest).await)?.is_some())
    }

    async fn read_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        _declared: u64,
    ) -> Result<(u64, Chunks), Error> {
        let reader = self.read(name, digest).await?;
        Ok((
            reader.size(),
            reader
                .into_chunks()
                .map_err(|error| Error::Local(RegistryError::store(error)))
                .boxed(),
        ))
    }

    async fn put_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
        content: LazyBlob<'_>,
    ) -> Result<u64, Error> {
        let push = self.registry.push_copy()?;
        if from.is_some() && push.mount_blob(name, digest, from).await? {
            return Ok(0);
        }
        let (size, chunks) = content.await?;
        self.write(name, digest, size, chunks).await?;
        Ok(size)
    }

    async fn put_manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        document: &Document,
        times: Option<TagTimes>,
    ) -> Result<(), Error> {
        let push = self.registry.push_copy()?;
        let tags = match reference {
            Reference::Tag(tag) => slice::from_ref(tag),
            Reference::Digest(_) => &[],
        };
        let Document {
            digest,
            body,
            manifest,
        } = document;
        let provenance = times.map_or(Provenance::Client, Provenance::Replica);
        push.put_manifest(
            provenance,
            name,
            Some(digest),
            tags,
            Some(&manifest.media_type),
            body.clone(),
        )
        .await?;
        Ok(())
    }

    async fn has_expired(
        &self,
        name: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
        push_time: Option<u64>,
    ) -> Result<bool, Error> {
        Ok(self
            .registry
            .has_expired(name, tag, digest, push_time)
            .await?)
    }
}
