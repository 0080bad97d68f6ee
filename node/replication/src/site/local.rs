//! This registry as one end of a rule.

use std::collections::BTreeSet;
use std::slice;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use roadstead_base::conditions::{Found, raise_for, review};
use roadstead_base::error::RegistryError;
use roadstead_base::live_settings::{Live, Version};
use roadstead_cache::Cache;
use roadstead_cluster::{Metadata, RequestContext, image};
use roadstead_proto::rpc::state::Forwarded;
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use roadstead_registry::manifests::attachments;
use roadstead_registry::{Provenance, Registry, Transfers, replicas};
use roadstead_remote::sites::history::{Attachment, History};
use roadstead_remote::sites::listing::{Changes, Listing};
use roadstead_remote::sites::{Question, TagTimes};
use roadstead_remote::{Document, Head};
use tokio::task::yield_now;

use super::{Chunks, Home, LazyBlob, Query, RuleSite, Site};
use crate::limits::PAGE_ROWS;
use crate::rule::forwarding;
use crate::{Error, Rule};

/// Returns the pull gate's answer to a question, or `None` for no.
pub(crate) type AskGate = for<'a> fn(
    &'a Registry,
    Question,
    &'a RepositoryName,
    &'a Digest,
) -> BoxFuture<'a, Result<Option<String>, RegistryError>>;

#[derive(Clone)]
pub(crate) struct Local {
    /// All rules of this node, whose forwarded deletions its listings show.
    pub(crate) rules: Arc<OnceLock<Weak<Live<Rule>>>>,
    pub(crate) transfers: Transfers,
    pub(crate) cache: Cache,
    pub(crate) ask_gate: AskGate,
    /// That of the rule's resource, if it is one.
    pub(crate) version: Option<Version>,
}

fn optional<T>(result: Result<T, RegistryError>) -> Result<Option<T>, Error> {
    use RegistryError as E;
    match result {
        Err(E::NameUnknown(_) | E::ManifestUnknown(_) | E::TagUnknown(_) | E::BlobUnknown(_)) => {
            Ok(None)
        }
        result => Ok(Some(result?)),
    }
}

impl Local {
    fn registry(&self) -> &Registry {
        &self.transfers.registry
    }

    fn metadata(&self) -> &Metadata {
        self.transfers.metadata()
    }
}

impl Home for Local {
    fn view(&self, query: Query<'_>) -> Result<(), roadstead_cluster::Error> {
        self.metadata().read_local(query)
    }

    fn raise(&self, source: &str, found: Found, time: Duration) {
        raise_for(self.metadata().board(), source, found, time);
    }

    fn is_cache(&self, repository: &str) -> bool {
        self.cache.covers(repository)
    }

    fn check_current(&self) -> Result<(), Error> {
        match &self.version {
            Some(version) if !version.is_current(self.metadata()) => Err(Error::Retired),
            _ => Ok(()),
        }
    }

    fn repair_context(&self) -> Option<RequestContext> {
        let accepts_uploads = self.registry().check_push().is_ok();
        accepts_uploads.then(|| self.transfers.repair_context())
    }
}

#[async_trait]
impl RuleSite for Local {
    async fn repositories(&self) -> Result<Vec<String>, Error> {
        let mut names: Vec<String> = Vec::new();
        loop {
            let page = self
                .registry()
                .catalog(names.last().map(String::as_str), PAGE_ROWS)
                .await?;
            names.extend(page.items);
            if !page.has_more {
                return Ok(names);
            }
            yield_now().await;
        }
    }

    async fn changes(&self, since: Option<&str>) -> Result<Changes, Error> {
        Ok(self.registry().changes(since.unwrap_or_default()).await?)
    }

