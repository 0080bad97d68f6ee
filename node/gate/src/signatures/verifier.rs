//! Searches for a valid signature of a manifest. The gate caches the one that is found.

use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::Utc;
use lru::LruCache;
use prometheus_client::metrics::counter::Counter;
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::mutex::lock;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_config::signatures::Rule;
use roadstead_proto::{Descriptor, Digest, Manifest, Reference, RepositoryName};
use roadstead_registry::Registry;
use roadstead_remote::sites::OfferedSignature;
use tokio::sync::Semaphore;

use super::discovery::{Candidate, Candidates, Format};
use super::limits::{
    CACHE_ENTRIES, CONCURRENT_SECOND_PASSES_MAX, CONCURRENT_VERIFICATIONS_MAX,
    EARLY_REJECTION_SECONDS, ENVELOPE_BYTES_MAX, FIRST_PASS_LAYERS, MANIFEST_BYTES_MAX,
    OFFERED_MAX, REJECTION_SECONDS,
};
use super::rejection::{Rejection, ValidUntil};
use super::{cosign, notation};

/// A valid signature, or `None` if another pull found one meanwhile.
type Verdict = Result<Option<ValidSignature>, Rejection>;

/// Returns whether the target is known to be valid.
type IsKnown<'a> = &'a (dyn Fn() -> Result<bool, RegistryError> + Sync);

/// A manifest and the rule to check it against.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    rule_id: u64,
    rule: Arc<Rule>,
    repository: RepositoryName,
    digest: String,
    /// Whether the signature of an index that lists the manifest counts.
    inherits: bool,
}

impl Target {
    pub(crate) fn new(
        rule_id: u64,
        rule: &Arc<Rule>,
        repository: &RepositoryName,
        digest: &str,
    ) -> Self {
        Self {
            rule_id,
            rule: Arc::clone(rule),
            repository: repository.clone(),
            digest: digest.to_owned(),
            inherits: true,
        }
    }

    /// Ignores the signatures of the indexes that list the manifest.
    pub(crate) fn without_indexes(self) -> Self {
        Self {
            inherits: false,
            ..self
        }
    }

    fn key(&self) -> (u64, &RepositoryName, &str) {
        (self.rule_id, &self.repository, &self.digest)
    }
}

impl PartialEq for Target {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for Target {}

impl Hash for Target {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.key().hash(hasher);
    }
}

/// A signature that satisfies a rule, until it expires or is deleted.
#[derive(Debug)]
pub(crate) struct ValidSignature(Candidate, ValidUntil);

impl ValidSignature {
    pub(crate) fn until_unix_ms(&self) -> u64 {
        u64::try_from(self.1).unwrap_or(0).saturating_mul(1_000)
    }

    pub(crate) fn exists(
        &self,
        view: &dyn View,
        repository: &str,
        pulled: &str,
    ) -> Result<bool, Fault> {
        self.0.exists(view, repository, pulled)
    }
}

/// Which layers of each signature manifest are checked. Two passes keep a manifest with very many
/// layers from delaying the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Pass {
    /// cosign appends new signatures, so this pass takes the last layers.
    First,
    Second,
}

/// The layers of one signature manifest that a pass checks for a target.
type Check = (Target, Candidate, Pass);

/// The result of a [`Check`] that found no valid signature.
#[derive(Debug, Clone)]
struct Rejected {
    closest: Rejection,
    has_second_pass: bool,
    until: ValidUntil,
}

#[derive(Debug)]
pub(crate) struct Verifier {
    registry: Registry,
    verifications: Counter,
    /// Kept per signature, so that an interrupted search resumes and new junk costs only itself.
    rejected: Mutex<LruCache<Check, Rejected>>,
    first_passes: Semaphore,
    second_passes: Semaphore,
}

impl Verifier {
    pub(crate) fn new(registry: Registry, verifications: Counter) -> Self {
        Self {
            registry,
            verifications,
            rejected: Mutex::new(LruCache::sparse(CACHE_ENTRIES)),
            first_passes: Semaphore::new(CONCURRENT_VERIFICATIONS_MAX),
            second_passes: Semaphore::new(CONCURRENT_SECOND_PASSES_MAX),
        }
    }

