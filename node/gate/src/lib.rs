//! The pull gate, which decides whether a manifest may be served, with the signatures and scans that
//! it judges.
//!
//! Registry clients get manifests only through [`manifest_pull`], which applies the gate. Each rule is
//! first judged by the manifest alone, and `rules::results` caches the passes. `rules::exemptions` lists
//! the requests that a rule admits regardless.

mod decision;
mod limits;
pub mod manifest_pull;
mod rules;
pub mod scan_queue;
pub mod signatures;
pub mod vulnerabilities;
pub mod watch;

use roadstead_cluster::boxed;
use std::sync::Arc;

use roadstead_base::conditions::review;
use roadstead_base::error::{RegistryError, with_causes};
use roadstead_base::telemetry::Metrics;
use roadstead_cache::CachedRepository;
use roadstead_cluster::unix_ms;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_registry::Registry;
use roadstead_registry::policy::gate_rules::metrics::{Counters, Outcome};
use roadstead_registry::policy::gate_rules::{Check, Condition, Rule, describe};
use tokio::sync::Semaphore;

pub(crate) use self::decision::Breach;
pub use self::decision::preview::Preview;
pub use self::decision::upgrade::{find_fallback, judge_upgrade};
pub use self::decision::{Admission, Decision, ask};
use self::limits::SIGHTINGS_IN_FLIGHT_MAX;
pub(crate) use self::rules::exemptions::Pull;
use self::rules::image;
pub use self::rules::image::missing_platforms;
use self::rules::results::{Proof, Results, Subject};
pub use self::rules::rulings::{Ruling, Rulings};
use self::signatures::{
    Candidates, Fetcher, Inspector, RecentPushes, Rejection, Status, Target, Verifier, is_attached,
};
pub use self::watch::watch;

/// Why a pull failed.
#[derive(Debug, thiserror::Error)]
pub enum PullError {
    /// The image has not been scanned yet, so the client should try again.
    #[error("{0}")]
    Waiting(String),
    /// Includes denials.
    #[error(transparent)]
    Registry(#[from] RegistryError),
}

/// Why a manifest does not satisfy a rule. Each text continues a sentence about the manifest.
#[derive(Debug)]
pub(crate) enum Violation {
    Signature(Rejection),
    /// These manifests of the image wait for their first scan, perhaps after a fault of a worker.
    Waiting(Vec<String>, Option<String>),
    /// The image has no scan, and none is expected.
    Unscanned(String),
    Other(String),
}

impl Violation {
    fn reason(&self) -> String {
        match self {
            Self::Signature(rejection) => format!("requires a valid signature: {rejection}"),
            Self::Waiting(_, fault) => {
                let fault = fault
                    .iter()
                    .map(|it| format!(" (the last attempt was postponed: {it})"));
                let fault = String::from_iter(fault);
                format!("is waiting for its vulnerability scan; try again later{fault}")
            }
            Self::Unscanned(reason) | Self::Other(reason) => reason.clone(),
        }
    }
}

/// Applies the rules. It reads local state, so callers pass a read barrier first.
#[derive(Debug, Clone)]
pub struct Gate {
    registry: Registry,
    results: Arc<Results>,
    verifier: Arc<Verifier>,
    inspector: Arc<Inspector>,
    pushes: Arc<RecentPushes>,
    fetcher: Arc<Fetcher>,
    /// Permits to record a sighting.
    sightings: Arc<Semaphore>,
}

impl Gate {
    pub fn new(registry: Registry, metrics: &Metrics) -> Self {
        let counters = registry.pull_rules().counters.clone();
        counters.register(metrics);
        Self::with(registry, &counters)
    }

    /// Returns a gate that only answers questions, and counts nothing in the metrics.
    pub fn detached(registry: &Registry) -> Self {
        Self::with(registry.clone(), &Counters::default())
    }

    fn with(registry: Registry, counters: &Counters) -> Self {
        let verifier = Verifier::new(registry.clone(), counters.verifications.clone());
        Self {
            registry,
            results: Arc::new(Results::new()),
            verifier: Arc::new(verifier),
            inspector: Arc::new(Inspector::new()),
            pushes: Arc::new(RecentPushes::new()),
            fetcher: Arc::new(Fetcher::new()),
            sightings: Arc::new(Semaphore::new(SIGHTINGS_IN_FLIGHT_MAX)),
        }
    }

