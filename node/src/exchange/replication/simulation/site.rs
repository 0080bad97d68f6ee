//! A simulated site, as a rule sees it. It answers from the same queries as a node.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use roadstead_cluster::metadata::Fault;
use roadstead_cluster::metadata::view::Memory;
use roadstead_cluster::{image, read, retention};
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};

use super::world::{APP, Flaw, Who, World};
use crate::base::conditions::Found;
use crate::base::error::RegistryError;
use crate::base::mutex::lock;
use crate::base::remote_registry::history::{Attachment, History};
use crate::base::remote_registry::sites::{Question, TagTimes};
use crate::base::remote_registry::{Document, Head};
use crate::content::registry::{attachments, replicas};
use crate::exchange::replication::site::{Chunks, Home, LazyBlob, Query, RuleSite, Site};
use crate::exchange::replication::{Error, is_deleting};

pub(super) struct Handle {
    pub(super) world: Arc<Mutex<World>>,
    pub(super) site: usize,
    pub(super) rule: usize,
}

impl Handle {
    fn request(&self) -> Result<MutexGuard<'_, World>, Error> {
        let mut world = lock(&self.world);
        if world.edges[self.rule].owner() != self.site
            && let Some(left) = &mut world.requests_left
        {
            *left = left.checked_sub(1).ok_or(RegistryError::Draining)?;
        }
        Ok(world)
    }

    fn query<T>(&self, query: impl FnOnce(&Memory) -> Result<T, Fault>) -> Result<T, Error> {
        Ok(query(&self.request()?.sites[self.site].rows).unwrap())
    }

    fn delete(&self, reference: &Reference) -> Result<(), Error> {
        let deleted = self
            .request()?
            .delete((self.site, Who::Rule(self.rule)), reference);
        Ok(deleted.map_err(RegistryError::from)?)
    }
}

impl Home for Handle {
    fn view(&self, query: Query<'_>) -> Result<(), roadstead_cluster::Error> {
        query(&lock(&self.world).sites[self.site].rows).unwrap();
        Ok(())
    }

    fn raise(&self, source: &str, found: Found, _: Duration) {
        let keys = found.0.into_iter().map(|it| it.key).collect();
        lock(&self.world).conditions.insert(source.to_owned(), keys);
    }
}

#[async_trait]
impl RuleSite for Handle {
    async fn repositories(&self) -> Result<Vec<String>, Error> {
        self.query(|rows| Ok(read::repositories(rows, None, 10)?.items))
    }

    async fn tags(&self, _: &RepositoryName) -> Result<BTreeSet<Tag>, Error> {
        let page = self.query(|rows| read::tags(rows, APP, None, 1_000))?;
        Ok(page
            .iter()
            .flat_map(|it| &it.items)
            .flat_map(|it| it.parse())
            .collect())
    }

    async fn lacks(
        &self,
        _: &RepositoryName,
        reference: &Reference,
        copy_unix_ms: Option<u64>,
    ) -> Result<bool, Error> {
        let world = self.request()?;
        let rows = &world.sites[self.site].rows;
        Ok(replicas::head(rows, APP, reference).unwrap().is_none()
            && (world.edges[self.rule].is_push()
                || world.flaw == Some(Flaw::AbsenceCounts)
                || replicas::confirms_absence(rows, APP, reference, copy_unix_ms.unwrap_or(0))
                    .unwrap()))
    }

    async fn history(
        &self,
        _: &RepositoryName,
        attachment: &Attachment,
        _: Option<&Digest>,
    ) -> Result<History, Error> {
        self.query(|rows| attachments::history(rows, APP, attachment))
    }

    /// The gate trusts every signature.
    async fn confirms(
        &self,
        question: Question,
        _: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, Error> {
        let world = self.request()?;
        let site = &world.sites[self.site];
        Ok(match question {
            Question::InUse => !image::users(&site.rows, APP, digest.as_str())
                .unwrap()
                .is_empty(),
            Question::Unsigned => site.book.is_unsigned(digest.as_str()),
            _ => false,
        })
    }

    async fn delete_tag(&self, _: &RepositoryName, tag: &Tag) -> Result<(), Error> {
        self.delete(&Reference::Tag(tag.clone()))
    }

    async fn delete_manifest(&self, _: &RepositoryName, digest: &Digest) -> Result<(), Error> {
        self.delete(&Reference::Digest(digest.clone()))
    }
}

#[async_trait]
impl Site for Handle {
    async fn resolve(
        &self,
        _: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<Head>, Error> {
        self.query(|rows| replicas::head(rows, APP, reference))
    }

    async fn manifest(
        &self,
        _: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Document>, Error> {
        Ok(self
            .request()?
            .document(self.site, &Reference::Digest(digest.clone())))
    }

    async fn referrers(&self, _: &RepositoryName, subject: &Digest) -> Result<Vec<Digest>, Error> {
        let page = self.query(|rows| read::referrers(rows, APP, subject.as_str(), None, 1_000))?;
        Ok(page.items.iter().flat_map(|it| it.digest.parse()).collect())
    }

    async fn has_blob(&self, _: &RepositoryName, _: &Digest) -> Result<bool, Error> {
        self.request().map(|_| true)
    }

    async fn read_blob(
        &self,
        _: &RepositoryName,
        digest: &Digest,
        _: u64,
    ) -> Result<(u64, Chunks), Error> {
        Err(RegistryError::BlobUnknown(digest.clone()).into())
    }

    async fn put_blob(
        &self,
        _: &RepositoryName,
        _: &Digest,
        _: Option<&RepositoryName>,
        _: LazyBlob<'_>,
    ) -> Result<u64, Error> {
        self.request().map(|_| 0)
    }

    async fn put_manifest(
        &self,
        _: &RepositoryName,
        reference: &Reference,
        document: &Document,
        times: Option<TagTimes>,
    ) -> Result<(), Error> {
        let stored = self.request()?.put(
            (self.site, Who::Rule(self.rule)),
            reference,
            document,
            times,
        );
        Ok(stored.map_err(RegistryError::from)?)
    }

    async fn has_expired(
        &self,
        _: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
        push_time: Option<u64>,
    ) -> Result<bool, Error> {
        let (world, tag, digest) = (self.request()?, tag.as_str(), digest.as_str());
        let own = world.edges.iter().filter(|it| it.owner() == self.site);
        let (rules, rows) = (
            Vec::from_iter(own.map(|it| &it.config)),
            &world.sites[self.site].rows,
        );
        Ok(
            world.edges[self.rule].is_push()
                && is_deleting(rows, &rules, APP, tag, digest).unwrap()
                || retention::has_expired(rows, APP, tag, digest, push_time).unwrap(),
        )
    }
}