    /// Fails if a signature that might be valid cannot be read.
    pub(crate) async fn verify(
        &self,
        target: &Target,
        is_known: IsKnown<'_>,
    ) -> Result<Verdict, RegistryError> {
        let mut search = Search {
            closest: Rejection::Unsigned,
            failure: None,
            has_second_pass: false,
            is_counted: false,
            found: None,
        };
        for pass in [Pass::First, Pass::Second] {
            let mut candidates =
                Candidates::new(&self.registry, target.repository.as_str(), &target.digest);
            while let Some(candidate) = candidates.next().await? {
                if !target.inherits && candidate.subject != target.digest {
                    break;
                }
                if self
                    .check(&(target.clone(), candidate, pass), &mut search, is_known)
                    .await?
                {
                    return Ok(Ok(search.found));
                }
            }
            if !search.has_second_pass {
                break;
            }
        }
        search.failure.map_or(Ok(Err(search.closest)), Err)
    }

    /// Checks signatures that are not stored. Caches nothing.
    pub(crate) async fn offered(
        &self,
        rule: &Arc<Rule>,
        subject: &Digest,
        signatures: &[OfferedSignature],
    ) -> Attempt<()> {
        let _slot = self.second_passes.acquire().await;
        let mut closest = Rejection::Unsigned;
        for signature in signatures.iter().take(OFFERED_MAX) {
            let format = match signature.is_notation {
                true => Format::Notation,
                false => Format::CosignReferrer,
            };
            let content = STANDARD.decode(&signature.content).ok();
            let content = content.filter(|it| it.len() as u64 <= ENVELOPE_BYTES_MAX);
            let verified = match (check_tool(rule, format), content) {
                (Err(rejection), _) => Err(rejection),
                (Ok(()), None) => Err(Rejection::Malformed),
                (Ok(()), Some(content)) => {
                    verify(rule, format, subject.as_str(), &signature.layer, content).await?
                }
            };
            match verified {
                Ok(_) => return Ok(Ok(())),
                Err(rejection) => closest = closest.max(rejection),
            }
        }
        Ok(Err(closest))
    }

    /// Whether the target is valid after this check.
    async fn check(
        &self,
        check: &Check,
        search: &mut Search,
        is_known: IsKnown<'_>,
    ) -> Result<bool, RegistryError> {
        let (_, candidate, pass) = check;
        if self.recall(check, search) {
            return Ok(false);
        }
        let _slot = match pass {
            Pass::First => self.first_passes.acquire().await,
            Pass::Second => self.second_passes.acquire().await,
        };
        // Another pull may have finished while this one waited.
        if is_known()? {
            return Ok(true);
        }
        if self.recall(check, search) {
            return Ok(false);
        }
        if !std::mem::replace(&mut search.is_counted, true) {
            self.verifications.inc();
        }
        let mut rejected = Rejected {
            closest: Rejection::Unsigned,
            has_second_pass: false,
            until: ValidUntil::MAX,
        };
        if let Some(until) = self
            .verify_manifest(check, &mut rejected, &mut search.failure)
            .await
        {
            search.found = Some(ValidSignature(candidate.clone(), until));
            return Ok(true);
        }
        search.add(&rejected);
        lock(&self.rejected).put(check.clone(), rejected);
        Ok(false)
    }

    /// Adds a cached rejection to the search, if there is one.
    fn recall(&self, check: &Check, search: &mut Search) -> bool {
        let mut cache = lock(&self.rejected);
        let cached = cache
            .get(check)
            .filter(|it| Utc::now().timestamp() < it.until);
        cached.inspect(|rejected| search.add(rejected)).is_some()
    }

