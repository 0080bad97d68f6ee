//! Revalidates tags.
//!
//! The stored tag is what clients get while the upstream is unavailable. When a tag moves upstream,
//! the stored tag therefore keeps naming the previous image until the new one is as complete.
//! Meanwhile the tag is *pending*, and each successful revalidation serves the new manifest.

use std::collections::BTreeSet;
use std::slice;
use std::sync::Mutex;

use futures::future::BoxFuture;
use lru::LruCache;
use roadstead_base::error::RegistryError;
use roadstead_base::net::agent::CACHE_AGENT;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::{policy, read};
use roadstead_proto::digest_tag::{cosign_subject, is_attachment_tag, referrers_subject};
use roadstead_proto::{Digest, Manifest, Reference, RepositoryName, Tag};
use roadstead_remote::Error::Refused;
use tokio::time::{Instant, timeout_at};

use crate::limits::PENDING_TAGS_MAX;
use crate::{CacheError, CachedRepository, Lookup, Resolution};

/// The upstream's digest for each pending tag. Losing an entry only delays the move until the next
/// revalidation.
pub(crate) struct PendingTags {
    digests: Mutex<LruCache<(RepositoryName, Tag), Digest>>,
    /// Held while a tag moves, so that an older digest cannot overwrite a newer one.
    turn: tokio::sync::Mutex<()>,
}

impl PendingTags {
    pub(crate) fn new() -> Self {
        Self {
            digests: Mutex::new(LruCache::sparse(PENDING_TAGS_MAX)),
            turn: tokio::sync::Mutex::new(()),
        }
    }
}

/// The operating system, the architecture, and the position among the index's entries with both.
/// The position tells variants such as `arm/v6` and `arm/v7` apart.
type Platform = (String, String, usize);

/// An image manifest, by itself or in an index.
struct Variant {
    digest: Digest,
    platform: Option<Platform>,
    is_complete: bool,
}

impl CachedRepository {
    fn tag_key(&self, tag: &Tag) -> (RepositoryName, Tag) {
        (self.name.clone(), tag.clone())
    }

    fn pending(&self, tag: &Tag) -> Option<Digest> {
        let digests = lock(&self.link().pending_tags.digests);
        digests.peek(&self.tag_key(tag)).cloned()
    }

    pub(crate) async fn refresh_tag(
        &self,
        tag: &Tag,
        is_stored: bool,
    ) -> Result<Resolution, CacheError> {
        let key = format!("{}:{tag}", self.name);
        if is_stored && let Some(lookup) = self.fresh_lookup(&key) {
            return Ok(lookup.into());
        }
        // No response from the upstream can change an immutable tag.
        if is_stored && (self.is_immutable(tag)? || self.is_pushed(tag).await?) {
            return Ok(Lookup::Hit.into());
        }
        let (this, wanted) = (self.clone(), tag.clone());
        let fetch = self.shared(key.clone(), is_stored, async move {
            let resolution = this.revalidate(&wanted).await?;
            if resolution.newer.is_none() {
                lock(&this.link().fresh_tags).put(key, (Instant::now(), resolution.lookup));
            }
            Ok(resolution)
        });
        let resolution = fetch.await?;
        if resolution.lookup == Lookup::Stale {
            // Other nodes may have completed the new image. If this fails, the old one is served.
            let _ = timeout_at(self.deadline, Box::pin(self.settle(tag))).await;
        }
        Ok(resolution)
    }

    /// Returns how a tag is served if it was revalidated within `tagttl`.
    fn fresh_lookup(&self, key: &str) -> Option<Lookup> {
        let (at, lookup) = *lock(&self.link().fresh_tags).get(key)?;
        (at.elapsed() < self.upstream().tag_ttl).then_some(match lookup {
            Lookup::Gone => Lookup::Gone,
            _ => Lookup::Hit,
        })
    }

    fn is_immutable(&self, tag: &Tag) -> Result<bool, RegistryError> {
        self.registry()
            .read_rows(|view| policy::is_immutable(view, self.name.as_str(), tag.as_str()))
    }

