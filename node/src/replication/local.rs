//! This registry as one end of a rule.

use std::collections::BTreeSet;
use std::slice;

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt};
use roadstead_cluster::read;
use roadstead_proto::{Digest, Manifest, Reference, RepositoryName, Tag};
use tokio::task::yield_now;

use super::Error;
use super::limits::PAGE_ROWS;
use super::site::{Chunks, LazyBlob, Site};
use crate::error::RegistryError;
use crate::registry::{Provenance, Transfers};
use crate::remote::{Document, Head};

pub(super) fn optional<T>(result: Result<T, RegistryError>) -> Result<Option<T>, Error> {
    use RegistryError as E;
    match result {
        Err(E::NameUnknown(_) | E::ManifestUnknown(_) | E::TagUnknown(_) | E::BlobUnknown(_)) => {
            Ok(None)
        }
        result => Ok(Some(result?)),
    }
}

#[async_trait]
impl Site for Transfers {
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

    async fn resolve(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<Head>, Error> {
        match reference {
            Reference::Digest(digest) => {
                let found = optional(self.registry.manifest(name, reference, 0).await)?;
                Ok(found.map(|it| Head::new(digest.clone(), &it.media_type, None)))
            }
            Reference::Tag(tag) => {
                let row = self
                    .metadata()
                    .read(|view| read::tag(view, name.as_str(), tag.as_str()))
                    .await?;
                let Some(row) = row else { return Ok(None) };
                let digest = row.digest.parse().map_err(RegistryError::DigestInvalid)?;
                Ok(Some(Head::new(
                    digest,
                    &row.media_type,
                    Some(row.updated_at_unix_ms),
                )))
            }
        }
    }

    async fn manifest(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Document>, Error> {
        let reference = Reference::Digest(digest.clone());
        let Some(stored) = optional(self.registry.manifest(name, &reference, u64::MAX).await)?
        else {
            return Ok(None);
        };
        let manifest = Manifest::parse(&stored.body, stored.media_type.parse().ok().as_ref());
        let manifest = Box::new(manifest.map_err(RegistryError::from)?);
        Ok(Some(Document {
            digest: digest.clone(),
            body: stored.body,
            manifest,
        }))
    }

    async fn referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Digest>, Error> {
        let mut digests: Vec<Digest> = Vec::new();
        loop {
            let page = self
                .registry
                .referrers(name, subject, digests.last().map(Digest::as_str), PAGE_ROWS)
                .await?;
            digests.extend(
                page.items
                    .iter()
                    .filter_map(|it| it.digest.parse::<Digest>().ok()),
            );
            if !page.has_more {
                return Ok(digests);
            }
        }
    }

    async fn blob_size(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<u64>, Error> {
        optional(self.registry.stat_blob(name, digest).await)
    }

    async fn read_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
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
        self.registry.check_push()?;
        if from.is_some() && self.registry.mount_blob(name, digest, from).await? {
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
        tag_time: u64,
    ) -> Result<(), Error> {
        self.registry.check_push()?;
        let tags = match reference {
            Reference::Tag(tag) => slice::from_ref(tag),
            Reference::Digest(_) => &[],
        };
        let Document {
            digest,
            body,
            manifest,
        } = document;
        let provenance = Provenance::Replica { tag_time };
        self.registry
            .put_manifest_from(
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

    /// Storing the manifest has indexed it.
    async fn list_referrer(
        &self,
        _name: &RepositoryName,
        _document: &Document,
    ) -> Result<(), Error> {
        Ok(())
    }
}
