//! Copies images between any two sites. Rules and the commands that move images share it.

use roadstead_cluster::boxed;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use futures::FutureExt;
use lru::LruCache;
use roadstead_config::{Direction, ReplicationRule};
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use roadstead_remote::sites::listing::Entry;
use tokio::sync::Semaphore;

use super::ImageCopy;
use super::turns::Turns;
pub use crate::Error;
use crate::limits::{
    IMAGES_AT_ONCE, LARGE_BLOBS_AT_ONCE, LOCATIONS_MAX, SLOWER_FOR_OTHERS, SMALL_BLOBS_AT_ONCE,
};
use crate::rule::route::Route;
use crate::site::absent_if_denied;
pub use crate::site::{Chunks, LazyBlob, Site};

/// A source repository and its counterpart.
#[derive(Clone)]
pub struct Pair {
    pub source: RepositoryName,
    pub target: RepositoryName,
    /// The source's tags, if they were listed.
    pub tags: Option<BTreeSet<Tag>>,
}

impl Pair {
    pub(crate) fn new(source: RepositoryName, target: RepositoryName) -> Self {
        let tags = None;
        Self {
            source,
            target,
            tags,
        }
    }

    pub(crate) fn describe(&self, reference: &Reference) -> String {
        match reference {
            Reference::Tag(tag) => format!("{}:{tag}", self.target),
            Reference::Digest(digest) => format!("{}@{digest}", self.target),
        }
    }
}

/// What happened to one tag or manifest.
pub enum Outcome {
    Unchanged,
    Copied {
        bytes: u64,
    },
    /// Damaged blobs were replaced with the other site's copies.
    Repaired {
        bytes: u64,
    },
    Deleted,
    /// The target's tag is newer, or the target still needs what the source deleted. Other reasons
    /// have a text.
    Kept(&'static str),
}

/// What happens to a tag that has another digest at the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Conflict {
    /// The later push wins. So does a source that reports no time.
    Newest,
    Replace,
    /// Like [`Self::Newest`], but a tag that a client pushed to the target always stays.
    KeepPushed,
}

impl Conflict {
    pub(crate) fn of(rule: &ReplicationRule) -> Self {
        if rule.forces {
            Self::Replace
        } else {
            Self::Newest
        }
    }

    /// Returns whether the target's tag stays.
    pub(crate) fn keeps(self, target: &Entry, source: &Entry) -> bool {
        let time = source
            .time
            .filter(|_| self != Self::Replace)
            .unwrap_or(u64::MAX);
        (target.time, &target.digest) > (Some(time), &source.digest)
            || self == Self::KeepPushed && target.is_copy != Some(true)
    }
}

/// Limits the concurrent copies of one pass. Another pass does not wait for them.
pub(crate) struct Traffic {
    pub(crate) images: Semaphore,
    pub(crate) small_blobs: Semaphore,
    pub(crate) large_blobs: Semaphore,
    /// For each blob and manifest, so that it is sent once.
    pub(crate) turns: Turns,
}

impl Traffic {
    pub(crate) fn new(is_to_roadstead: bool) -> Arc<Self> {
        let lanes = |count: usize| {
            Semaphore::new(
                count
                    / if is_to_roadstead {
                        1
                    } else {
                        SLOWER_FOR_OTHERS
                    },
            )
        };
        Arc::new(Self {
            images: lanes(IMAGES_AT_ONCE),
            small_blobs: lanes(SMALL_BLOBS_AT_ONCE),
            large_blobs: lanes(LARGE_BLOBS_AT_ONCE),
            turns: Turns::default(),
        })
    }
}

/// What earlier copies revealed about the target.
pub(crate) struct Memory {
    /// A repository that has each blob.
    pub(crate) locations: Mutex<LruCache<Digest, RepositoryName>>,
    /// The source's referrer indexes whose entries are in each repository.
    pub(crate) fallback_indexes: Mutex<LruCache<(String, Digest), ()>>,
    /// Held from reading a tag to writing it, so that an older value cannot overtake a newer one.
    pub(crate) names: Turns,
}

impl Default for Memory {
    fn default() -> Self {
        Self {
            locations: Mutex::new(LruCache::sparse(LOCATIONS_MAX)),
            fallback_indexes: Mutex::new(LruCache::sparse(LOCATIONS_MAX)),
            names: Turns::default(),
        }
    }
}

/// Copies images from one site to another. Copies may run concurrently.
#[derive(Clone)]
pub struct Copier<'a> {
    pub(crate) source: &'a dyn Site,
    pub(crate) target: &'a dyn Site,
    pub(crate) conflict: Conflict,
    pub(crate) is_dry_run: bool,
    /// Whether to check the blobs of manifests that the target already has.
    pub(crate) checks_blobs: bool,
    pub(crate) memory: Arc<Memory>,
    pub(crate) traffic: Arc<Traffic>,
    /// Adds what only a rule does: filters, deletion, repair of the source, limits and metrics.
    pub(crate) rule: Option<&'a Route>,
}

impl<'a> Copier<'a> {
    pub fn new(source: &'a dyn Site, target: &'a dyn Site, conflict: Conflict) -> Self {
        Self {
            source,
            target,
            conflict,
            is_dry_run: false,
            checks_blobs: false,
            memory: Arc::default(),
            traffic: Traffic::new(false),
            rule: None,
        }
    }

    pub(crate) fn of_rule(rule: &'a Route, is_dry_run: bool) -> Self {
        Self {
            is_dry_run,
            memory: Arc::clone(&rule.memory),
            rule: Some(rule),
            ..Self::new(rule.source(), rule.target(), Conflict::of(&rule.config))
        }
    }

    /// Returns a copier for another source, which can mount the blobs that this one has copied.
    pub fn with_source(&self, source: &'a dyn Site) -> Self {
        Self {
            source,
            ..self.clone()
        }
    }

    /// Returns a copier that also replaces the absent blobs of manifests that the target has.
    pub fn checking_blobs(&self) -> Self {
        Self {
            checks_blobs: true,
            ..self.clone()
        }
    }

    /// Copies a tag or manifest with its children and attachments. Nothing changes if the source
    /// lacks it.
    #[boxed]
    pub async fn copy(&self, pair: &Pair, reference: &Reference) -> Result<Outcome, Error> {
        ImageCopy::new(self, pair)
            .reference(reference)
            .boxed()
            .await
    }

    /// The platforms to copy. Without any, all are.
    pub(crate) fn platforms(&self) -> &'a [String] {
        self.rule.map_or(&[], |it| &it.config.platforms)
    }

    /// The rule, if it copies in this direction.
    pub(crate) fn rule_that(&self, direction: Direction) -> Option<&'a Route> {
        self.rule.filter(|it| it.config.direction == direction)
    }
}

pub(crate) async fn site_has(
    site: &dyn Site,
    name: &RepositoryName,
    digest: &Digest,
) -> Result<bool, Error> {
    let reference = Reference::Digest(digest.clone());
    match site.resolve(name, &reference).await {
        // A site may refuse a manifest until it has its signature.
        Err(Error::Remote(error)) if error.is_forbidden() => Ok(true),
        found => Ok(absent_if_denied(found)?.is_some()),
    }
}
