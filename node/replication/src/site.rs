//! One end of a copy, such as this registry or a remote one.

pub(crate) mod local;

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use roadstead_base::conditions::Found;
use roadstead_cluster::RequestContext;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_proto::rpc::state::Forwarded;
use roadstead_proto::{Descriptor, Digest, Reference, RepositoryName, Tag};
use roadstead_remote::sites::history::{Attachment, History};
use roadstead_remote::sites::listing::{Changes, Listing};
use roadstead_remote::sites::sync::{NAMES_MAX, SMALL_BLOB_BYTES, Topic};
use roadstead_remote::sites::{Question, TagTimes};
use roadstead_remote::{Client, Document, Head, optional};

use crate::Error;

pub type Chunks = BoxStream<'static, Result<Bytes, Error>>;

/// The size and content of a blob, which is opened only if it is awaited.
pub type LazyBlob<'a> = BoxFuture<'a, Result<(u64, Chunks), Error>>;

#[async_trait]
pub trait Site: Send + Sync {
    async fn resolve(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<Head>, Error>;
    async fn manifest(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Document>, Error>;
    async fn referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Digest>, Error>;
    async fn has_blob(&self, name: &RepositoryName, digest: &Digest) -> Result<bool, Error>;

    /// Like [`Self::has_blob`], but a blob that is known to be damaged is absent, not an error.
    async fn has_intact_blob(&self, name: &RepositoryName, digest: &Digest) -> Result<bool, Error> {
        self.has_blob(name, digest).await
    }

    /// Returns the blobs that must be uploaded, unless the site must be asked about each.
    async fn missing_blobs(
        &self,
        _name: &RepositoryName,
        _digests: &[Digest],
    ) -> Result<Option<Vec<Digest>>, Error> {
        Ok(None)
    }

    /// `declared` is the size that applies if the site states none.
    async fn read_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        declared: u64,
    ) -> Result<(u64, Chunks), Error>;

    /// Mounts a blob from `from`, or else stores `content`. Returns the bytes transferred.
    async fn put_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
        content: LazyBlob<'_>,
    ) -> Result<u64, Error>;

    /// A Roadstead site keeps a tag that was pushed later. Without `times`, the write counts as a
    /// client's push.
    async fn put_manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        document: &Document,
        times: Option<TagTimes>,
    ) -> Result<(), Error>;

    /// Whether the site's retention removed this push of a tag.
    async fn has_expired(
        &self,
        _name: &RepositoryName,
        _tag: &Tag,
        _digest: &Digest,
        _push_time: Option<u64>,
    ) -> Result<bool, Error> {
        Ok(false)
    }

    /// Ensures that stored manifests are among the referrers of their subject.
    async fn list_referrers(
        &self,
        _name: &RepositoryName,
        _subject: &Digest,
        _referrers: Vec<Descriptor>,
    ) -> Result<(), Error> {
        Ok(())
    }
}

/// One end of a rule, which also lists and deletes.
#[async_trait]
pub(crate) trait RuleSite: Site {
    async fn repositories(&self) -> Result<Vec<String>, Error>;

    /// Only a site without listings is asked.
    async fn tags(&self, _name: &RepositoryName) -> Result<BTreeSet<Tag>, Error> {
        Ok(BTreeSet::new())
    }

    /// Returns whether the site has listings. A pass begins with this.
    async fn recognize(&self) -> Result<bool, Error> {
        Ok(true)
    }

    async fn changes(&self, since: Option<&str>) -> Result<Changes, Error>;

    /// See [`Client::listing`].
    async fn listing(
        &self,
        name: &RepositoryName,
        names: &[Reference],
        last: Option<&str>,
    ) -> Result<Option<Listing>, Error>;

    /// Whether a site without listings confirms a deletion. See [`Client::confirms_absence`].
    async fn lacks(
        &self,
        _name: &RepositoryName,
        _reference: &Reference,
        _copy_unix_ms: Option<u64>,
    ) -> Result<bool, Error> {
        Ok(false)
    }

