//! Decides whether a manifest may be served.

use std::sync::Arc;

use arc_swap::ArcSwap;
use roadstead_cluster::policy;
use roadstead_proto::{Digest, Reference, RepositoryName};

use super::attachment::{Inspector, is_attached};
use super::discovery::Candidates;
use super::metrics::{Counters, Outcome};
use super::recent::RecentPushes;
use super::rejection::Rejection;
use super::upstream::Fetcher;
use super::verifier::{Target, Verifier};
use crate::auth::Principal;
use crate::config::sign_in::Namespace;
use crate::config::signatures::Rule;
use crate::error::{RegistryError, with_causes};
use crate::proxy::CachedRepository;
use crate::registry::Registry;
use crate::telemetry::Metrics;

/// A request for a manifest that exists.
pub(crate) struct Pull<'a> {
    pub(crate) repository: &'a RepositoryName,
    pub(crate) reference: &'a Reference,
    /// The digest of the manifest that would be served.
    pub(crate) digest: &'a str,
    pub(crate) principal: &'a Principal,
    pub(crate) user_agent: &'a str,
    pub(crate) is_head: bool,
}

impl Pull<'_> {
    /// Pushing takes a `HEAD` of the unsigned manifest, and signing takes a `GET`. The user agent
    /// grants nothing by itself: it only keeps the rule in force for a pusher's container runtime.
    fn is_exempt(&self, rule: &Rule) -> bool {
        let is_listed = |name: &str| {
            rule.exempt
                .iter()
                .any(|exempt| Namespace::canonical(exempt) == name)
        };
        let is_signer = ["cosign/", "notation/"]
            .into_iter()
            .any(|tool| self.user_agent.starts_with(tool));
        // `oras cp` reads each manifest back before it copies the signatures.
        let is_copier =
            self.user_agent.starts_with("oras/") && matches!(self.reference, Reference::Digest(_));
        self.principal.name().is_some_and(is_listed)
            || ((self.is_head || is_signer || is_copier)
                && self.principal.is_pusher(self.repository.as_str()))
    }
}

/// The signature status of a manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Status {
    Unsigned,
    /// It has a signature, but no rule matches the repository.
    Signed,
    /// It satisfies every matching rule.
    Verified,
    /// It has a signature, but violates a rule for this reason.
    Rejected(String),
}

impl Status {
    pub(crate) fn as_str(&self) -> &'static str {
        match self {
            Self::Unsigned => "unsigned",
            Self::Signed => "signed",
            Self::Verified => "verified",
            Self::Rejected(_) => "rejected",
        }
    }
}

/// Applies the signature rules. It reads local state, so callers pass a read barrier first.
#[derive(Debug, Clone)]
pub(crate) struct Gate {
    registry: Registry,
    counters: Counters,
    verifier: Arc<ArcSwap<Verifier>>,
    inspector: Arc<Inspector>,
    pushes: Arc<RecentPushes>,
    fetcher: Arc<Fetcher>,
}

impl Gate {
    pub(crate) fn new(registry: Registry, metrics: &Metrics) -> Self {
        let counters = Counters::register(metrics);
        let verifier = Verifier::new(0, Vec::new(), registry.clone(), counters.clone());
        Self {
            registry,
            counters,
            verifier: Arc::new(ArcSwap::from_pointee(verifier)),
            inspector: Arc::new(Inspector::new()),
            pushes: Arc::new(RecentPushes::new()),
            fetcher: Arc::new(Fetcher::new()),
        }
    }

    /// Admits or denies a pull. Returns whether any rule matches the repository.
    pub(crate) async fn check(&self, pull: &Pull<'_>) -> Result<bool, RegistryError> {
        let Pull {
            repository,
            reference,
            digest,
            ..
        } = *pull;
        let verifier = self.verifier()?;
        let mut overall = None;
        for target in targets(&verifier, repository, digest) {
            let is_audit = verifier.rules[target.rule].is_audit;
            let audit = |reason: String| {
                let user = pull.principal.name();
                tracing::warn!(%repository, %reference, digest, user, reason, "signature policy would deny the pull");
                Outcome::Audited
            };
            let outcome = match self.check_rule(&verifier, &target, pull).await {
                Ok(Ok(outcome)) => outcome,
                Ok(Err(rejection)) if is_audit => audit(rejection.to_string()),
                Err(error) if is_audit => audit(with_causes(&error)),
                Ok(Err(rejection)) => {
                    self.counters.count(Outcome::Denied);
                    let message =
                        format!("{repository}@{digest} requires a valid signature: {rejection}");
                    return Err(RegistryError::Denied(message));
                }
                Err(error) => return Err(error),
            };
            overall = overall.max(Some(outcome));
        }
        if let Some(outcome) = overall {
            self.counters.count(outcome);
        }
        Ok(overall.is_some())
    }