    async fn listing(
        &self,
        name: &RepositoryName,
        names: &[Reference],
        last: Option<&str>,
    ) -> Result<Option<Listing>, Error> {
        let rules = self
            .rules
            .get()
            .and_then(Weak::upgrade)
            .ok_or(Error::Retired)?
            .get();
        let rules = Vec::from_iter(rules.iter().map(|rule| rule.config.clone()));
        let listing = forwarding::list(
            self.registry(),
            rules,
            name,
            names.to_vec(),
            last.map(str::to_owned),
        );
        Ok(Some(listing.await?))
    }

    async fn suspects(
        &self,
        name: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Vec<Digest>, Error> {
        let mut suspects = self.registry().incomplete(name, digests).await?;
        for digest in digests {
            if !suspects.contains(digest) && self.why_stopped(name, digest).await?.is_some() {
                suspects.push(digest.clone());
            }
        }
        Ok(suspects)
    }

    async fn expiring(&self, name: &RepositoryName) -> Result<BTreeSet<Reference>, Error> {
        Ok(self.registry().expiring(name).await?)
    }

    async fn history(
        &self,
        name: &RepositoryName,
        attachment: &Attachment,
    ) -> Result<History, Error> {
        let metadata = self.metadata();
        let history = metadata.read(|view| attachments::history(view, name.as_str(), attachment));
        Ok(history.await?)
    }

    async fn confirms(
        &self,
        question: Question,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, Error> {
        let registry = self.registry();
        Ok(match question {
            Question::Blocked => registry.pull_rules().is_blocked(name, digest)?,
            Question::Unsigned => (self.ask_gate)(registry, question, name, digest)
                .await?
                .is_some(),
            Question::InUse => !registry
                .read_local(|view| image::users(view, name.as_str(), digest.as_str()))?
                .is_empty(),
            _ => false,
        })
    }

    async fn why_stopped(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<String>, Error> {
        Ok((self.ask_gate)(self.registry(), Question::Stopped, name, digest).await?)
    }

    async fn serves_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        _size: u64,
    ) -> Result<bool, Error> {
        Ok(self.registry().serves_blob(name, digest).await?)
    }

    async fn delete(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        forwarded: &Forwarded,
    ) -> Result<(), Error> {
        let deleted = self.registry().delete_copy(
            name,
            reference,
            Cause::Replication,
            Some(forwarded.clone()),
        );
        optional(deleted.await).map(drop)
    }
}

#[async_trait]
impl Site for Local {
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
        let stored = optional(self.registry().manifest(name, &reference, u64::MAX).await)?;
        let Some(stored) = stored else {
            return Ok(None);
        };
        review::check_content(self.metadata(), name.as_str(), digest.as_str())?;
        Ok(Some(self.registry().document(name, stored)?))
    }

    async fn referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Digest>, Error> {
        let (mut digests, mut last) = (Vec::new(), None::<String>);
        loop {
            let page = self
                .registry()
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
        Ok(optional(self.registry().stat_blob(name, digest).await)?.is_some())
    }

    async fn missing_blobs(
        &self,
        name: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Option<Vec<Digest>>, Error> {
        Ok(Some(self.registry().missing_blobs(name, digests).await?))
    }

    async fn read_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        _declared: u64,
    ) -> Result<(u64, Chunks), Error> {
        let reader = self.transfers.read(name, digest).await?;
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
        let push = self.registry().push_copy()?;
        if from.is_some() && push.mount_blob(name, digest, from).await? {
            return Ok(0);
        }
        let (size, chunks) = content.await?;
        self.transfers.write(name, digest, size, chunks).await?;
        Ok(size)
    }

    async fn put_manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        document: &Document,
        times: Option<TagTimes>,
    ) -> Result<(), Error> {
        let push = self.registry().push_copy()?;
        let tags = match reference {
            Reference::Tag(tag) => slice::from_ref(tag),
            Reference::Digest(_) => &[],
        };
        let Document {
            digest,
            body,
            manifest,
            omitted,
        } = document;
        let provenance = times.map_or(Provenance::Client, Provenance::Replica);
        push.omitting(omitted)
            .put_manifest(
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
            .registry()
            .has_expired(name, tag, digest, push_time)
            .await?)
    }
}
