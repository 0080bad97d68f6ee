//! A simulated site, as a rule sees it. It answers from the same queries as a node.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use roadstead_base::conditions::Found;
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::metadata::Fault;
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::{changes, image, read, retention};
use roadstead_proto::rpc::state::Forwarded;
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use roadstead_registry::manifests::attachments;
use roadstead_registry::replicas;
use roadstead_remote::sites::history::{Attachment, History};
use roadstead_remote::sites::listing::{Changes, Deleter, Deletion, Listing};
use roadstead_remote::sites::{Question, TagTimes};
use roadstead_remote::{Document, Head};

use super::world::{APP, Flaw, Who, World};
use crate::Error;
use crate::compare::listed::held;
use crate::rule::forwarding;
use crate::site::{Chunks, Home, LazyBlob, Query, RuleSite, Site};

pub(super) struct Handle {
    pub(super) world: Arc<Mutex<World>>,
    pub(super) site: usize,
    pub(super) rule: usize,
}

impl Handle {
    /// Lets a random number of concurrent steps go first.
    async fn request(&self) -> Result<MutexGuard<'_, World>, Error> {
        let delay = lock(&self.world).network.below(4);
        for _ in 0..delay {
            tokio::task::yield_now().await;
        }
        let mut world = lock(&self.world);
        if world.edges[self.rule].owner() != self.site
            && let Some(left) = &mut world.requests_left
        {
            *left = left.checked_sub(1).ok_or(RegistryError::Draining)?;
        }
        Ok(world)
    }

    async fn query<T>(&self, query: impl FnOnce(&Memory) -> Result<T, Fault>) -> Result<T, Error> {
        Ok(query(&self.request().await?.sites[self.site].rows).unwrap())
    }
}

/// Changes a listing as if the site had a flaw.
fn distort(listing: &mut Listing, flaw: Flaw, asked: Vec<Reference>) {
    let is_manifest = |name: &Reference| matches!(name, Reference::Digest(_));
    match flaw {
        Flaw::AbsenceCounts => {
            for name in asked
                .into_iter()
                .filter(|it| !listing.entries.contains_key(it))
            {
                let deletion = Deletion {
                    digests: Vec::new(),
                    time: u64::MAX,
                    by: Deleter::Client,
                    origin: String::new(),
                    subject: None,
                    was_copy: false,
                    passed_to: Default::default(),
                    sequence: 0,
                };
                listing.deletions.insert(name, deletion);
            }
        }
        Flaw::DigestsReturn => {
            let manifests = listing.deletions.iter_mut().filter(|it| is_manifest(it.0));
            manifests.for_each(|(_, it)| it.passed_to.clear());
        }
        Flaw::OnlyTagsCount => {
            let held =
                HashSet::<Digest>::from_iter(held(listing, |_, _| true).into_iter().cloned());
            (listing.entries)
                .retain(|_, it| held.contains(&it.digest) || it.details.subject.is_some());
        }
        Flaw::RefusalsAreForgotten | Flaw::EventsDecide => {}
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
            .await
    }

    async fn changes(&self, since: Option<&str>) -> Result<Changes, Error> {
        self.query(|rows| {
            Ok(Changes {
                position: changes::position(rows)?,
                names: changes::since(rows, since.unwrap_or_default())?,
            })
        })
        .await
    }

    async fn listing(
        &self,
        _: &RepositoryName,
        names: &[Reference],
        last: Option<&str>,
    ) -> Result<Option<Listing>, Error> {
        let world = self.request().await?;
        let own = world.edges.iter().filter(|it| it.owner() == self.site);
        let rules = Vec::from_iter(own.map(|it| it.config.clone()));
        let mut listing =
            forwarding::read(&world.sites[self.site].rows, &rules, APP, names, last).unwrap();
        if let Some(flaw) = world.flaw {
            distort(&mut listing, flaw, names.to_vec());
        }
        Ok(Some(listing))
    }

    async fn history(&self, _: &RepositoryName, attachment: &Attachment) -> Result<History, Error> {
        self.query(|rows| attachments::history(rows, APP, attachment))
            .await
    }

    /// The gate trusts every signature.
    async fn confirms(
        &self,
        question: Question,
        _: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, Error> {
        let world = self.request().await?;
        let site = &world.sites[self.site];
        Ok(match question {
            Question::InUse => !image::users(&site.rows, APP, digest.as_str())
                .unwrap()
                .is_empty(),
            Question::Unsigned => site.book.is_unsigned(digest.as_str()),
            _ => false,
        })
    }

    async fn delete(
        &self,
        _: &RepositoryName,
        reference: &Reference,
        forwarded: &Forwarded,
    ) -> Result<(), Error> {
        let deleted = self.request().await?.forward(
            (self.site, Who::Rule(self.rule)),
            reference,
            Some(forwarded.clone()),
        );
        Ok(deleted.map_err(RegistryError::from)?)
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
            .await
    }

    async fn manifest(
        &self,
        _: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Document>, Error> {
        Ok(self
            .request()
            .await?
            .document(self.site, &Reference::Digest(digest.clone())))
    }

    async fn referrers(&self, _: &RepositoryName, subject: &Digest) -> Result<Vec<Digest>, Error> {
        let page = self
            .query(|rows| read::referrers(rows, APP, subject.as_str(), None, 1_000))
            .await?;
        Ok(page.items.iter().flat_map(|it| it.digest.parse()).collect())
    }

    async fn has_blob(&self, _: &RepositoryName, _: &Digest) -> Result<bool, Error> {
        self.request().await.map(|_| true)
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
        self.request().await.map(|_| 0)
    }

    async fn put_manifest(
        &self,
        _: &RepositoryName,
        reference: &Reference,
        document: &Document,
        times: Option<TagTimes>,
    ) -> Result<(), Error> {
        let stored = self.request().await?.put(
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
        self.query(|rows| {
            retention::has_expired(rows, APP, tag.as_str(), digest.as_str(), push_time)
        })
        .await
    }
}