    async fn check_rule(
        &self,
        verifier: &Verifier,
        target: &Target,
        pull: &Pull<'_>,
    ) -> Result<Result<Outcome, Rejection>, RegistryError> {
        if pull.is_exempt(&verifier.rules[target.rule]) {
            return Ok(Ok(Outcome::Exempt));
        }
        let Err(rejection) = verifier.verify(target).await? else {
            return Ok(Ok(Outcome::Verified));
        };
        if self.is_read_back(pull)? {
            return Ok(Ok(Outcome::Exempt));
        }
        let is_attachment = Box::pin(self.is_attachment(pull)).await?;
        Ok(is_attachment
            .then_some(Outcome::Attachment)
            .ok_or(rejection))
    }

    /// Whether the client's account has just pushed this manifest.
    fn is_read_back(&self, pull: &Pull<'_>) -> Result<bool, RegistryError> {
        let repository = pull.repository.as_str();
        let user = match pull.principal.name() {
            Some(name) if !name.is_empty() => name,
            // Anonymous clients include the runtimes that the rule is for. Helm is not one.
            _ if pull.user_agent.starts_with("Helm/") && pull.principal.is_pusher(repository) => "",
            _ => return Ok(false),
        };
        self.registry
            .read_local(|view| self.pushes.contains(view, repository, pull.digest, user))
    }

    async fn is_attachment(&self, pull: &Pull<'_>) -> Result<bool, RegistryError> {
        if !is_attached(&self.registry, pull.repository.as_str(), pull.reference)? {
            return Ok(false);
        }
        let digest: Digest = pull.digest.parse()?;
        self.inspector
            .is_inert(&self.registry, pull.repository, digest)
            .await
    }

    /// Fetches what [`Self::check`] needs for a cached manifest. After an error, a denial may be wrong.
    pub(crate) async fn prefetch(
        &self,
        cached: &CachedRepository,
        reference: &Reference,
    ) -> Result<(), RegistryError> {
        let repository = cached.name();
        if !self
            .verifier()?
            .rules
            .iter()
            .any(|rule| covers(rule, repository))
        {
            return Ok(());
        }
        let digest: Digest = self
            .registry
            .manifest(repository, reference, 0)
            .await?
            .digest
            .parse()?;
        let is_inert = self.inspector.cached(&digest) == Some(true);
        let is_attached = is_attached(&self.registry, repository.as_str(), reference)?;
        if (is_attached && is_inert)
            || self.status(repository, digest.as_str()).await? == Status::Verified
        {
            return Ok(());
        }
        self.fetcher
            .fetch(&self.registry, cached, digest, is_attached)
            .await
    }

    /// The status of a manifest, regardless of modes and exemptions.
    pub(crate) async fn status(
        &self,
        repository: &RepositoryName,
        digest: &str,
    ) -> Result<Status, RegistryError> {
        let verifier = self.verifier()?;
        let targets = targets(&verifier, repository, digest);
        if targets.is_empty() {
            let mut candidates = Candidates::new(&self.registry, repository.as_str(), digest);
            return Ok(if candidates.next().await?.is_some() {
                Status::Signed
            } else {
                Status::Unsigned
            });
        }
        for target in &targets {
            match verifier.verify(target).await? {
                Ok(()) => {}
                Err(Rejection::Unsigned) => return Ok(Status::Unsigned),
                Err(rejection) => return Ok(Status::Rejected(rejection.to_string())),
            }
        }
        Ok(Status::Verified)
    }

    /// The verifier of the current policy. A new revision starts with an empty cache.
    fn verifier(&self) -> Result<Arc<Verifier>, RegistryError> {
        let known = self.verifier.load_full();
        if self.registry.read_rows(|view| policy::revision(view))? == known.revision {
            return Ok(known);
        }
        let stored = self.registry.read_local(|view| policy::current(view))?;
        let rules = stored.policy.iter().flat_map(|policy| &policy.signatures);
        let rules: Result<Vec<_>, String> = rules
            .map(|rule| Rule::try_from(rule).map(Arc::new))
            .collect();
        let rules = rules.map_err(RegistryError::internal)?;
        let verifier = Arc::new(Verifier::new(
            stored.revision,
            rules,
            self.registry.clone(),
            self.counters.clone(),
        ));
        self.verifier.store(Arc::clone(&verifier));
        Ok(verifier)
    }
}

fn targets(verifier: &Verifier, repository: &RepositoryName, digest: &str) -> Vec<Target> {
    let rules = verifier.rules.iter().enumerate();
    rules
        .filter(|(_, rule)| covers(rule, repository))
        .map(|(rule, _)| Target {
            rule,
            repository: repository.clone(),
            digest: digest.to_owned(),
        })
        .collect()
}

fn covers(rule: &Rule, repository: &RepositoryName) -> bool {
    rule.repositories
        .iter()
        .any(|pattern| pattern.matches(repository.as_str()))
}