    async fn revalidate(&self, tag: &Tag) -> Result<Resolution, CacheError> {
        let (client, name) = self.origin()?;
        let (reference, tags) = (Reference::Tag(tag.clone()), &self.link().pending_tags);
        let head = client.resolve(&name, &reference).await;
        if let Ok(head) = &head {
            self.note_served(&reference, head);
        }
        let rules = self.registry().pull_rules();
        match (head, self.stored(&reference, 0).await?) {
            // The request is denied, and the stored tag keeps its image.
            (Ok(head), _) if rules.is_blocked(&self.name, &head.digest)? => {
                lock(&tags.digests).pop(&self.tag_key(tag));
                let (lookup, newer) = (Lookup::Hit, Some(head.digest));
                Ok(Resolution { lookup, newer })
            }
            (Ok(head), None) => {
                lock(&tags.digests).pop(&self.tag_key(tag));
                let mut early = None;
                if self.minimum_age_ms(tag)?.is_some() {
                    let lookup = self.fetch_manifest(&head.digest, &[]).await?;
                    if self.holds_back(tag, &head.digest).await? {
                        let newer = Some(head.digest);
                        return Ok(Resolution { lookup, newer });
                    }
                    early = Some(lookup);
                }
                let lookup = self
                    .fetch_manifest(&head.digest, slice::from_ref(tag))
                    .await?;
                Ok(early.unwrap_or(lookup).into())
            }
            (Ok(head), Some(stored)) if head.digest.as_str() == stored.digest => {
                lock(&tags.digests).pop(&self.tag_key(tag));
                Ok(Lookup::Hit.into())
            }
            (Ok(head), Some(_)) => {
                let lookup = self.fetch_manifest(&head.digest, &[]).await?;
                if self.stays(tag, &head.digest).await? {
                    lock(&tags.digests).pop(&self.tag_key(tag));
                    return Ok(lookup.into());
                }
                lock(&tags.digests).put(self.tag_key(tag), head.digest.clone());
                let newer = (!self.settle(tag).await?).then_some(head.digest);
                Ok(Resolution { lookup, newer })
            }
            (Err(error), Some(stored)) if error.is_not_found() => {
                lock(&tags.digests).pop(&self.tag_key(tag));
                let subject = cosign_subject(tag.as_str()).or(referrers_subject(tag.as_str()));
                if !self.keeps_deleted(subject).await? {
                    self.forget_if_deleted(&reference, &stored.digest).await?;
                } else if client.confirms_absence(&name, &reference, None).await? {
                    return Ok(Lookup::Gone.into());
                }
                // A tag that stays is served as stale, although the gate can still be asked.
                if !is_attachment_tag(tag.as_str())
                    && !self.is_admitted(&stored.digest)
                    && self.stored(&reference, 0).await?.is_some()
                {
                    Box::pin(self.ask_gate(&stored.digest, None)).await?;
                }
                Err(error.into())
            }
            (Err(Refused { status, reason }), Some(stored)) => {
                // The tag may have moved, so the refusal need not be about a cached image.
                let pending = lock(&tags.digests).pop(&self.tag_key(tag));
                let pending = pending.map(|digest| digest.to_string());
                let presumed = (status == 403).then_some(reason.as_str());
                for digest in [stored.digest].into_iter().chain(pending) {
                    let _ = Box::pin(self.ask_gate(&digest, presumed)).await;
                }
                Err(Refused { status, reason }.into())
            }
            (Err(error), _) => Err(error.into()),
        }
    }

    /// Returns whether a rule of the pull gate keeps a stored tag from moving to `newer`.
    async fn stays(&self, tag: &Tag, newer: &Digest) -> Result<bool, CacheError> {
        Ok(self.holds_back(tag, newer).await? || Box::pin(self.keeps_running(tag, newer)).await?)
    }

    /// Returns the manifests of `newer` for the platforms that clients have pulled with a tag.
    pub(crate) async fn successors(
        &self,
        tag: &Tag,
        newer: &Digest,
    ) -> Result<Vec<Digest>, RegistryError> {
        let mut pulled = BTreeSet::new();
        let old = self.variants(&Reference::Tag(tag.clone())).await?;
        for Variant {
            digest, platform, ..
        } in old.unwrap_or_default()
        {
            let stored = self.stored(&Reference::Digest(digest), 0).await?;
            pulled.extend(stored.map(|_| platform));
        }
        let new = self.variants(&Reference::Digest(newer.clone())).await?;
        // An image that was no index does not say which platform it was for.
        let is_wanted = |it: &Variant| pulled.contains(&None) || pulled.contains(&it.platform);
        let wanted = new.into_iter().flatten().filter(is_wanted);
        Ok(wanted.map(|it| it.digest).collect())
    }

    /// Moves the pending tags of this repository whose new image has become complete.
    pub(crate) async fn settle_pending_tags(&self) {
        let tags: Vec<Tag> = lock(&self.link().pending_tags.digests)
            .iter()
            .filter(|((name, _), _)| *name == self.name)
            .map(|((_, tag), _)| tag.clone())
            .collect();
        for tag in tags {
            if let Err(failure) = self.settle(&tag).await {
                self.report(&failure);
            }
        }
    }