    /// Returns the manifests that clients may be unable to pull. In doubt, that is all of them.
    async fn suspects(
        &self,
        _name: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Vec<Digest>, Error> {
        Ok(digests.to_vec())
    }

    /// Returns what the site's retention would remove now.
    async fn expiring(&self, _name: &RepositoryName) -> Result<BTreeSet<Reference>, Error> {
        Ok(BTreeSet::new())
    }

    async fn history(
        &self,
        name: &RepositoryName,
        attachment: &Attachment,
    ) -> Result<History, Error>;

    /// Whether the site answers yes to [`Question::Blocked`], [`Question::InUse`] or
    /// [`Question::Unsigned`].
    async fn confirms(
        &self,
        question: Question,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, Error>;

    /// Deletes a manifest, or a tag without its manifest.
    async fn delete(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        forwarded: &Forwarded,
    ) -> Result<(), Error>;

    /// Returns why the site's pull gate stops an image, if it does and says so.
    async fn why_stopped(
        &self,
        _name: &RepositoryName,
        _digest: &Digest,
    ) -> Result<Option<String>, Error> {
        Ok(None)
    }

    /// Whether a download of a blob would start. Unlike a `HEAD`, this reaches the site's store.
    async fn serves_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        _size: u64,
    ) -> Result<bool, Error> {
        self.has_intact_blob(name, digest).await
    }

    /// Makes the site count a tag as pulled.
    async fn report_pull(&self, _name: &RepositoryName, _tag: &Tag) -> Result<(), Error> {
        Ok(())
    }

    async fn is_reachable(&self) -> bool {
        true
    }
}

pub(crate) type Query<'a> = &'a mut dyn FnMut(&dyn View) -> Result<(), Fault>;

/// The site that runs a rule.
pub(crate) trait Home: RuleSite {
    /// Reads the metadata without a barrier.
    fn view(&self, query: Query<'_>) -> Result<(), roadstead_cluster::Error>;

    /// Replaces the conditions of `source`. They end after `time`.
    fn raise(&self, source: &str, found: Found, time: Duration);

    fn is_cache(&self, _repository: &str) -> bool {
        false
    }

    /// Fails once the rule's resource has been changed or deleted.
    fn check_current(&self) -> Result<(), Error> {
        Ok(())
    }

    /// Returns the context in which damaged blobs are replaced, if the site accepts uploads.
    fn repair_context(&self) -> Option<RequestContext> {
        None
    }
}

impl dyn Home {
    pub(crate) fn read<T: Default>(
        &self,
        query: impl Fn(&dyn View) -> Result<T, Fault>,
    ) -> Result<T, roadstead_cluster::Error> {
        let mut result = T::default();
        self.view(&mut |view| query(view).map(|found| result = found))?;
        Ok(result)
    }
}

#[async_trait]
impl RuleSite for Client {
    async fn repositories(&self) -> Result<Vec<String>, Error> {
        Ok(self.catalog().await?)
    }

    async fn tags(&self, name: &RepositoryName) -> Result<BTreeSet<Tag>, Error> {
        Ok(Client::tags(self, name).await?)
    }

    async fn lacks(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        copy_unix_ms: Option<u64>,
    ) -> Result<bool, Error> {
        Ok(self.confirms_absence(name, reference, copy_unix_ms).await?)
    }

    async fn history(
        &self,
        name: &RepositoryName,
        attachment: &Attachment,
    ) -> Result<History, Error> {
        Ok(Client::history(self, name, attachment).await?)
    }

    async fn recognize(&self) -> Result<bool, Error> {
        Ok(Client::recognize(self).await?)
    }

    async fn changes(&self, since: Option<&str>) -> Result<Changes, Error> {
        Ok(Client::changes(self, since).await?.unwrap_or_default())
    }

    async fn listing(
        &self,
        name: &RepositoryName,
        names: &[Reference],
        last: Option<&str>,
    ) -> Result<Option<Listing>, Error> {
        Ok(Client::listing(self, name, names, last).await?)
    }