    /// Admits or refuses a pull. Returns whether any rule matches the repository.
    pub(crate) async fn check(&self, pull: &Pull<'_>) -> Result<bool, PullError> {
        let rules = self.registry.pull_rules();
        let matching = rules.matching(pull.repository.as_str())?;
        if matching.is_empty() {
            return Ok(false);
        }
        let subject = Subject::pulled(pull.repository, pull.digest);
        let mut refusal = None;
        for rules_of_check in matching.chunk_by(|a, b| a.check() == b.check()) {
            let mut overall = Outcome::Passed;
            for rule in rules_of_check {
                let (outcome, violation) = self.apply(rule, &subject, pull).await?;
                overall = overall.max(outcome);
                refusal = violation.or(refusal);
                // After `Waiting`, a later rule may still show that retrying is pointless.
                if outcome == Outcome::Denied {
                    break;
                }
            }
            rules.counters.count(rules_of_check[0].check(), overall);
            if overall == Outcome::Denied {
                break;
            }
        }
        match refusal {
            None => Ok(true),
            Some(violation) => Err(Box::pin(self.refuse(pull, violation)).await),
        }
    }

    /// Applies one rule in its mode. Returns the violation if it stops the pull.
    async fn apply(
        &self,
        rule: &Rule,
        subject: &Subject<'_>,
        pull: &Pull<'_>,
    ) -> Result<(Outcome, Option<Violation>), RegistryError> {
        let reason = match self.admit(rule, subject, pull).await {
            Ok(Ok(outcome)) => return Ok((outcome, None)),
            Ok(Err(violation)) if !rule.is_audit => {
                return Ok((outcome_of(rule, &violation), Some(violation)));
            }
            Err(error) if !rule.is_audit => return Err(error),
            Ok(Err(Violation::Signature(rejection))) => rejection.to_string(),
            Ok(Err(violation)) => violation.reason(),
            Err(error) => with_causes(&error),
        };
        let (repository, reference, digest) = (pull.repository, pull.reference, pull.digest);
        let (user, message) = (pull.principal.name(), rule.check().audit_message());
        tracing::warn!(%repository, %reference, digest, user, reason, "{message}");
        Ok((Outcome::Audited, None))
    }

    async fn admit(
        &self,
        rule: &Rule,
        subject: &Subject<'_>,
        pull: &Pull<'_>,
    ) -> Result<Result<Outcome, Violation>, RegistryError> {
        if self.is_exempt_client(rule, pull)? {
            return Ok(Ok(Outcome::Exempt));
        }
        Ok(match self.decide(rule, subject, pull.reference).await? {
            Err(violation) if self.is_read_back(rule, pull, &violation)? => Ok(Outcome::Exempt),
            decided => decided,
        })
    }

    /// Decides one rule for an ordinary client. Pulls, dry runs and listings all rely on it.
    async fn decide(
        &self,
        rule: &Rule,
        subject: &Subject<'_>,
        reference: &Reference,
    ) -> Result<Result<Outcome, Violation>, RegistryError> {
        let Err(violation) = self.judge(rule, subject).await? else {
            return Ok(Ok(Outcome::Passed));
        };
        let exemption = self.exempt_content(rule, subject, reference, &violation);
        Ok(Box::pin(exemption).await?.ok_or(violation))
    }

