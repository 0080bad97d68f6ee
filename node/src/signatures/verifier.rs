//! Verifies manifests against one revision of the policy, and caches the results.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use chrono::Utc;
use lru::LruCache;
use roadstead_proto::{Descriptor, Manifest, Reference, RepositoryName};
use tokio::sync::Semaphore;

use super::discovery::{self, Candidate, Format};
use super::limits::{
    CACHE_ENTRIES, CONCURRENT_VERIFICATIONS_MAX, ENVELOPE_BYTES_MAX, MANIFEST_BYTES_MAX,
    REJECTION_SECONDS, SIGNATURES_MAX,
};
use super::metrics::Counters;
use super::rejection::{Rejection, ValidUntil};
use super::{cosign, notation};
use crate::config::signatures::Rule;
use crate::error::RegistryError;
use crate::registry::Registry;

pub(super) type Verdict = Result<(), Rejection>;

/// A manifest and the index of the rule to check it against.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Target {
    pub(super) rule: usize,
    pub(super) repository: RepositoryName,
    pub(super) digest: String,
}

#[derive(Debug, Clone)]
enum Cached {
    /// Holds while this signature exists.
    Valid(Arc<Candidate>),
    /// Holds while the set of signatures has this hash.
    Rejected(u64, Rejection),
}

#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) revision: u64,
    pub(super) rules: Vec<Arc<Rule>>,
    registry: Registry,
    counters: Counters,
    cache: Mutex<LruCache<Target, (Cached, ValidUntil)>>,
    hasher: RandomState,
    slots: Semaphore,
}

impl Verifier {
    pub(super) fn new(
        revision: u64,
        rules: Vec<Arc<Rule>>,
        registry: Registry,
        counters: Counters,
    ) -> Self {
        Self {
            revision,
            rules,
            registry,
            counters,
            cache: Mutex::new(LruCache::sparse(CACHE_ENTRIES)),
            hasher: RandomState::new(),
            slots: Semaphore::new(CONCURRENT_VERIFICATIONS_MAX),
        }
    }

    /// Fails if a signature that might be valid cannot be read.
    pub(super) async fn verify(&self, target: &Target) -> Result<Verdict, RegistryError> {
        let (repository, digest) = (target.repository.as_str(), target.digest.as_str());
        let cached = self.cached(target);
        if let Some(Cached::Valid(signature)) = &cached
            && self
                .registry
                .read_rows(|view| signature.exists(view, repository, digest))?
        {
            return Ok(Ok(()));
        }
        let candidates = self
            .registry
            .read_local(|view| discovery::candidates(view, repository, digest))?;
        match cached {
            _ if candidates.is_empty() => Ok(Err(Rejection::Unsigned)),
            Some(Cached::Rejected(set, rejection)) if set == self.hasher.hash_one(&candidates) => {
                Ok(Err(rejection))
            }
            _ => Box::pin(self.verify_any(target, candidates)).await,
        }
    }

