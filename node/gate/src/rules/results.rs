//! The cache of passed rules. Violations are judged again on each pull.

use std::sync::{Arc, Mutex};

use lru::LruCache;
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{read, scans, unix_ms};
use roadstead_proto::RepositoryName;
use roadstead_registry::Registry;
use roadstead_registry::policy::gate_rules::Rule;

use crate::limits::{RESULT_MS, RESULTS_CACHED};
use crate::signatures::ValidSignature;

/// A manifest that is being judged.
pub(crate) struct Subject<'a> {
    pub(crate) repository: &'a RepositoryName,
    pub(crate) digest: &'a str,
    /// Whether a client has asked for it. Only then is its sighting recorded.
    pub(crate) is_pulled: bool,
    /// The repository that it is about to be copied to, whose workloads and exceptions count instead.
    pub(crate) destination: Option<&'a RepositoryName>,
    /// Shared by the cache entries of all rules.
    key: Arc<str>,
}

impl<'a> Subject<'a> {
    pub(crate) fn new(repository: &'a RepositoryName, digest: &'a str) -> Self {
        Self {
            repository,
            digest,
            is_pulled: false,
            destination: None,
            key: [repository.as_str(), digest].join("@").into(),
        }
    }

    pub(crate) fn bound_for(self, destination: Option<&'a RepositoryName>) -> Self {
        let key = match destination {
            Some(destination) => [&self.key, destination.as_str()].join(">").into(),
            None => self.key,
        };
        Self {
            destination,
            key,
            ..self
        }
    }

    /// The repository from which clients will pull it.
    pub(crate) fn place(&self) -> &'a str {
        self.destination.unwrap_or(self.repository).as_str()
    }

    pub(crate) fn pulled(repository: &'a RepositoryName, digest: &'a str) -> Self {
        Self {
            is_pulled: true,
            ..Self::new(repository, digest)
        }
    }
}

/// Why a manifest passed a rule. The pass holds for as long as this does.
#[derive(Debug)]
pub(crate) struct Proof {
    until_unix_ms: u64,
    signature: Option<ValidSignature>,
    scans_revision: Option<u64>,
    /// Manifests of the image that could not be judged, because a cache has not fetched them.
    missing: Vec<String>,
}

impl Proof {
    /// A pass that depends only on the manifest.
    pub(crate) fn at(now_unix_ms: u64) -> Self {
        Self {
            until_unix_ms: now_unix_ms + RESULT_MS,
            signature: None,
            scans_revision: None,
            missing: Vec::new(),
        }
    }

    pub(crate) fn signature(signature: ValidSignature) -> Self {
        Self {
            until_unix_ms: signature.until_unix_ms(),
            signature: Some(signature),
            scans_revision: None,
            missing: Vec::new(),
        }
    }

    pub(crate) fn expire_by(&mut self, unix_ms: u64) {
        self.until_unix_ms = self.until_unix_ms.min(unix_ms);
    }

    /// Ends the pass when any scan changes.
    pub(crate) fn depend_on_scans(&mut self, view: &dyn View) -> Result<(), Fault> {
        self.scans_revision = Some(scans::revision(view)?);
        Ok(())
    }

    /// Ends the pass when one of these manifests arrives.
    pub(crate) fn while_missing(self, missing: Vec<String>) -> Self {
        Self { missing, ..self }
    }

    fn is_current(&self, view: &dyn View, subject: &Subject<'_>) -> Result<bool, Fault> {
        let repository = subject.repository.as_str();
        if self.scans_revision.is_some() && self.scans_revision != Some(scans::revision(view)?) {
            return Ok(false);
        }
        for digest in &self.missing {
            if read::manifest(view, repository, digest)?.is_some() {
                return Ok(false);
            }
        }
        let signature = self.signature.as_ref();
        signature.map_or(Ok(true), |it| it.exists(view, repository, subject.digest))
    }
}

/// The ID of a rule and the key of a subject.
type Key = (u64, Arc<str>);

#[derive(Debug)]
pub(crate) struct Results(Mutex<LruCache<Key, Arc<Proof>>>);

impl Results {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(LruCache::sparse(RESULTS_CACHED)))
    }

    /// Returns whether the manifest has passed the rule for reasons that still hold.
    pub(crate) fn holds(
        &self,
        registry: &Registry,
        rule: &Rule,
        subject: &Subject<'_>,
    ) -> Result<bool, RegistryError> {
        let key = (rule.id, Arc::clone(&subject.key));
        let proof = lock(&self.0).get(&key).cloned();
        match proof.filter(|proof| unix_ms() < proof.until_unix_ms) {
            Some(proof) => registry.read_rows(|view| proof.is_current(view, subject)),
            None => Ok(false),
        }
    }

    pub(crate) fn insert(&self, rule: &Rule, subject: &Subject<'_>, proof: Proof) {
        lock(&self.0).put((rule.id, Arc::clone(&subject.key)), Arc::new(proof));
    }
}