    /// Judges a manifest by one rule, regardless of its mode and exemptions.
    async fn judge(
        &self,
        rule: &Rule,
        subject: &Subject<'_>,
    ) -> Result<Result<(), Violation>, RegistryError> {
        let is_known = || self.results.holds(&self.registry, rule, subject);
        if is_known()? {
            return Ok(Ok(()));
        }
        let (repository, digest, now) = (subject.repository.as_str(), subject.digest, unix_ms());
        let judged = match &rule.condition {
            Condition::Blocklist(_) => self
                .registry
                .read_local(|view| image::judge_blocklist(view, rule, repository, digest, now))?,
            Condition::WithheldImages
                if !review::has_content(self.registry.metadata(), repository, digest)? =>
            {
                return Ok(Ok(()));
            }
            Condition::WithheldImages | Condition::WithheldRepository => {
                Err(Violation::Other(review::reason()))
            }
            Condition::MinimumAge(age_ms) => self.judge_age(*age_ms, subject, now)?,
            Condition::Vulnerabilities(limits) => self.registry.read_local(|view| {
                rules::vulnerabilities::judge_for(
                    view,
                    limits,
                    repository,
                    digest,
                    subject.place(),
                    now,
                )
            })?,
            Condition::Signatures(signers) => {
                let target = Target::new(rule.id, signers, subject.repository, digest);
                match Box::pin(self.verifier.verify(&target, &is_known)).await? {
                    Ok(Some(signature)) => Ok(Proof::signature(signature)),
                    Ok(None) => return Ok(Ok(())),
                    Err(rejection) => Err(Violation::Signature(rejection)),
                }
            }
        };
        Ok(judged.map(|proof| self.results.insert(rule, subject, proof)))
    }

    async fn refuse(&self, pull: &Pull<'_>, violation: Violation) -> PullError {
        let message = describe(pull.repository, pull.digest, &violation.reason());
        let Violation::Waiting(manifests, _) = violation else {
            return RegistryError::denied(message).into();
        };
        for digest in &manifests {
            let repository = pull.repository.as_str();
            scan_queue::prioritize(self.registry.metadata(), repository, digest).await;
        }
        PullError::Waiting(message)
    }

    /// Fetches what [`Self::check`] needs for a cached manifest. After an error, a denial may be wrong.
    #[boxed]
    pub async fn prefetch(
        &self,
        cached: &CachedRepository,
        reference: &Reference,
    ) -> Result<(), RegistryError> {
        let (registry, repository) = (&self.registry, cached.name());
        let rules = registry.pull_rules().matching(repository.as_str())?;
        if rules.iter().all(|rule| rule.check() == Check::Blocklist) {
            return Ok(());
        }
        let is_attached = is_attached(registry, repository.as_str(), reference)?;
        let needs_signature = rules.iter().any(|rule| rule.check() == Check::Signatures);
        if !is_attached && !needs_signature {
            return Ok(());
        }
        let stored = registry.manifest(repository, reference, 0).await?;
        let digest: Digest = stored.digest.parse()?;
        let is_inert = || {
            self.inspector
                .is_inert(registry, repository, digest.clone())
        };
        if (is_attached && is_inert().await.unwrap_or(false))
            || (needs_signature
                && self.status(repository, &stored.digest).await? == Status::Verified)
        {
            return Ok(());
        }
        self.fetcher
            .fetch(registry, cached, digest, is_attached)
            .await
    }

    /// The signature status of a manifest, regardless of modes and exemptions.
    #[boxed]
    pub async fn status(
        &self,
        repository: &RepositoryName,
        digest: &str,
    ) -> Result<Status, RegistryError> {
        let mut rules = self.registry.pull_rules().matching(repository.as_str())?;
        rules.retain(|rule| rule.check() == Check::Signatures);
        if rules.is_empty() {
            let mut candidates = Candidates::new(&self.registry, repository.as_str(), digest);
            return Ok(if candidates.next().await?.is_some() {
                Status::Signed
            } else {
                Status::Unsigned
            });
        }
        let subject = Subject::new(repository, digest);
        for rule in &rules {
            match self.judge(rule, &subject).await? {
                Ok(()) => {}
                Err(Violation::Signature(rejection)) if rejection != Rejection::Unsigned => {
                    return Ok(Status::Rejected(rejection.to_string()));
                }
                Err(_) => return Ok(Status::Unsigned),
            }
        }
        Ok(Status::Verified)
    }
}

fn outcome_of(rule: &Rule, violation: &Violation) -> Outcome {
    match violation {
        _ if rule.is_audit => Outcome::Audited,
        Violation::Waiting(..) => Outcome::Waiting,
        _ => Outcome::Denied,
    }
}