    async fn suspects(
        &self,
        name: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Vec<Digest>, Error> {
        let found = self.select(name, Topic::Suspects, digests).await?;
        Ok(found.unwrap_or_else(|| digests.to_vec()))
    }

    async fn expiring(&self, name: &RepositoryName) -> Result<BTreeSet<Reference>, Error> {
        Ok(Client::expiring(self, name).await?)
    }

    async fn confirms(
        &self,
        question: Question,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, Error> {
        Ok(self.ask_gate(question, name, digest).await?.is_some())
    }

    async fn why_stopped(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<String>, Error> {
        Ok(self.ask_gate(Question::Stopped, name, digest).await?)
    }

    async fn serves_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        size: u64,
    ) -> Result<bool, Error> {
        Ok(Client::serves_blob(self, name, digest, size).await?)
    }

    async fn report_pull(&self, name: &RepositoryName, tag: &Tag) -> Result<(), Error> {
        Ok(Client::report_pull(self, name, tag).await?)
    }

    async fn is_reachable(&self) -> bool {
        Client::is_reachable(self).await
    }

    async fn delete(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        forwarded: &Forwarded,
    ) -> Result<(), Error> {
        Ok(self.delete_copy(name, reference, Some(forwarded)).await?)
    }
}

#[async_trait]
impl Site for Client {
    async fn resolve(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<Head>, Error> {
        Ok(optional(Client::resolve(self, name, reference).await)?)
    }

    async fn manifest(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Document>, Error> {
        Ok(optional(
            Client::manifest(self, name, &Reference::Digest(digest.clone())).await,
        )?)
    }

    async fn referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Digest>, Error> {
        Ok(Client::referrers(self, name, subject).await?)
    }

    async fn has_blob(&self, name: &RepositoryName, digest: &Digest) -> Result<bool, Error> {
        Ok(optional(self.blob_size(name, digest).await)?.is_some())
    }

    async fn has_intact_blob(&self, name: &RepositoryName, digest: &Digest) -> Result<bool, Error> {
        Ok(Client::has_intact_blob(self, name, digest).await?)
    }

    async fn missing_blobs(
        &self,
        name: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Option<Vec<Digest>>, Error> {
        let asked = Vec::from_iter(
            digests
                .chunks(NAMES_MAX)
                .map(|it| self.select(name, Topic::Missing, it)),
        );
        let answers: Option<Vec<_>> = try_join_all(asked).await?.into_iter().collect();
        Ok(answers.map(|it| it.concat()))
    }

    async fn read_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        declared: u64,
    ) -> Result<(u64, Chunks), Error> {
        let download = self.blob(name, digest, Some(declared)).await?;
        let size = download.size.unwrap_or(declared);
        Ok((size, download.chunks.map_err(Error::from).boxed()))
    }

    async fn put_blob(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
        mut content: LazyBlob<'_>,
    ) -> Result<u64, Error> {
        if from.is_none() && self.has_sync() {
            let (size, chunks) = content.await?;
            if size <= SMALL_BLOB_BYTES {
                let parts: Vec<Bytes> = chunks.try_collect().await?;
                self.post_blob(name, digest, parts.concat().into()).await?;
                return Ok(size);
            }
            content = Box::pin(async move { Ok((size, chunks)) });
        }
        let url = match self.begin_upload(name, digest, from).await {
            // Some registries refuse a mount instead of starting an upload.
            Err(error) if from.is_some() && !error.is_outage() => {
                self.begin_upload(name, digest, None).await?
            }
            begun => begun?,
        };
        let Some(url) = url else { return Ok(0) };
        let (size, chunks) = content.await?;
        self.upload(name, url, digest, size, chunks).await?;
        Ok(size)
    }

    async fn put_manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        document: &Document,
        times: Option<TagTimes>,
    ) -> Result<(), Error> {
        Ok(self.put_copy(name, reference, document, times).await?)
    }

    async fn has_expired(
        &self,
        name: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
        push_time: Option<u64>,
    ) -> Result<bool, Error> {
        Ok(Client::has_expired(self, name, tag, digest, push_time).await?)
    }

    async fn list_referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
        referrers: Vec<Descriptor>,
    ) -> Result<(), Error> {
        if self.has_sync() {
            return Ok(());
        }
        Ok(Client::list_referrers(self, name, subject, referrers).await?)
    }
}

/// Treats a denial by the target as absence: registries deny reads of repositories that a push
/// would create. If access is really missing, the write reports it.
pub(crate) fn absent_if_denied<T: Default>(result: Result<T, Error>) -> Result<T, Error> {
    match result {
        Err(Error::Remote(error)) if error.is_denied() => Ok(T::default()),
        result => result,
    }
}