    /// Moves a pending tag, unless that would lose a complete platform. Returns whether it moved.
    async fn settle(&self, tag: &Tag) -> Result<bool, CacheError> {
        let Some(digest) = self.pending(tag) else {
            return Ok(false);
        };
        let old = self.variants(&Reference::Tag(tag.clone())).await?;
        let new = self.variants(&Reference::Digest(digest.clone())).await?;
        // The signature gate reads cosign's tags from the registry, so those must be current.
        let is_attachment = is_attachment_tag(tag.as_str());
        if let (Some(old), Some(new), false) = (old, new, is_attachment) {
            let complete = |variants: &[Variant]| -> BTreeSet<Option<Platform>> {
                let variants = variants.iter().filter(|it| it.is_complete);
                variants.map(|it| it.platform.clone()).collect()
            };
            let (had, has) = (complete(&old), complete(&new));
            if !had.is_empty() && has.is_empty() && !new.is_empty() {
                return Ok(false);
            }
            let lagging: Vec<Digest> = new
                .into_iter()
                .filter(|it| had.contains(&it.platform) && !has.contains(&it.platform))
                .map(|it| it.digest)
                .collect();
            if !lagging.is_empty() {
                self.complete_in_background(tag, digest, lagging)?;
                return Ok(false);
            }
        }
        self.move_tag(tag, &digest).await
    }

    async fn move_tag(&self, tag: &Tag, digest: &Digest) -> Result<bool, CacheError> {
        let tags = &self.link().pending_tags;
        let _turn = tags.turn.lock().await;
        if self.pending(tag).as_ref() != Some(digest) || self.stays(tag, digest).await? {
            return Ok(false);
        }
        lock(&tags.digests).pop(&self.tag_key(tag));
        // The tag's history must not record the move as a push by the client that pulls.
        let context = self.state.transfers.context(CACHE_AGENT);
        let moved = Box::pin(self.fetch_manifest(digest, slice::from_ref(tag)));
        context.scope(moved).await?;
        Ok(true)
    }

    /// Fetches the other platforms that the previous image had, and then moves the tag. Otherwise
    /// a platform that no client pulls any more would keep the tag from ever moving.
    fn complete_in_background(
        &self,
        tag: &Tag,
        digest: Digest,
        lagging: Vec<Digest>,
    ) -> Result<(), CacheError> {
        let key = format!("{}:{tag}@{digest}", self.name);
        let (this, tag) = (self.clone(), tag.clone());
        let complete = |_| -> BoxFuture<'static, ()> {
            Box::pin(async move {
                if let Err(failure) = this.complete(&tag, &digest, &lagging).await {
                    this.report(&failure);
                }
            })
        };
        self.link().completions.join(key, complete).map(drop)
    }

    async fn complete(
        &self,
        tag: &Tag,
        digest: &Digest,
        lagging: &[Digest],
    ) -> Result<bool, CacheError> {
        for child in lagging {
            self.check_fetch(child)?;
            self.fetch_manifest(child, &[]).await?;
            let Some((_, manifest)) = self.parsed(&Reference::Digest(child.clone())).await? else {
                return Ok(false);
            };
            for content in manifest.requirements() {
                if !content.is_manifest && !content.is_optional {
                    self.store_blob(content.digest).await?;
                }
            }
        }
        self.move_tag(tag, digest).await
    }

    async fn parsed(
        &self,
        reference: &Reference,
    ) -> Result<Option<(Digest, Manifest)>, RegistryError> {
        let Some(stored) = self.stored(reference, u64::MAX).await? else {
            return Ok(None);
        };
        let media_type = stored.media_type.parse().ok();
        let manifest = Manifest::parse(&stored.body, media_type.as_ref())?;
        Ok(Some((stored.digest.parse()?, manifest)))
    }

    /// The images under a reference, or `None` if it is not stored.
    async fn variants(&self, reference: &Reference) -> Result<Option<Vec<Variant>>, RegistryError> {
        let Some((digest, manifest)) = self.parsed(reference).await? else {
            return Ok(None);
        };
        let contents = manifest.requirements();
        if contents.iter().any(|it| !it.is_manifest) {
            return Ok(Some(vec![Variant {
                digest,
                platform: None,
                is_complete: self.has_contents(&manifest)?,
            }]));
        }
        let mut variants = Vec::<Variant>::new();
        for child in contents {
            // BuildKit lists attestations under this platform.
            if child.platform.is_some_and(|it| it.os == "unknown") {
                continue;
            }
            let digest = child.digest.clone();
            let is_complete = match self.parsed(&Reference::Digest(digest.clone())).await? {
                Some((_, manifest)) => self.has_contents(&manifest)?,
                None => false,
            };
            let platform = child.platform.map(|it| {
                let earlier = variants.iter().filter_map(|it| it.platform.as_ref());
                let same = earlier.filter(|other| other.0 == it.os && other.1 == it.architecture);
                (it.os.clone(), it.architecture.clone(), same.count())
            });
            variants.push(Variant {
                digest,
                platform,
                is_complete,
            });
        }
        Ok(Some(variants))
    }

    fn has_contents(&self, manifest: &Manifest) -> Result<bool, RegistryError> {
        self.registry().read_local(|view| {
            for content in manifest.requirements() {
                let (name, digest) = (self.name.as_str(), content.digest.as_str());
                let is_present = if content.is_manifest {
                    read::manifest(view, name, digest)?.is_some()
                } else {
                    read::blob(view, name, digest)?.is_some_and(|it| !it.blob.damaged)
                };
                if !is_present && !content.is_optional {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }
}