    async fn verify_manifest(
        &self,
        (target, candidate, pass): &Check,
        rejected: &mut Rejected,
        failure: &mut Option<RegistryError>,
    ) -> Option<ValidUntil> {
        let manifest = rejected.record(self.load(target, candidate).await, failure)?;
        let layers = manifest.layers();
        let (older, newer) = layers.split_at(layers.len().saturating_sub(FIRST_PASS_LAYERS));
        rejected.has_second_pass = !older.is_empty();
        let layers = if *pass == Pass::First { newer } else { older };
        for layer in layers.iter().rev() {
            let attempt = self.verify_layer(target, candidate, layer).await;
            if let Some(until) = rejected.record(attempt, failure) {
                return Some(until);
            }
        }
        None
    }

    async fn load(&self, target: &Target, candidate: &Candidate) -> Attempt<Manifest> {
        if let Err(rejection) = check_tool(&target.rule, candidate.format) {
            return Ok(Err(rejection));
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
        let subject = &candidate.subject;
        verify(&target.rule, candidate.format, subject, layer, content).await
    }
}

/// Fails unless the rule trusts some signer of a format.
fn check_tool(rule: &Rule, format: Format) -> Result<(), Rejection> {
    let (tool, is_trusted) = match format {
        Format::Notation => ("notation", !rule.trust_store.is_empty()),
        Format::CosignTag | Format::CosignReferrer => {
            ("cosign", !rule.keys.is_empty() || rule.keyless.is_some())
        }
    };
    is_trusted.then_some(()).ok_or(Rejection::OtherTool(tool))
}

async fn verify(
    rule: &Arc<Rule>,
    format: Format,
    subject: &str,
    layer: &Descriptor,
    content: impl AsRef<[u8]> + Send + 'static,
) -> Attempt<ValidUntil> {
    let (rule, subject, layer) = (Arc::clone(rule), subject.to_owned(), layer.clone());
    let verifying = spawn_blocking(move || match (format, content.as_ref()) {
        (Format::Notation, content) => {
            notation::verify(&rule, &subject, &layer, content, Utc::now().timestamp())
        }
        (Format::CosignTag | Format::CosignReferrer, content) => {
            cosign::verify(&rule, &subject, &layer, content).map(|()| ValidUntil::MAX)
        }
    });
    verifying
        .await
        .map_err(|error| RegistryError::Internal(error.into()))
}

type Attempt<T> = Result<Result<T, Rejection>, RegistryError>;

/// The failed attempts so far. One bad signature must not hide a good one.
struct Search {
    closest: Rejection,
    failure: Option<RegistryError>,
    has_second_pass: bool,
    /// Whether the metric includes this search. One that only uses the cache is not counted.
    is_counted: bool,
    found: Option<ValidSignature>,
}

impl Search {
    fn add(&mut self, rejected: &Rejected) {
        self.has_second_pass |= rejected.has_second_pass;
        if rejected.closest > self.closest {
            self.closest = rejected.closest.clone();
        }
    }
}

impl Rejected {
    fn record<T>(&mut self, attempt: Attempt<T>, failure: &mut Option<RegistryError>) -> Option<T> {
        // What could not be read is tried again on the next pull.
        let (rejection, until) = match attempt {
            Ok(Ok(value)) => return Some(value),
            // A log whose clock is ahead makes a new keyless signature fail briefly.
            Ok(Err(rejection @ (Rejection::CertificateNotYetValid | Rejection::Unverified(_)))) => {
                (rejection, Utc::now().timestamp() + EARLY_REJECTION_SECONDS)
            }
            Ok(Err(rejection)) => (rejection, Utc::now().timestamp() + REJECTION_SECONDS),
            Err(
                RegistryError::BlobUnknown(_)
                | RegistryError::ManifestUnknown(_)
                | RegistryError::BlobDamaged { .. },
            ) => (Rejection::Missing, ValidUntil::MIN),
            Err(error) => {
                *failure = Some(error);
                (Rejection::Unsigned, ValidUntil::MIN)
            }
        };
        self.until = self.until.min(until);
        if rejection > self.closest {
            self.closest = rejection;
        }
        None
    }
}