    fn cache(&self) -> MutexGuard<'_, LruCache<Target, (Cached, ValidUntil)>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn cached(&self, target: &Target) -> Option<Cached> {
        let (cached, until) = self.cache().get(target)?.clone();
        (Utc::now().timestamp() < until).then_some(cached)
    }

    async fn verify_any(
        &self,
        target: &Target,
        candidates: Vec<Candidate>,
    ) -> Result<Verdict, RegistryError> {
        let _slot = self.slots.acquire().await;
        let set = self.hasher.hash_one(&candidates);
        // Another pull may have finished while this one waited.
        match self.cached(target) {
            Some(Cached::Valid(valid))
                if candidates.iter().any(|found| {
                    found.digest == valid.digest && found.subject == valid.subject
                }) =>
            {
                return Ok(Ok(()));
            }
            Some(Cached::Rejected(same, rejection)) if same == set => return Ok(Err(rejection)),
            _ => self.counters.count_verification(),
        }
        let mut search = Search {
            closest: Rejection::Unsigned,
            failure: None,
            is_complete: true,
            budget: SIGNATURES_MAX,
        };
        for candidate in candidates {
            if let Some(until) = self.verify_manifest(target, &candidate, &mut search).await {
                self.cache()
                    .put(target.clone(), (Cached::Valid(Arc::new(candidate)), until));
                return Ok(Ok(()));
            }
        }
        if search.is_complete {
            let until = Utc::now().timestamp() + REJECTION_SECONDS;
            self.cache().put(
                target.clone(),
                (Cached::Rejected(set, search.closest.clone()), until),
            );
        }
        search.failure.map_or(Ok(Err(search.closest)), Err)
    }

    async fn verify_manifest(
        &self,
        target: &Target,
        candidate: &Candidate,
        search: &mut Search,
    ) -> Option<ValidUntil> {
        let manifest = search.record(self.load(target, candidate).await)?;
        // cosign appends new signatures.
        for layer in manifest.layers().iter().rev() {
            search.budget = search.budget.checked_sub(1)?;
            if let Some(until) = search.record(self.verify_layer(target, candidate, layer).await) {
                return Some(until);
            }
        }
        None
    }

    async fn load(&self, target: &Target, candidate: &Candidate) -> Attempt<Manifest> {
        let rule = &self.rules[target.rule];
        let (tool, is_trusted) = match candidate.format {
            Format::Notation => ("notation", !rule.trust_store.is_empty()),
            Format::CosignTag | Format::CosignReferrer => ("cosign", !rule.keys.is_empty()),
        };
        if !is_trusted {
            return Ok(Err(Rejection::OtherTool(tool)));
        }
        let reference = Reference::Digest(candidate.digest.parse()?);
        let stored = self
            .registry
            .manifest(&target.repository, &reference, MANIFEST_BYTES_MAX)
            .await?;
        Ok(Manifest::parse(&stored.body, None).map_err(|_| Rejection::Malformed))
    }

    async fn verify_layer(
        &self,
        target: &Target,
        candidate: &Candidate,
        layer: &Descriptor,
    ) -> Attempt<ValidUntil> {
        let (content, size) = self
            .registry
            .read_blob(&target.repository, &layer.digest, ENVELOPE_BYTES_MAX)
            .await?;
        if size > ENVELOPE_BYTES_MAX {
            return Ok(Err(Rejection::Malformed));
        }
        let rule = Arc::clone(&self.rules[target.rule]);
        let (format, subject, layer) = (candidate.format, candidate.subject.clone(), layer.clone());
        let verifying = tokio::task::spawn_blocking(move || match format {
            Format::Notation => {
                notation::verify(&rule, &subject, &layer, &content, Utc::now().timestamp())
            }
            Format::CosignTag | Format::CosignReferrer => {
                cosign::verify(&rule.keys, &subject, &layer, &content).map(|()| ValidUntil::MAX)
            }
        });
        verifying
            .await
            .map_err(|error| RegistryError::Internal(error.into()))
    }
}

type Attempt<T> = Result<Result<T, Rejection>, RegistryError>;

/// The failed attempts so far. One bad signature must not hide a good one.
struct Search {
    closest: Rejection,
    failure: Option<RegistryError>,
    /// Whether everything could be read, so that the result may be cached.
    is_complete: bool,
    /// Signatures that may still be checked.
    budget: usize,
}

impl Search {
    fn record<T>(&mut self, attempt: Attempt<T>) -> Option<T> {
        self.is_complete &= attempt.is_ok();
        let rejection = match attempt {
            Ok(Ok(value)) => return Some(value),
            Ok(Err(rejection)) => rejection,
            Err(
                RegistryError::BlobUnknown(_)
                | RegistryError::ManifestUnknown(_)
                | RegistryError::BlobDamaged { .. },
            ) => Rejection::Missing,
            Err(error) => {
                self.failure = Some(error);
                return None;
            }
        };
        if rejection > self.closest {
            self.closest = rejection;
        }
        None
    }
}
